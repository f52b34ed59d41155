/**
 * Runs the work on each local shard (`shard.ts`), from the opening of its replica to its removal.
 *
 * @module
 */
import { groupTitle } from "../../../sharding/cluster/directory/data_folder.ts";
import { knownRecoveredVersion } from "../../../sharding/cluster/recovered_version.ts";
import { fenceOf } from "../../../sharding/cluster/state/reconciliation_state.ts";
import type { ShardRecord } from "../../../sharding/cluster/state/shards_state.ts";
import { alwaysServing } from "../../../sharding/shard/api/serving_gate.ts";
import { LocalDatabase } from "../../../sharding/shard/database_local.ts";
import type { LeaseCounts } from "../../../sharding/shard/leases/reaper.ts";
import { Sampler } from "../../../sharding/shard/maintenance/sampler.ts";
import { ReadIndexBatcher } from "../../../sharding/shard/replica/read_index_batcher.ts";
import type { ClusterControl } from "../admin/control.ts";
import type { NodeConfig } from "../node_config.ts";
import type { NodeServingGate } from "../serving_gate.ts";
import { openShard, type ShardGroup, type ShardParts } from "../shard.ts";
import type { ShardFactory } from "../shard_set.ts";
import type { Environment } from "./environment.ts";
import type { OpenMember } from "./member.ts";
import type { Routing } from "./routing.ts";

/** The inputs of {@linkcode openShardWorkers}. */
export interface ShardWorkerInputs {
  readonly config: Pick<NodeConfig, "nodeName" | "onDifference">;
  readonly member: OpenMember;
  readonly routing: Routing;
  readonly control: Pick<ClusterControl, "add" | "forget" | "damage" | "noteDamage">;
  /** Runs the writes of background work. The role does not restrict them, but a write pause and fencing do. */
  readonly writeGate: Pick<NodeServingGate, "run">;
}

/** Starts the work on the shards that the directory has, and puts them into the shard set. */
export function openShardWorkers(
  env: Environment,
  inputs: ShardWorkerInputs,
  opened: AsyncDisposableStack,
): ShardWorkers {
  const workers = opened.use(new ShardWorkers(env, inputs));
  inputs.routing.shards.adopt(inputs.member.groups.shards.map((shard) => workers.start(shard)));
  return workers;
}

/** The work on all local shards. The shard set calls `open` and `remove` when the meta group's list changes. */
export class ShardWorkers implements ShardFactory, AsyncDisposable {
  readonly sampler: Sampler;
  readonly leaseCounts: LeaseCounts = {
    grantedCount: 0,
    renewedCount: 0,
    revokedCount: 0,
    expiredCount: 0,
  };
  readonly #env: Environment;
  readonly #inputs: ShardWorkerInputs;
  /** All shards, as background work reads and writes them. */
  readonly #database: LocalDatabase;
  readonly #readIndexes: ReadIndexBatcher;
  readonly #initialShardCount: number;
  /** Each stops the work on one shard. The key is its group's ID. */
  readonly #stops = new Map<number, AsyncDisposableStack>();

  constructor(env: Environment, inputs: ShardWorkerInputs) {
    const { clock, logger, options } = env;
    const { config, member: { channel, stores, groups }, routing: { router }, writeGate } = inputs;
    this.#env = env;
    this.#inputs = inputs;
    this.#initialShardCount = groups.shards.filter(({ replica }) => replica.isServing).length;
    this.#readIndexes = new ReadIndexBatcher({ channel, clock, oracle: stores.oracle });
    this.sampler = new Sampler({
      clock,
      logger,
      lookMs: options.sampleLookMs,
      entryCount: options.sampleEntryCount,
      memoryBytes: options.sampleMemoryBytes,
    });
    this.#database = new LocalDatabase({
      serving: alwaysServing,
      leader: writeGate,
      replica: router.replica,
      gate: router.gate,
      watches: router.watches,
      placed: router.placed.reads,
      identify: (touched) => router.identify(touched),
      clock,
      nodeName: config.nodeName,
      valueSizeBytesMax: 0,
    });
  }

  /** Starts the work on a shard whose group is open. */
  start(shard: ShardGroup): ShardParts {
    const { clock, logger, options } = this.#env;
    const { config, member, routing: { calls, router, shards } } = this.#inputs;
    const { identity, holdsData, mark, time, stores, groups: { machine } } = member;
    const { nodeId, clusterId, partition } = identity;
    const { groupId, replica } = shard;
    const { isShared } = replica;
    const opened = new AsyncDisposableStack();
    this.#stops.set(groupId, opened);
    return openShard(shard, {
      nodeId,
      partition,
      holdsData,
      mark,
      calls,
      clock,
      logger,
      options,
      settings: member.settings,
      opened,
      database: this.#database,
      readIndexes: this.#readIndexes,
      sampler: this.sampler,
      leases: { counts: this.leaseCounts, mark },
      watches: router.changeListenerFor(replica),
      shardCount: Math.max(1, this.#initialShardCount, shards.serving.length),
      oracle: isShared ? stores.oracle : undefined,
      across: isShared ? router.transactions : undefined,
      fence: isShared ? () => fenceOf(machine.state, { clusterId, groupId }) : undefined,
      recoveredVersion: () => knownRecoveredVersion({ machine, time }),
      successor: () => replica.isServing || shards.get(groupId) !== undefined ? undefined : router,
      onFilled: () => shards.look(),
      onDamage: (report) => this.#reportCorruption(shard, report),
      onDifference: (difference) => {
        const { nodeId: otherId, version } = difference;
        this.#recordEvent(shard, `node ${otherId} has different data at version ${version}`);
        config.onDifference?.(difference);
      },
    });
  }

  async open(record: ShardRecord): Promise<ShardParts> {
    const { member: { stores, groups, holdsData }, control } = this.#inputs;
    const tree = await stores.openTree(record);
    const group = await groups.openGroup(tree).catch(async (error) => {
      await stores.closeTree(tree);
      throw error;
    });
    const shard = this.start(group);
    control.add(shard.group, holdsData ? shard.replica : undefined);
    return shard;
  }

  async remove(shard: ShardParts): Promise<void> {
    const { member: { stores, groups }, routing: { calls, placedData }, control } = this.#inputs;
    const { groupId } = shard;
    control.forget(shard.group);
    calls.forget(groupId);
    placedData.endLeases(groupId);
    // Together, because work that waits for the group ends only when the group closes.
    await Promise.all([
      this.#stops.get(groupId)?.disposeAsync(),
      groups.host.closeGroup(groupId, { handOverMs: 0 }),
    ]);
    this.#stops.delete(groupId);
    await stores.removeTree(shard);
  }

  /** Stops the sampler, and then the work on each shard, the newest first. A failure skips none of them. */
  async [Symbol.asyncDispose](): Promise<void> {
    await using stops = new AsyncDisposableStack();
    for (const stop of this.#stops.values()) stops.use(stop);
    stops.defer(() => this.sampler.stop());
  }

  /** Reports that a replica is corrupt, or has been repaired. */
  #reportCorruption(shard: ShardGroup, report: string): void {
    const { control, routing: { shards } } = this.#inputs;
    control.damage = shards.all.find(({ repair }) => repair.damage !== undefined)?.repair.damage;
    this.#recordEvent(shard, report);
  }

  #recordEvent({ groupId, replica }: ShardGroup, report: string): void {
    const { control, member: { identity } } = this.#inputs;
    control.noteDamage(replica.isShared ? `${groupTitle(groupId, identity)}: ${report}` : report);
  }
}
