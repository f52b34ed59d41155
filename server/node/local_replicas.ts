/**
 * Presents the replicas on this node to the administration of the cluster.
 *
 * @module
 */
import type { NodeId, NodeLog } from "../../consensus/mod.ts";
import type { AdminGroup } from "../../sharding/cluster/parts.ts";
import type { MemberRole } from "../../sharding/cluster/state/member.ts";
import type { ShardsState } from "../../sharding/cluster/state/shards_state.ts";
import type { Survivor } from "../../sharding/cluster/state/survivors.ts";
import type { Disk } from "../../storage/env/mod.ts";
import { lastLoggedVersion } from "./logged_version.ts";
import type { ShardParts } from "./shard.ts";
import type { ShardSet } from "./shard_set.ts";
import type { WriteRates } from "./write_rates.ts";

/** Dependencies of {@linkcode LocalReplicas}. */
export interface LocalReplicasConfig {
  readonly role: MemberRole;
  readonly holdsData: boolean;
  readonly shards: Pick<ShardSet, "serving" | "coming" | "all" | "get" | "keeps">;
  readonly log: NodeLog;
  readonly writeRates: Pick<WriteRates, "perSecondOf">;
  readonly disk: Pick<Disk, "freeSpaceBytes">;
  readonly dataDirectory: string;
}

/** The groups, size, progress and health of this node's replicas. Each user declares the members that it needs. */
export class LocalReplicas {
  readonly #config: LocalReplicasConfig;
  /** The shard set replaces its lists whenever they change, so each is mapped once. */
  readonly #groupLists = new WeakMap<readonly ShardParts[], readonly AdminGroup[]>();

  constructor(config: LocalReplicasConfig) {
    this.#config = config;
  }

  /** The groups of the serving shards, in order. */
  get servingGroups(): readonly AdminGroup[] {
    return this.#groupsOf(this.#config.shards.serving);
  }

  /** The groups of new shards that do not serve here yet. */
  get comingGroups(): readonly AdminGroup[] {
    return this.#groupsOf(this.#config.shards.coming);
  }

  /** True if this node has lost files, and therefore stores nothing. */
  get cannotStore(): boolean {
    return this.#config.log.hasLostFiles;
  }

  /** Returns the serving shards, and the last attempt to split or merge that any of them has applied. */
  servingShards(): Pick<ShardsState, "current" | "epoch"> {
    const { serving } = this.#config.shards;
    return {
      current: serving.map(({ record }) => record),
      epoch: Math.max(0, ...serving.map(({ replica }) => replica.lifecycle.epoch)),
    };
  }

  /** Tells whether this node has a replica, and no list of shards before `step` will remove it. */
  keeps(groupId: number, step: number): boolean {
    return this.#config.shards.keeps(groupId, step);
  }

  /** Returns the free space on this node's disk; undefined if it is unknown. */
  freeBytes(): number | undefined {
    return this.#config.disk.freeSpaceBytes(this.#config.dataDirectory);
  }

  /** Returns the size and write rate of a replica; zeros if it is not here. */
  loadOf(groupId: number): { readonly sizeBytes: number; readonly writesPerSecond: number } {
    const shard = this.#config.shards.get(groupId);
    if (shard === undefined) return { sizeBytes: 0, writesPerSecond: 0 };
    return {
      sizeBytes: shard.engine.tableSizeBytes + shard.engine.memtableSizeBytes,
      writesPerSecond: this.#config.writeRates.perSecondOf(shard.replica),
    };
  }

  /** Returns how complete and how recent a replica is; undefined if this node has no data of it. */
  progressOf(groupId: number): Survivor["data"] {
    const { holdsData, shards, log } = this.#config;
    const shard = holdsData ? shards.get(groupId) : undefined;
    if (shard === undefined) return undefined;
    return { isWhole: shard.replica.lifecycle.isWhole, lastVersion: lastLoggedVersion(log, shard) };
  }

  /** Tells whether a scrub for this occasion has found the replica intact. Begins the scrub if none has run. */
  isScrubbed({ groupId }: AdminGroup, occasion: string): boolean {
    const { shards } = this.#config;
    // One scrub runs at a time, because each takes a share of the thread.
    const mayBegin = !shards.all.some(({ repair }) => repair.isScrubbing);
    return shards.get(groupId)?.repair.isScrubbed(occasion, { mayBegin }) === true;
  }

  /** Asks another member whether its replica is intact and serves. Returns false without a response. */
  async isSoundAt({ groupId }: AdminGroup, nodeId: NodeId): Promise<boolean> {
    return await this.#config.shards.get(groupId)?.repair.isSoundAt(nodeId) === true;
  }

  #groupsOf(shards: readonly ShardParts[]): readonly AdminGroup[] {
    // The only shard of a router is a placeholder over the meta group.
    if (this.#config.role === "router") return [];
    return this.#groupLists.getOrInsertComputed(shards, () => shards.map(({ group }) => group));
  }
}
