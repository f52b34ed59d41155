/**
 * The layout in which each shard is on selected nodes. See `layout.ts`.
 *
 * @module
 */
import type { KeyRange } from "../shard/api/database.ts";
import type { FenceStage } from "../shard/model/fence_stage.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import type { Replica } from "../shard/replica/replica.ts";
import type { PulledWatches } from "../shard/watch/hub.ts";
import type { WatchScope } from "../shard/watch/staleness_monitor.ts";
import type { Layout, LayoutContext } from "./layout.ts";
import type { ClosedRange } from "./placed_shards.ts";

/** Knows the shards from their leaders' reports, which `PlacedShards` collects. */
export class PlacedLayout implements Layout {
  readonly isPlaced = true;
  readonly usesOracle = true;
  readonly #map: ShardMap;
  readonly #context: LayoutContext;

  constructor(map: ShardMap, context: LayoutContext) {
    this.#map = map;
    this.#context = context;
  }

  get fenceStages(): readonly (FenceStage | undefined)[] {
    return this.#context.placed.shards.map(({ stage }) => stage);
  }

  /** The reported horizons may be stale. Half of the shortest retention is safe, even with some clock skew. */
  get eventualVersionMin(): number {
    const { versionNow, retentionMicros, horizons } = this.#context.replica;
    const rules = horizons.rules.filter(({ isRetired }) => !isRetired);
    const shortestMicros = Math.min(
      retentionMicros,
      ...rules.map((rule) => rule.retentionMicros ?? 0),
    );
    return versionNow - shortestMicros / 2;
  }

  closedVersionOf(range: KeyRange): number {
    return this.#context.placed.holds.closedOver(range);
  }

  unplacedRanges(): ClosedRange[] {
    return [];
  }

  /** The feed receives no more changes. Each watch keeps its own position in `pulledChanges`. */
  get watchPosition(): number {
    return this.#context.feed.position;
  }

  get pulledChanges(): PulledWatches {
    return this.#context.placed.changes;
  }

  /** A fenced replica refuses the watch when it is polled. */
  watchRefusal(): undefined {
    return undefined;
  }

  onlyShardOf({ range }: WatchScope): number | undefined {
    return this.#map.onlyShardOf(range);
  }

  onRestored(replica: Replica): void {
    this.#context.placed.applied(replica);
  }
}
