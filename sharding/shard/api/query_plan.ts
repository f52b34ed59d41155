/**
 * Planner hints, and the query plan as callers of the database see it.
 *
 * @module
 */
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { KeyRange } from "../model/key_codec.ts";
import type { Sample } from "../statistics/sample.ts";

/** The wishes of a query for its plan. */
export interface PlanWishes {
  /** The fields of the index to take, as the catalog has them; empty for none. The planner chooses if it cannot. */
  readonly index?: string;
  /** Asks for the estimates of all paths. */
  readonly isExplained?: boolean;
  /** A plan that stays below this bound is better than any other. */
  readonly examinedCountMax?: number;
  /** The keys that the client may read. No path has an entry of another: figures and bounds would tell of it. */
  readonly within?: KeyRange;
  /** Set if the lane is a branch, which is not split again. */
  readonly isBranch?: boolean;
}

/** The work that a path is expected to take. */
export interface Estimate {
  readonly index: DeclaredIndex | undefined;
  /** Set if it reads all of its entries, to find the first results. */
  readonly isSorting: boolean;
  readonly examinedCount: number;
  readonly cost: number;
}

/** The plan of a lane. */
export interface Plan {
  /** As it was when the plan was made; undefined for a scan. */
  readonly index: DeclaredIndex | undefined;
  /** Set if an index that might have been chosen gives the order. */
  readonly isOrderGiven: boolean;
  /** For `explain`: the estimate of the plan, then those of its rivals, the best first. */
  readonly estimates?: readonly Estimate[];
  /** Set if the lane reads nothing, and is replaced by the branches of the condition at this place. */
  readonly splitAt?: number;
  /** For `explain`, of a branch: replaces its own rivals. The first branch has the plans without a split. */
  readonly rivals?: readonly Estimate[];
  /** For `explain`: the largest age and the largest change among the samples, if there are any. */
  readonly statistics?: Pick<Sample, "ageMs" | "changed">;
}
