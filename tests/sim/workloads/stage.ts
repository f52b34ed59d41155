/**
 * State and notes that the clients of one life of a node share.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import type { HistoryOptions, KeyHistory, KeyRange } from "../../../sharding/shard/api/database.ts";
import type { Watch, WatchBatch } from "../../../sharding/shard/api/database.ts";
import type { Model } from "../checkers/model.ts";
import type { ReadEntry } from "../checkers/reads.ts";
import type { BoundKeys } from "../checkers/retention_bounds.ts";
import type { ScriptStage } from "../crashes/script.ts";
import type { Workload } from "./workload.ts";

/** Notes of clients beside the answers to their writes. */
export interface Notes {
  readonly reads: ReadEntry[];
  readonly refusals: VacuumedRefusal[];
  readonly histories: HistoryRead[];
  readonly watches: WatchStream[];
}

/** State that the clients of one life share. */
export interface ClientStage extends ScriptStage {
  readonly workload: Workload;
  readonly random: Random;
  /** About what is there now, for conditions. */
  readonly seen: Model;
  readonly notes: Notes;
  /** Watches that are open now. */
  readonly openWatches: Set<OpenWatch>;
  /** Errors that no disk fault explains. */
  readonly wrongs: unknown[];
  /** Set when the clients should come to an end. */
  isOver: boolean;
  /** Longest pause of a client, in milliseconds. */
  readonly thinkMsMax: number;
  /** Returns the largest version that can have been drawn by now. */
  versionBound(): number;
  /** Tells whether nothing keeps the node from doing what it does in time. */
  isUntroubled(): boolean;
}

/** A refusal as vacuumed. */
export interface VacuumedRefusal {
  /** The keys of the request; undefined for change records. */
  readonly keys: BoundKeys | undefined;
  readonly version: number;
  readonly oldestVersion: number | undefined;
  /** The largest version that can have been drawn by then. */
  readonly now: number;
}

/** The history of a key that was read. */
export interface HistoryRead {
  readonly key: string;
  readonly options: Omit<HistoryOptions, "deadlineMs">;
  readonly found: KeyHistory;
  readonly now: number;
}

/** A batch of a watch, and the facts known at that time. */
export interface ToldBatch {
  readonly batch: WatchBatch;
  /** The version up to which the watch had delivered. */
  readonly version: number;
  /** The largest version that can have been drawn by then. */
  readonly now: number;
}

/** One watch, from its opening to its end. */
export interface WatchStream {
  readonly range: KeyRange;
  readonly withPrevious: boolean;
  /** Behind which version it began. */
  readonly from: number;
  readonly isResumed: boolean;
  readonly told: ToldBatch[];
  /**
   * The version up to which it had delivered when it was closed; undefined if the process ended
   * first.
   */
  endVersion: number | undefined;
  /** The least version that it must have told in the end, where the node had the time. */
  wantedVersion: number;
  /** Its name among the holders was ended by an operator. */
  isReleased: boolean;
}

/** A watch that is open, for whoever waits for it or ends it. */
export interface OpenWatch {
  readonly watch: Watch;
  readonly stream: WatchStream;
  readonly owner: string;
}
