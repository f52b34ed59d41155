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
import type { ReadStore } from "../model/replica_store.ts";

/** Where a walk of the local shards, one after the other, continues. It is never sent to another node. */
export interface ShardPosition {
  /** The shards before this one are finished. */
  readonly tree: ReadStore;
  /** Its last key or index entry that was examined. */
  readonly last?: string;
}

/**
 * A step. On the wire: a holder would pass over a field that it does not know, so that takes a new kind of call. Older
 * nodes do pass over the optional ones and scan. That is right, for such a holder has no index.
 */
export interface QueryStep {
  readonly query: Query;
  /** On the wire, positions are sent as names with this flag, so that an older holder can still read the query. */
  readonly hasPositions?: true;
  readonly range: KeyRange;
  readonly at: number;
  readonly isReverse: boolean;
  /** Leaves `bytes` empty. */
  readonly isKeysOnly: boolean;
  /** Most entries to return; 0 only counts. */
  readonly limit: number;
  /** A walk in the order of the results ends with so many matches; `limit` by default. */
  readonly share?: number;
  /** For the plan, which a step without a course makes. */
  readonly wishes?: PlanWishes;
  /** The index of the plan, and its last entry that was examined. A scan has neither: its range shrinks. */
  readonly course?: {
    readonly index?: DeclaredIndex;
    readonly last?: string;
    readonly position?: ShardPosition;
  };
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
  /** Absent before peer protocol 15, which ignores `Query.totals`. */
  readonly totals?: TotalsState;
  readonly examinedCount: number;
  /** Absent before peer protocol 19. */
  readonly examinedBytes?: number;
  readonly matchedCount: number;
  /** The last key or entry of an index that was examined; undefined if the path has no more. */
  readonly reached: string | undefined;
  /** Of a walk through an index in the order of the results. */
  readonly frontier?: Frontier;
  /** Set if the step went shard by shard. The next one continues here, instead of after `reached`. */
  readonly position?: ShardPosition;
  /** Set if a split or a merge has replaced the shard that was being read, so the query must restart. */
  readonly isShardLost?: boolean;
  /** Of a step without a course. */
  readonly plan?: Plan;
  /** Set if the index is gone. Entries may have been missing, so the other fields do not count. */
  readonly isIndexLost?: boolean;
  /** Set if nothing was examined, and the query has to restart with transitional rules. */
  readonly needsLegacyIndex?: boolean;
  /** Set with `needsLegacyIndex` if that index reads no array positions. */
  readonly needsNamesOnly?: boolean;
  /** Values that a validation has rejected. Absent before peer protocol 14, which also ignores `Query.rules`. */
  readonly invalidCount?: number;
  /** Confirms `QueryStep.hasPositions`, which holders before peer protocol 16 ignore. */
  readonly hasPositions?: true;
  /** Confirms the path `.`, for which holders before peer protocol 19 would find only objects. */
  readonly hasWholeValue?: true;
}
