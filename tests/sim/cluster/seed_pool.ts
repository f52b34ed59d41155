/**
 * Runs many seeds of the cluster simulator on all cores, and adds up their reports.
 *
 * @module
 */
import { availableParallelism } from "node:os";
import type { FaultTable } from "../nemesis.ts";
import type { ClusterCounts } from "./cluster_judge.ts";
import { clusterFaultNames } from "./cluster_nemesis.ts";
import { buggifyPoints } from "../../../storage/env/buggify.ts";
import { runKinds } from "./run_kind.ts";
import type { SeedOutcome } from "./seed_worker.ts";
import type { ClusterReport } from "./simulate_cluster.ts";

/** Sums over the reports of many seeds. */
export interface SeedTotals {
  seedCount: number;
  simulatedMs: number;
  /** Runs, by their kind. */
  readonly kinds: Map<string, number>;
  readonly faults: FaultTable;
  readonly rarities: FaultTable;
  /** Answers to clients, by code. */
  readonly outcomes: Map<string, number>;
  readonly counts: Record<keyof ClusterCounts | "termCount", number>;
}

/** From so many seeds on, each kind of fault must have happened often. */
export const coveredSeedCount = 1_000;

/** A kind of fault that happened less often over so many seeds shows nothing. */
const faultCountMin = 20;

/** Returns totals of no seeds. */
export function noTotals(): SeedTotals {
  return {
    seedCount: 0,
    simulatedMs: 0,
    kinds: new Map(runKinds.map(({ name }) => [name, 0])),
    faults: new Map(clusterFaultNames.map((name) => [name, 0])),
    rarities: new Map(buggifyPoints.map((name) => [name, 0])),
    outcomes: new Map(),
    counts: {
      registerCount: 0,
      addedCount: 0,
      countedCount: 0,
      sumReadCount: 0,
      sessionReadCount: 0,
      httpAnswerCount: 0,
      expiryReadCount: 0,
      heldReadCount: 0,
      appendCount: 0,
      wholeReadCount: 0,
      watchedCount: 0,
      resumeCount: 0,
      resetCount: 0,
      comparedReplicaCount: 0,
      comparedEntryCount: 0,
      restoredCount: 0,
      reshardedCount: 0,
      movedCount: 0,
      indexReadCount: 0,
      uniqueReadCount: 0,
      dropCount: 0,
      termCount: 0,
    },
  };
}

/** Adds the report of one seed. */
export function addReport(totals: SeedTotals, report: ClusterReport): void {
  totals.seedCount++;
  totals.simulatedMs += report.simulatedMs;
  totals.kinds.set(report.kind, (totals.kinds.get(report.kind) ?? 0) + 1);
  for (const table of ["faults", "rarities", "outcomes"] as const) {
    for (const [name, count] of report[table]) {
      totals[table].set(name, (totals[table].get(name) ?? 0) + count);
    }
  }
  for (const name of Object.keys(totals.counts) as (keyof SeedTotals["counts"])[]) {
    totals.counts[name] += report[name];
  }
}

/** Returns the faults and the rare ways of production code that happened too seldom. */
export function rareFaults({ faults, rarities }: SeedTotals): string[] {
  return [...faults, ...rarities].filter(([, count]) => count < faultCountMin)
    .map(([name, count]) => `${name}: ${count}`);
}

/**
 * Runs seeds until there are none left.
 *
 * @throws when one fails, with the command that repeats it.
 */
export async function runSeeds(seeds: Iterator<number>): Promise<SeedTotals> {
  const totals = noTotals();
  const workers = Array.from(
    { length: availableParallelism() },
    () => new Worker(import.meta.resolve("./seed_worker.ts"), { type: "module" }),
  );
  try {
    await Promise.all(workers.map(async (worker) => {
      for (let next = seeds.next(); next.done !== true; next = seeds.next()) {
        const outcome = await ask(worker, next.value);
        if ("failure" in outcome) throw failed(outcome.seed, outcome.failure);
        addReport(totals, outcome.report);
      }
    }));
  } finally {
    for (const worker of workers) worker.terminate();
  }
  return totals;
}

function ask(worker: Worker, seed: number): Promise<SeedOutcome> {
  return new Promise((resolve, reject) => {
    worker.onmessage = ({ data }: MessageEvent<SeedOutcome>) => resolve(data);
    worker.onerror = (event) => {
      event.preventDefault();
      reject(failed(seed, event.message));
    };
    worker.postMessage(seed);
  });
}

function failed(seed: number, why: string): Error {
  const again = `deno task sim --seed ${seed} --trace`;
  return new Error(`Seed ${seed} of the cluster failed. Again: ${again}\n${why}`);
}
