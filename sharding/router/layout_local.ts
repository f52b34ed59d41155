/**
 * The two layouts in which this node has a replica of every shard. See `layout.ts`.
 *
 * @module
 */
import type { KeyRange } from "../shard/api/database.ts";
import type { ShardError } from "../shard/model/errors.ts";
import { type FenceStage, fenceStageOf } from "../shard/model/fence_stage.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import { watchRefusal } from "../shard/model/write_fence.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { HubEntry, WatchHub } from "../shard/watch/hub.ts";
import type { WatchScope } from "../shard/watch/staleness_monitor.ts";
import type { Layout, LayoutContext } from "./layout.ts";
import type { ClosedRange } from "./placed_shards.ts";

/** The shards of a local layout. */
export interface LocalLayoutConfig extends LayoutContext {
  readonly map: ShardMap;
  /** In the order of the map. */
  readonly replicas: readonly Replica[];
}

/** Returns the layout for shards that are all on this node. */
export function localLayout(config: LocalLayoutConfig): Layout {
  return config.replicas[0].isShared
    ? new LocalShardsLayout(config)
    : new SingleShardLayout(config);
}

/** A cluster that was created with one shard, and never split. Its log already orders all changes. */
class SingleShardLayout implements Layout {
  readonly isPlaced = false;
  readonly usesOracle = false;
  readonly eventualVersionMin = 0;
  readonly #config: LocalLayoutConfig;
  readonly #replica: Replica;

  constructor(config: LocalLayoutConfig) {
    this.#config = config;
    this.#replica = config.replicas[0];
  }

  get fenceStages(): readonly (FenceStage | undefined)[] {
    return [fenceStageOf(this.#replica)];
  }

  closedVersionOf(): number {
    return this.#replica.closedVersion;
  }

  unplacedRanges(): ClosedRange[] {
    return closedRanges(this.#config);
  }

  get watchPosition(): number {
    // At the end of a split, the versions above the limit belong to the new shards.
    return Math.min(this.#replica.lastVersion, this.#replica.versionLimit);
  }

  watchRefusal(): ShardError | undefined {
    return watchRefusal(this.#replica.lifecycle);
  }

  onlyShardOf(): number {
    return 0;
  }

  onApplied(_replica: Replica, entry: HubEntry, watches: WatchHub): void {
    watches.applied(entry);
  }

  onRestored(_replica: Replica, watches: WatchHub): void {
    this.#config.replica.changed(0);
    watches.restored();
  }
}

/** Shards that apply their logs independently, so the change feed must sort their changes. */
class LocalShardsLayout implements Layout {
  readonly isPlaced = false;
  readonly usesOracle = true;
  readonly eventualVersionMin = 0;
  readonly #config: LocalLayoutConfig;

  constructor(config: LocalLayoutConfig) {
    this.#config = config;
  }

  get fenceStages(): readonly (FenceStage | undefined)[] {
    return this.#config.replicas.map(fenceStageOf);
  }

  closedVersionOf(range: KeyRange): number {
    const { map, replicas, replica: allShards } = this.#config;
    const shard = map.onlyShardOf(range);
    return shard === undefined ? allShards.closedVersion : replicas[shard].closedVersion;
  }

  unplacedRanges(): ClosedRange[] {
    return closedRanges(this.#config);
  }

  get watchPosition(): number {
    return this.#config.feed.position;
  }

  get quietVersion(): number {
    return this.#config.feed.quietVersion;
  }

  watchRefusal(): ShardError | undefined {
    for (const { lifecycle } of this.#config.replicas) {
      const refusal = watchRefusal(lifecycle);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  onlyShardOf({ range, isImpatient }: WatchScope): number | undefined {
    // The change feed waits for all shards. If it stalls, only an impatient watch reads its shard directly.
    return isImpatient === true ? this.#config.map.onlyShardOf(range) : undefined;
  }

  onWatchLive(): void {
    this.#config.feed.wake();
  }

  onApplied(replica: Replica, entry: HubEntry): void {
    const { replicas, replica: allShards, feed } = this.#config;
    const shard = replicas.indexOf(replica);
    allShards.changed(shard);
    feed.applied(entry, { shard, lastVersion: replica.lastVersion });
  }

  onRestored(replica: Replica, watches: WatchHub): void {
    const { replicas, replica: allShards, feed } = this.#config;
    allShards.changed(replicas.indexOf(replica));
    feed.restored(replica.lastVersion);
    watches.restored();
  }
}

function closedRanges({ map, replicas }: LocalLayoutConfig): ClosedRange[] {
  return replicas.map(({ closedVersion }, shard) => ({ ...map.hashesOf(shard), closedVersion }));
}
