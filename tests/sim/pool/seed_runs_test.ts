import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { simulatorNamed } from "../simulators.ts";
import { runTable, unreachedStates } from "./report.ts";
import { SeedRuns } from "./seed_runs.ts";

const child = `import { serveSeeds } from "${import.meta.resolve("./messages.ts")}";
  let earlier = 0;
  await serveSeeds(async ({ seed }) => {
    if (seed === 3) throw new Error("a lost write");
    if (seed === 4) Deno.exit(0);
    while (seed === 6);
    if (seed === 7) await new Promise(() => {});
    const counts = { earlier: earlier++, "copy piece pipelined": 1, read_slow: 1, flood: 0 };
    return { counts: new Map(Object.entries(counts)) };
  });`;
const url = `data:text/javascript,${encodeURIComponent(child)}`;
const simulator = simulatorNamed("switchover");

Deno.test("seeds share a process, and a failure or a crash is printed before the next seed", async () => {
  const lines: string[] = [];
  const runs = new SeedRuns((line) => lines.push(line), { url });
  await runs.runOnOneCore(
    [1, 2, 3, 4, 5].values().map((seed) => {
      lines.push(`start ${seed}`);
      return { simulator, seed };
    }),
  );
  match(lines.join(), /a lost write.*Again: deno task sim --switchover --seed 3,start 4/s);
  match(lines.join(), /ended with 0\n.*--seed 4,start 5$/);
  equal(runs.totals.get(simulator)?.counts.get("earlier"), 1);
  match(
    runTable(runs).join("\n"),
    /^switchover +5 +2 +100%.*\n5 simulated runs in \d+ CPU seconds$/m,
  );
  const unreached = unreachedStates(runs).join("\n");
  match(
    unreached,
    /marks: .*copy piece refused.*\n.*points: .*merge_early.*\n.*switchover: flood$/,
  );
  doesNotMatch(unreached, /copy piece pipelined|read_slow/);
});

Deno.test("a seed that loops or waits forever is a failure", async () => {
  const lines: string[] = [];
  const runs = new SeedRuns((line) => lines.push(line), { url, secondsMax: 0.2 });
  await runs.runOnOneCore([6, 7].map((seed) => ({ simulator, seed })));
  deepEqual(lines.map((line) => /hung.*--seed (\d)/s.exec(line)?.[1]), ["6", "7"]);
});
