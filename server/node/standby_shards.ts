/**
 * Shows a standby its shards: the local replicas, or the placed shards of a former primary.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import { replayOf } from "../../sharding/cluster/state/cluster_role.ts";
import type { Router } from "../../sharding/router/router.ts";
import { isRejoining } from "../../sharding/shard/model/fence_stage.ts";
import type { ShardMap } from "../../sharding/shard/model/shard_map.ts";
import { applyCommitted, type StandbyShard } from "../../sharding/backup/following_shard.ts";
import { PlacedReplay } from "../../sharding/backup/placed_replay.ts";
import { localData, type ReplayedData } from "../../sharding/backup/replayed_data.ts";
import type { ShardParts } from "./shard.ts";

/** Dependencies of {@linkcode StandbyShards}. */
export interface StandbyShardsConfig {
  readonly router: Router;
  readonly machine: Pick<MetaMachine, "state">;
  readonly control: { readonly shardMap: ShardMap };
  readonly shards: { readonly serving: readonly ShardParts[] };
  readonly clock: Clock;
}

/** The shards of a node's `Standby`. */
export class StandbyShards {
  readonly #config: StandbyShardsConfig;
  readonly #placed: PlacedReplay;

  constructor(config: StandbyShardsConfig) {
    this.#config = config;
    this.#placed = new PlacedReplay(config.router.placed, config.clock);
  }

  get all(): readonly StandbyShard[] {
    if (this.#isPlaced) return this.#placed.shards;
    return this.#config.shards.serving.map(({ replica, leader, group }) => (
      { replica, leader, group, catchUp: (options) => applyCommitted({ leader, group }, options) }
    ));
  }

  get data(): ReplayedData {
    if (this.#isPlaced) return this.#placed;
    const { router, shards: { serving }, control: { shardMap }, clock } = this.#config;
    const replicaOf = (key: string): ShardParts["replica"] =>
      serving[shardMap.shardOf(key)].replica;
    return localData(router.replica.store, { clock, replicaOf });
  }

  /** The group of the first shard, if it has a replica on this node. */
  get firstGroup(): ShardParts["group"] | undefined {
    const first = this.#config.shards.serving.at(0);
    return first?.record.start === 0 ? first.group : undefined;
  }

  /** True while only some shards of a former primary are known to follow. */
  get isRejoining(): boolean {
    const { router, machine } = this.#config;
    return isRejoining(router.fenceStages, replayOf(machine.state)?.demotion?.id);
  }

  /** The additional data threads of a new standby take no part in the replay. */
  get #isPlaced(): boolean {
    const { router, machine } = this.#config;
    return router.isPlaced && machine.state.demotionId !== undefined;
  }
}
