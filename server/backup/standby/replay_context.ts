/**
 * What the parts of the replay share during one attempt of the worker (`replay_worker.ts`).
 *
 * An attempt reads one timeline of one archive. It ends when either changes, when the replay fails or ends, or when the
 * node loses the leadership of the first shard.
 *
 * @module
 */
import type { ObjectStore, Scratch } from "../../../storage/mod.ts";
import type { FollowingShard, StandbyState } from "../../../sharding/backup/mod.ts";
import type { ReplayPace } from "./replay_pace.ts";
import type { ReplayStatus } from "./replay_status.ts";
import type { StandbyConfig, StandbyNode } from "./standby_node.ts";

/** The dependencies of one attempt. */
export interface ReplayContext
  extends Pick<StandbyConfig, "map" | "data" | "oracle" | "importSizeBytes" | "clock" | "mark"> {
  readonly node: StandbyNode;
  /** The stored state at the start of the attempt. Pauses, delays and promotions must be read from `node.replay`. */
  readonly source: Omit<StandbyState, "isPaused" | "delayMs" | "isEnding" | "promotion">;
  /** All shards, in order. This node leads the first one. */
  readonly shards: readonly FollowingShard[];
  readonly calls: Pick<StandbyConfig["calls"], "retry">;
  /** The followed archive. */
  readonly archive: ObjectStore;
  /** The views that a restore reads instead, if it reads the archive as of an earlier time. */
  readonly earlier?: { readonly store: ObjectStore; readonly revocationStore?: ObjectStore };
  /** The archive as the replay reads it: a selected pending log replaces the end of the timeline. */
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  /** A fencing token. It rises with each attempt, and shards refuse the imports of earlier ones. */
  readonly worker: number;
  /** Aborted when this node is no longer the worker. */
  readonly signal: AbortSignal;
  readonly status: ReplayStatus;
  readonly pace: ReplayPace;
  /** The most log that one step replays write by write. VACUUM cannot free any of it before the step has ended. */
  readonly historyBytesMax: number;
}
