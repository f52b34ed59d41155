import { ok } from "node:assert/strict";
import { combinations, numbersTo, withShare } from "../../support/share.ts";
import type { OperationKind } from "../disk/disk_faults.ts";
import { type FaultyOutcome, runFaulty } from "./io_failures.ts";

const script = { seed: 11, commandCount: 40 };

const failures = [
  // Guarantee: DUR-3
  { name: "any operation may fail once, and nothing acknowledged is lost", times: 1 },
  {
    name: "any operation may be the last that works, and nothing acknowledged is lost",
    times: Infinity,
  },
];
for (const { name, times } of failures) {
  Deno.test(
    name,
    withShare({ few: 20, sweep: Infinity }, async (share) => {
      const endings = { not_opened: 0, fatal: 0, finished: 0 };
      const healthy = await runFaulty({ ...script, rules: [], label: "healthy" });
      ok(healthy.ending === "finished" && healthy.acknowledgedCount > 30, JSON.stringify(healthy));
      for (const operation of share.of(numbersTo(healthy.operationCount))) {
        const rules = [{ skipCount: operation - 1, times }];
        const label = `operation ${operation} fails ${times} times`;
        endings[(await runFaulty({ ...script, rules, label })).ending]++;
      }
      const wanted: FaultyOutcome["ending"][] = ["not_opened", "fatal"];
      // A failure that lasts leaves no node running.
      if (times === 1) wanted.push("finished");
      const isVaried = wanted.every((ending) => endings[ending] > 3);
      if (share.isWhole) ok(isVaried, JSON.stringify(endings));
    }),
  );
}

const kinds: readonly OperationKind[] = [
  "write",
  "sync",
  "sync_directory",
  "create",
  "open",
  "read",
  "remove",
  "rename",
  "list",
];

Deno.test(
  "every operation of a kind may fail from some point on, and nothing acknowledged is lost",
  withShare({ few: 15, sweep: 100 }, async (share) => {
    for (const { kind, point } of share.of(combinations({ kind: kinds, point: numbersTo(60) }))) {
      const rules = [{ kinds: [kind], skipCount: point - 1, times: Infinity }];
      await runFaulty({ ...script, rules, label: `${kind} ${point} and all after it fail` });
    }
  }),
);

// Guarantee: DUR-3
Deno.test("a sync of the log that fails ends the node, and nothing after it is acknowledged", async () => {
  const rules = [{ kinds: ["sync" as const], path: /\.log$/, skipCount: 12, times: 1 }];
  const outcome = await runFaulty({ ...script, rules, label: "the 13th sync of the log fails" });
  ok(outcome.ending === "fatal", outcome.ending);
  ok(outcome.acknowledgedCount > 0 && outcome.acknowledgedCount < 40);
});
