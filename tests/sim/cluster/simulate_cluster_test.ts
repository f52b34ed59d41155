import { deepEqual, equal, ok } from "node:assert/strict";
import { isSweep, isWholeRun, numbersTo, withShare } from "../../support/share.ts";
import { missingPairs } from "./feature_pairs.ts";
import { addReport, coveredSeedCount, noTotals, rareFaults, type SeedTotals } from "./seed_pool.ts";
import { simulateCluster } from "./simulate_cluster.ts";

/** Checks of all seeds together: fewer would prove less than the test says. */
const least: Partial<SeedTotals["counts"]> = {
  registerCount: 150_000,
  addedCount: 15_000,
  countedCount: 15_000,
  sumReadCount: 10_000,
  sessionReadCount: 20_000,
  httpAnswerCount: 8_000,
  expiryReadCount: 12_000,
  heldReadCount: 700,
  appendCount: 25_000,
  wholeReadCount: 8_000,
  rangeCheckCount: 1_000,
  watchedCount: 8_000,
  resumeCount: 900,
  resetCount: 100,
  termCount: 1_000,
  comparedReplicaCount: 600,
  comparedEntryCount: 20_000,
  restoredCount: 1_000,
  indexReadCount: 700,
  uniqueReadCount: 600,
  dropCount: 300,
  sleepingFaultCount: 1_000,
  idleReadCount: 50_000,
};

/**
 * The counts above are those of 1,000 busy runs, and every fifth seed is an idle one. The smaller tiers sample the first
 * 250 seeds, which a developer can sweep before submitting a change.
 */
const seedCount = isWholeRun ? coveredSeedCount * 5 / 4 : 250;

// Guarantee: CON-1, CON-6, REQ-1, REQ-2
Deno.test(
  "a cluster keeps its word under faults by chance",
  withShare({ few: 1, sweep: 8 }, async (share) => {
    const totals = noTotals();
    for (const seed of share.of(numbersTo(seedCount))) {
      addReport(totals, await simulateCluster(seed));
    }
    if (!share.hasRun(8)) return;
    const { counts } = totals;
    const faultCount = totals.faults.values().reduce((sum, count) => sum + count);
    ok(faultCount > share.drawnCount, `${faultCount} faults`);
    for (const name of ["registerCount", "termCount"] as const) {
      ok(counts[name] > 0, JSON.stringify(counts));
    }
    // The rarer events need every seed.
    if (!share.isWhole) return;
    const few = Object.entries(least)
      .filter(([name, count]) => counts[name as keyof typeof counts] < count);
    deepEqual(few, [], JSON.stringify(counts));
    deepEqual(missingPairs(totals.pairs), [], "every pair of features ran together");
    deepEqual(rareFaults(totals), [], "every kind of fault happened often enough");
  }),
);

Deno.test(
  "a seed of the cluster repeats its run, line for line",
  { ignore: !isSweep },
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(20))) {
      const { fingerprint } = await simulateCluster(seed);
      equal((await simulateCluster(seed)).fingerprint, fingerprint);
    }
  }),
);
