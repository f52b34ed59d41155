import { deepEqual, ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { type Subject, subjectOf } from "./plan.ts";
import { simulateClaims } from "./simulate_claims.ts";

const behaviors: Readonly<Record<Subject, string>> = {
  membership: "previews and the status are true while members change",
  succession: "every replaced cluster is fenced as promised, and the window is exact",
  stop: "the archive is complete whenever a clean stop says so",
  archive: "the window and the status are true once damage has been read",
  settings: "every node applies the settings that it shows, also during an upgrade",
};

for (const [subject, behavior] of Object.entries(behaviors)) {
  Deno.test(
    `claims: ${behavior}`,
    withShare(1, async (share) => {
      for (const seed of share.of(numbersTo(500).filter((seed) => subjectOf(seed) === subject))) {
        const counts = await simulateClaims(seed);
        ok(counts.has("checked: restorable"), `Seed ${seed} has checked no restore`);
      }
    }),
  );
}

Deno.test("claims: a seed repeats exactly, although it runs the real command line", async () => {
  const traces: string[][] = [[], []];
  // The status also prints measurements of the host.
  for (const trace of traces) await simulateClaims(16, (line) => trace.push(line.split("\n")[0]));
  deepEqual(traces[1], traces[0]);
});
