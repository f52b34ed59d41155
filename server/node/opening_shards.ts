/**
 * Opens the work on each shard, the router over all, and the administration of their groups.
 *
 * @module
 */
import { limitWithReserve } from "../../storage/env/mod.ts";
import { PlacedData } from "../../sharding/backup/placed_data.ts";
import type { NodeServingGate } from "./serving_gate.ts";
import { ClusterControl } from "./admin/control.ts";
import { hintsOf } from "../../sharding/cluster/bootstrap/founding.ts";
import { groupTitle } from "../../sharding/cluster/directory/data_folder.ts";
import { alwaysServing } from "../../sharding/shard/api/serving_gate.ts";
import { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { GroupCalls } from "../../sharding/shard/rpc/group_calls.ts";
import { ReadIndexBatcher } from "../../sharding/shard/replica/read_index_batcher.ts";
import { memberOfId } from "../../sharding/cluster/state/meta_state.ts";
import { keeps } from "../../sharding/cluster/state/placement_state.ts";
import { knownRecoveredVersion } from "../../sharding/cluster/recovered_version.ts";
import { fenceOf } from "../../sharding/cluster/state/reconciliation_state.ts";
import { mapOf, type ShardRecord } from "../../sharding/cluster/state/shards_state.ts";
import { knownMembers } from "../../sharding/cluster/parts.ts";
import { Router } from "../../sharding/router/router.ts";
import { heldShards, machineIn, writeRemoval } from "../../sharding/cluster/directory/identity.ts";
import { FormerShards } from "./former_shards.ts";
import { lastLoggedVersion } from "./logged_version.ts";
import { openShard, type ShardGroup, type ShardParts } from "./shard.ts";
import { ShardSet } from "./shard_set.ts";
import type { Setting } from "./stores.ts";
import { Sampler } from "../../sharding/shard/maintenance/sampler.ts";
import { WriteRates } from "./write_rates.ts";
import type { Held } from "./opening_folder.ts";
import type { NodeConfig } from "./node_config.ts";
import type { LeaseCounts } from "../../sharding/shard/leases/reaper.ts";

/** The open directory, and what the shards share. */
interface Given extends Held, Setting {
  readonly formerShards: FormerShards;
  readonly calls: GroupCalls;
  readonly holdsData: boolean;
  /** Runs the writes of background work. The role does not restrict them, but a pause and fencing do. */
  readonly leader: Pick<NodeServingGate, "run">;
  /** Takes work that ends only with the groups and the channel. */
  readonly stopping: Promise<void>[];
}

/** The parts that work on the shards of a node. */
export interface OpenShards {
  readonly router: Router;
  readonly control: ClusterControl;
  readonly shards: ShardSet;
  readonly placed: PlacedData;
  readonly sampler: Sampler;
  /** What the leases of all shards share. */
  readonly leases: { readonly counts: LeaseCounts };
}

/** Opens the parts without starting them. `given.opened` closes them. */
export function openShards(config: NodeConfig, given: Given): OpenShards {
  const { clock, logger } = config;
  const { stores, groups, identity, calls, holdsData, options, opened } = given;
  const { machine, host } = groups;
  const { nodeId, clusterId } = identity;
  const router = openRouter(config, given);
  const placed = new PlacedData({ placed: router.placed, calls, clock });
  opened.defer(() => placed.endLeases());
  const isKept = (record: ShardRecord) => {
    const { state } = machine;
    // Its vote may be needed for the change that removes it.
    if (state.removedIds.includes(nodeId)) return shards.get(record.groupId) !== undefined;
    return keeps(
      record,
      memberOfId(state, nodeId) ?? { ...identity, machine: machineIn(identity) },
    );
  };
  const shards: ShardSet = new ShardSet({
    ...config,
    machine,
    holdsData,
    held: heldShards(identity),
    placing: !holdsData ? undefined : {
      clusterId,
      isAlways: machineIn(identity) !== undefined,
      keeps: isKept,
      route: (all, here) => router.usePlacedShards(mapOf(all, identity), all, here),
    },
    keep: (shards) => given.file.change({ shards }),
    open: async (record) => {
      const tree = await stores.openTree(record);
      const shard = start(
        await groups.openGroup(tree).catch(async (error) => {
          await stores.closeTree(tree);
          throw error;
        }),
      );
      control.add(shard.group, holdsData ? shard.replica : undefined);
      return shard;
    },
    route: (next) => router.useLocalShards(mapOf(next.map(({ record }) => record), identity), next),
    onLeave: (shard) => {
      given.formerShards.add(shard);
      shard.group.retire();
    },
    remove: async (shard) => {
      const { groupId, group } = shard;
      control.forget(group);
      calls.forget(groupId);
      placed.endLeases(groupId);
      await Promise.all([
        work.get(groupId)?.disposeAsync(),
        host.closeGroup(groupId, { handOverMs: 0 }),
      ]);
      work.delete(groupId);
      await stores.removeTree(shard);
    },
  });
  const control = openControl(config, given, { router, shards });
  /** Each stops the work on a shard. */
  const work = new Map<number, AsyncDisposableStack>();
  opened.defer(async () => {
    await shards.stop();
    for (const stack of [...work.values()].reverse()) await stack.disposeAsync();
  });
  const sampler = new Sampler({
    ...{ clock, logger },
    lookMs: options.sampleLookMs,
    entryCount: options.sampleEntryCount,
    memoryBytes: options.sampleMemoryBytes,
  });
  opened.defer(() => sampler.stop());
  const leases = {
    counts: { grantedCount: 0, renewedCount: 0, revokedCount: 0, expiredCount: 0 },
  };
  const parts = { router, control, shards, placed, sampler, leases };
  const openWork = workOpener(config, given, parts);
  const start = (shard: ShardGroup): ShardParts => {
    const stack = new AsyncDisposableStack();
    work.set(shard.groupId, stack);
    return openWork(shard, stack);
  };
  shards.adopt(groups.shards.map(start));
  return parts;
}

function openRouter(config: NodeConfig, given: Given): Router {
  const { clock, logger } = config;
  const { stores, groups, identity, calls, options, opened } = given;
  const { machine, metaGroup } = groups;
  const { watchLagMsMax } = options;
  // The routes enforce the limit and the shares of tenants.
  const watchCountMax = limitWithReserve(options.watchCountMax);
  const serving = groups.shards.filter(({ replica }) => replica.isServing);
  const { nodeId } = identity;
  const held = heldShards(identity);
  const router = new Router({
    ...given,
    electionTimeoutMs: options.raft.electionTimeoutMs,
    map: mapOf(held.placed ?? serving.map(({ record }) => record), identity),
    replicas: held.placed === undefined ? serving.map(({ replica }) => replica) : [],
    placed: held.placed,
    nodeId,
    metaGroup,
    dataNodes: () =>
      knownMembers(machine, identity)
        .filter(({ role, isExpected }) => !isExpected && (role === "data" || role === "learner"))
        .map(({ nodeId }) => nodeId),
    retentionMicros: Math.floor(options.retentionMs * 1_000),
    archived: stores.archived,
    writtenBytes: () => stores.log.changedBytes,
    onFatal: config.onFatal,
    oracle: stores.oracle,
    calls,
    clock,
    random: config.random.fork("router"),
    isDistant: () => groups.host.isDistant,
    recoveredVersion: () => knownRecoveredVersion({ machine, time: given.time }),
    logger,
    watchOptions: { ...options.watch, watchCountMax, watchLagMsMax },
  });
  opened.defer(() => router.stop());
  stores.elsewhere.current = {
    get heldVersion() {
      // A stale shard may lack a retention rule, and the others must not forget the drops that it has missed.
      if (fenceOf(machine.state, identity)?.phase === "reconciling") return 0;
      return router.placed.heldVersion;
    },
    get closedVersion() {
      return router.isPlaced ? router.replica.closedVersion : undefined;
    },
  };
  return router;
}

function openControl(
  config: NodeConfig,
  given: Given,
  { router, shards }: Pick<OpenShards, "router" | "shards">,
): ClusterControl {
  const { clock, logger, disk, dataDirectory: directory } = config;
  const { stores, groups: { machine, metaGroup }, identity, holdsData, opened } = given;
  const writes = new WriteRates({
    clock,
    replicas: () => shards.all.map(({ replica }) => replica),
  });
  opened.defer(() => writes.stop());
  const groupLists = new WeakMap<readonly ShardParts[], readonly ShardParts["group"][]>();
  const groupsIn = (some: readonly ShardParts[]): readonly ShardParts["group"][] => {
    if (identity.role === "router") return [];
    return groupLists.getOrInsertComputed(some, () => some.map(({ group }) => group));
  };
  const control = new ClusterControl({
    ...given,
    machine,
    metaGroup,
    clock,
    logger,
    get dataGroups() {
      return groupsIn(shards.serving);
    },
    get comingGroups() {
      return groupsIn(shards.coming);
    },
    get placedGroups() {
      return router.isPlaced ? router.placed.shards : undefined;
    },
    keepsReplica: (groupId, step) => shards.keeps(groupId, step),
    servingShards: () => ({
      current: shards.serving.map(({ record }) => record),
      epoch: Math.max(0, ...shards.serving.map(({ replica }) => replica.lifecycle.epoch)),
    }),
    cannotStore: () => stores.log.hasLostFiles,
    freeBytes: () => disk.freeSpaceBytes(directory),
    replicaFigures: (groupId) => {
      const { engine, replica } = shards.get(groupId) ?? {};
      if (engine === undefined || replica === undefined) {
        return { sizeBytes: 0, writesPerSecond: 0 };
      }
      const sizeBytes = engine.tableSizeBytes + engine.memtableSizeBytes;
      return { sizeBytes, writesPerSecond: writes.perSecondOf(replica) };
    },
    isScrubbed: ({ groupId }, occasion) => {
      // One at a time: each takes a part of the thread.
      const mayBegin = !shards.all.some(({ repair }) => repair.isScrubbing);
      return shards.get(groupId)?.repair.isScrubbed(occasion, { mayBegin }) === true;
    },
    drawVersion: (options) => stores.oracle.draw(1, options),
    reach: (version, options) => router.gate.reach(version, options),
    replicaData: (groupId) => {
      const shard = holdsData ? shards.get(groupId) : undefined;
      return shard &&
        {
          isWhole: shard.replica.lifecycle.isWhole,
          lastVersion: lastLoggedVersion(stores.log, shard),
        };
    },
    isSoundAt: async ({ groupId }, other) =>
      await shards.get(groupId)?.repair.isSoundAt(other) === true,
    usage: config.usage,
    replicaCount: config.replicaCount,
    hints: hintsOf(config.cluster ?? {}),
    hasRootToken: config.hasRootToken,
    ownSettings: config.ownSettings,
    whyJoinRefused: config.cluster?.whyJoinRefused,
    keepRemoval: (reason) => writeRemoval({ disk, directory }, identity, reason),
  });
  opened.defer(() => {
    given.stopping.push(control.stop());
  });
  return control;
}

/** Returns a function that opens the work on one shard. */
function workOpener(
  config: NodeConfig,
  given: Given,
  { router, control, shards, sampler, leases }: OpenShards,
): (shard: ShardGroup, opened: AsyncDisposableStack) => ShardParts {
  const { clock } = config;
  const { stores, groups, identity, calls, holdsData, options } = given;
  const { machine } = groups;
  const { nodeId, clusterId } = identity;
  const servingCount = groups.shards.filter(({ replica }) => replica.isServing).length;
  const database = new LocalDatabase({
    serving: alwaysServing,
    ...{ replica: router.replica, leader: given.leader, gate: router.gate },
    ...{ watches: router.watches, clock, valueSizeBytesMax: 0, nodeName: config.nodeName },
    identify: (touched) => router.identify(touched),
    placed: router.placed.reads,
  });
  const readIndexes = new ReadIndexBatcher({
    channel: given.channel,
    clock,
    oracle: stores.oracle,
  });
  return (shard, opened) => {
    const { groupId, replica } = shard;
    const about = replica.isShared ? `${groupTitle(groupId, identity)}: ` : "";
    return openShard(shard, {
      ...config,
      nodeId,
      partition: identity.partition,
      calls,
      readIndexes,
      options,
      holdsData,
      shardCount: Math.max(1, servingCount, shards.serving.length),
      oracle: replica.isShared ? stores.oracle : undefined,
      across: replica.isShared ? router.transactions : undefined,
      fence: replica.isShared ? () => fenceOf(machine.state, { clusterId, groupId }) : undefined,
      recoveredVersion: () => knownRecoveredVersion({ machine, time: given.time }),
      database,
      leases: { counts: leases.counts, mark: given.mark },
      watches: router.changeListenerFor(replica),
      successor: () => replica.isServing || shards.get(groupId) !== undefined ? undefined : router,
      onFilled: () => shards.look(),
      mark: given.mark,
      sampler,
      opened,
      onDamage: (what) => {
        control.damage = shards.all.find(({ repair }) => repair.damage !== undefined)?.repair
          .damage;
        control.noteDamage(about + what);
      },
      onDifference: (difference) => {
        const { nodeId: other, version } = difference;
        control.noteDamage(`${about}node ${other} has different data at version ${version}`);
        config.onDifference?.(difference);
      },
    });
  };
}
