/**
 * Adds up the reports of many seeds of the cluster simulator.
 *
 * @module
 */
import type { FaultTable } from "../node/nemesis.ts";
import { type ClusterCounts, noClusterCounts } from "./cluster_judge.ts";
import { clusterFaultNames } from "./cluster_nemesis.ts";
import { buggifyPoints } from "../../../storage/env/buggify.ts";
import { markNames } from "./coverage_marks.ts";
import { featureNames, pairsOf } from "./feature_pairs.ts";
import { idleFaults } from "./idle/idle_faults.ts";
import { idleKind, runKinds } from "./run_kind.ts";
import type { ClusterReport } from "./cluster_report.ts";

/** Sums over the reports of many seeds. */
export interface SeedTotals {
  seedCount: number;
  simulatedMs: number;
  /** Runs, by their kind. */
  readonly kinds: Map<string, number>;
  /** Runs, by the features that they had. */
  readonly features: Map<string, number>;
  /** The pairs of features that some run had together. */
  readonly pairs: Set<string>;
  readonly faults: FaultTable;
  readonly rarities: FaultTable;
  readonly marks: FaultTable;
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
    kinds: new Map([...runKinds, idleKind].map(({ name }) => [name, 0])),
    features: new Map(featureNames.map((name) => [name, 0])),
    pairs: new Set(),
    faults: new Map([...clusterFaultNames, ...Object.keys(idleFaults)].map((name) => [name, 0])),
    rarities: new Map(buggifyPoints.map((name) => [name, 0])),
    marks: new Map(markNames().map((name) => [name, 0])),
    outcomes: new Map(),
    counts: { ...noClusterCounts(), termCount: 0 },
  };
}

/** Adds the report of one seed. */
export function addReport(totals: SeedTotals, report: ClusterReport): void {
  totals.seedCount++;
  totals.simulatedMs += report.simulatedMs;
  totals.kinds.set(report.kind, (totals.kinds.get(report.kind) ?? 0) + 1);
  for (const name of report.features) {
    totals.features.set(name, (totals.features.get(name) ?? 0) + 1);
  }
  for (const pair of pairsOf(report.features)) totals.pairs.add(pair);
  for (const table of ["faults", "rarities", "marks", "outcomes"] as const) {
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
