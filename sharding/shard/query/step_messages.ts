/**
 * The request and the response of one step of a query, as nodes exchange them.
 *
 * @module
 */
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { KeyRange } from "../model/key_codec.ts";
import type { FieldValue } from "../documents/fields.ts";
import type { Query } from "../documents/language.ts";
import type { Frontier, Rank, Ranked } from "./ranking.ts";
import type { TotalsState } from "../api/totals_state.ts";
import type { Plan, PlanWishes } from "../api/query_plan.ts";
import type { TieScan } from "./ties.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Where a walk of the local shards, one after the other, continues. It is never sent to another node. */
export interface ShardPosition {
  /** The shards before this one are finished. */
  readonly tree: ReadStore;
  /** Its last key or index entry that was examined. */
  readonly last?: string;
}

/** A step. A replica ignores fields that it does not know. `sent_steps.ts` has the form on the wire. */
export interface QueryStep {
  readonly query: Query;
  readonly range: KeyRange;
  readonly at: number;
  readonly isReverse: boolean;
  /** Leaves `bytes` empty. */
  readonly isKeysOnly: boolean;
  /** Most entries to return; 0 only counts. */
  readonly limit: number;
  /** A walk in the order of the results ends with so many matches; `limit` by default. */
  readonly share?: number;
  /** For the plan, which a step without a course makes. Later steps need only `within`. */
  readonly wishes?: PlanWishes;
  /** The index of the plan, and its last entry that was examined. A scan has neither: its range shrinks. */
  readonly course?: {
    readonly index?: DeclaredIndex;
    readonly last?: string;
    readonly position?: ShardPosition;
  };
  /** The lane's last tie scan. Without it the step begins none, because its sender could not continue one. */
  readonly tieScan?: TieScan;
  /** Only entries behind this place match. */
  readonly after: Rank | undefined;
  /** The step ends once it has examined so many entries, or so many bytes. */
  readonly examinedCountMax: number;
  readonly examinedSizeBytesMax: number;
}

/** The result of a step. */
export interface StepResult {
  /** The first matches, in order. */
  readonly found: readonly Ranked[];
  readonly groups: readonly (readonly [value: FieldValue, count: number])[];
  readonly totals?: TotalsState;
  readonly examinedCount: number;
  readonly examinedBytes: number;
  readonly matchedCount: number;
  /** The last key or entry of an index that was examined; undefined if the path has no more. */
  readonly reached: string | undefined;
  /** Of a walk through an index in the order of the results. */
  readonly frontier?: Frontier;
  /** Set if the step was part of a tie scan. Its matches, and those of later steps, may repeat earlier ones. */
  readonly tieScan?: TieScan;
  /** The place up to which that scan has come. Later steps must have it as their `after`. */
  readonly after?: Rank;
  /** Set if the step went shard by shard. The next one continues here, instead of after `reached`. */
  readonly position?: ShardPosition;
  /** Set if a split or a merge has replaced the shard that was being read, so the query must restart. */
  readonly isShardLost?: boolean;
  /** Of a step without a course. */
  readonly plan?: Plan;
  /** Set if the index is gone. Entries may have been missing, so the other fields do not count. */
  readonly isIndexLost?: boolean;
  /** Values that a validation has rejected. */
  readonly invalidCount: number;
}
