/**
 * What one seed of the cluster simulator has done and checked.
 *
 * @module
 */
import type { FaultTable } from "../node/nemesis.ts";
import type { ClusterCounts } from "./cluster_judge.ts";

/** Result of one seed, as plain data. */
export interface ClusterReport extends ClusterCounts {
  readonly seed: number;
  /** Name of the kind of run. */
  readonly kind: string;
  /** What the run combined (`feature_pairs.ts`). Idle runs report none. */
  readonly features: readonly string[];
  readonly simulatedMs: number;
  readonly faults: FaultTable;
  /** Number of times that production code took each rare path (`storage/env/buggify.ts`). */
  readonly rarities: FaultTable;
  /** Number of times that each coverage mark was reached. */
  readonly marks: FaultTable;
  /** Answers of clients, by code. */
  readonly outcomes: ReadonlyMap<string, number>;
  /** In how many terms somebody was seen to lead. */
  readonly termCount: number;
  /** Equal where all that nodes logged was, and every answer. */
  readonly fingerprint: number;
}
