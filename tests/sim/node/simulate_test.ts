import { deepEqual, equal } from "node:assert/strict";
import { fewOf, isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { addCounts, noCounts } from "../checkers/judge.ts";
import type { LifeCounts } from "../checkers/judge.ts";
import { faultNames } from "./nemesis.ts";
import { simulate } from "./simulate.ts";

/** Checks of all seeds together: fewer would prove less than the test says. */
const least: Partial<Record<keyof LifeCounts, number>> = {
  acknowledgedCount: 25_000,
  unknownCount: 300,
  refusedCount: 1_200,
  checkedReadCount: 14_000,
  timelyReadCount: 3_000,
  pastReadCount: 2_000,
  historyCount: 6_000,
  vacuumedCount: 900,
  watchEventCount: 25_000,
  resumeCount: 1_800,
  resetCount: 400,
  expiryCount: 1_500,
};

// Guarantee: DUR-2, CON-1
Deno.test(
  "one node keeps its word under faults by chance",
  withShare({ few: isLongRun ? 12 : 2, sweep: Infinity }, async (share) => {
    const faults = new Set<string>();
    const counts = noCounts();
    for (const seed of share.of(numbersTo(120))) {
      const report = await simulate(seed);
      for (const [name] of report.faults) faults.add(name);
      addCounts(counts, report);
    }
    if (!share.isWhole) return;
    const missing = Object.entries(least)
      .filter(([name, count]) => counts[name as keyof LifeCounts] < count);
    deepEqual(missing, [], JSON.stringify(counts));
    deepEqual(faultNames.filter((name) => !faults.has(name)), [], "every fault happened");
  }),
);

Deno.test("a seed repeats its run to the byte", async () => {
  for (const seed of fewOf(1, [1, 2])) {
    equal((await simulate(seed)).fingerprint, (await simulate(seed)).fingerprint);
  }
});
