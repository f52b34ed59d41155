/**
 * The part of routing that depends on where the shards are.
 *
 * | layout              | shards                                  | watches get their changes                   |
 * | ------------------- | --------------------------------------- | ------------------------------------------- |
 * | `SingleShardLayout` | one, which assigns its own versions     | directly, as it applies each entry          |
 * | `LocalShardsLayout` | all on this node, sharing one oracle    | from a feed that sorts them by version      |
 * | `PlacedLayout`      | each on some nodes, perhaps not on this | by polling a replica of each watched shard  |
 *
 * A cluster only moves down this table, at its first split and at its first placement.
 *
 * @module
 */
import type { KeyRange } from "../shard/api/database.ts";
import type { ShardError } from "../shard/model/errors.ts";
import type { FenceStage } from "../shard/model/fence_stage.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { HubEntry, PulledWatches, WatchHub } from "../shard/watch/hub.ts";
import type { WatchScope } from "../shard/watch/staleness_monitor.ts";
import type { ChangeFeed } from "./change_feed.ts";
import type { MergedReplica } from "./merged_replica.ts";
import type { ClosedRange, PlacedShards } from "./placed_shards.ts";

/** The components of a router that outlive its layouts. */
export interface LayoutContext {
  readonly replica: MergedReplica;
  readonly feed: ChangeFeed;
  readonly placed: PlacedShards;
}

/** One arrangement of the shards, as seen from this node. */
export interface Layout {
  /** True if a shard may have no replica on this node. */
  readonly isPlaced: boolean;
  /** True if versions come from the timestamp oracle, which cross-shard transactions require. */
  readonly usesOracle: boolean;
  /** Each shard's progress through a switchover. */
  readonly fenceStages: readonly (FenceStage | undefined)[];
  /** An eventual read of several shards must not use an older version, which VACUUM may have removed elsewhere. */
  readonly eventualVersionMin: number;
  /** Returns the newest version that all shards of a range have closed. */
  closedVersionOf(range: KeyRange): number;
  /** Returns the hash range and the closed version of each shard that is not placed. */
  unplacedRanges(): ClosedRange[];

  /** The watches have been sent all changes up to this version. */
  readonly watchPosition: number;
  /** No change lies between `watchPosition` and this version. It defaults to the closed version. */
  readonly quietVersion?: number;
  /** Fetches the changes for watches, if they are not pushed. */
  readonly pulledChanges?: PulledWatches;
  /** Returns the error for a new watch, if a switchover has fenced a shard. */
  watchRefusal(): ShardError | undefined;
  /** Returns the index of the shard on which a watch's progress depends, or undefined if it depends on all. */
  onlyShardOf(scope: WatchScope): number | undefined;
  /** Called when a watch has caught up, and waits for new changes. */
  onWatchLive?(): void;
  /** Called after a serving replica has applied a log entry. */
  onApplied?(replica: Replica, entry: HubEntry, watches: WatchHub): void;
  /** Called after the data of a serving replica was replaced, as by a Raft snapshot. */
  onRestored(replica: Replica, watches: WatchHub): void;
}
