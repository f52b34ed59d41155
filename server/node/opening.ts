/**
 * Opens the parts of a node in order, and notes how to close them:
 *
 * 1. the lock of the folder;
 * 2. the channel to other nodes, the keys (`cluster/folder_keys.ts`) and the node's identity (`cluster/founding.ts`);
 * 3. the folders, the node log, and the trees of the shards as of their last flush;
 * 4. the meta group and the groups of the shards;
 * 5. the services: watches, the administration of the cluster, the work on each shard (`shard.ts`), and
 *    splits and merges (`shard_set.ts`).
 *
 * After a crash at any step the folder opens again: each step uses what is durable and creates what is
 * missing. Other nodes learn the identity only after step 4, because damage in steps 3 and 4 may make this
 * node a new member (`damaged_data.ts`).
 *
 * @module
 */
import { ClusterTime, ConsensusError, PeerChannel, type Transport } from "../../consensus/mod.ts";
import { type Engine, hasLinks } from "../../storage/mod.ts";
import { knownOlderMember, whyUnconfirmed } from "../../sharding/cluster/features.ts";
import type { ArchiveTarget } from "../backup/archive_work.ts";
import { ArchiveJobs } from "../backup/archive_jobs.ts";
import { Archives } from "../backup/archives.ts";
import { PlacedData } from "../backup/placed_data.ts";
import { ClusterControl } from "./admin/control.ts";
import { type Founder, foundOrJoin, hintsOf } from "../../sharding/cluster/bootstrap/founding.ts";
import { isThread } from "../../sharding/cluster/state/machines.ts";
import type { MemberIntroduction } from "../../sharding/cluster/state/member.ts";
import {
  addressesToReturnTo,
  checkNote,
  damagedSetCount,
  finishSettingAside,
  giveDataUp,
  isDamage,
  noteLostEntries,
  withAdvice,
} from "./damaged_data.ts";
import {
  dataGroupIds,
  groupTitle,
  lockDataFolder,
  makeFolders,
} from "../../sharding/cluster/directory/data_folder.ts";
import { openFolderKeys } from "../../sharding/cluster/directory/folder_keys.ts";
import { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { GroupCalls } from "../../sharding/shard/rpc/group_calls.ts";
import { ReadIndexBatcher } from "../../sharding/shard/replica/read_index_batcher.ts";
import { memberOfId } from "../../sharding/cluster/state/meta_state.ts";
import { keeps } from "../../sharding/cluster/state/placement_state.ts";
import { fenceOf } from "../../sharding/cluster/state/reconciliation_state.ts";
import { mapOf, type ShardRecord } from "../../sharding/cluster/state/shards_state.ts";
import { knownMembers, proposeMeta } from "../../sharding/cluster/parts.ts";
import { type FollowedArchive, type OpenArchive, Standby } from "../backup/standby.ts";
import type { LinksConfig } from "../links/links.ts";
import { Router } from "../../sharding/router/router.ts";
import {
  heldShards,
  IdentityFile,
  machineIn,
  type NodeIdentity,
  writeRemoval,
} from "../../sharding/cluster/directory/identity.ts";
import { LogEnds } from "../../sharding/cluster/bootstrap/log_ends.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import { checkReturn } from "../../sharding/cluster/bootstrap/returning_node.ts";
import { checkGathered } from "../../sharding/cluster/bootstrap/thread_folders.ts";
import {
  layoutFrom,
  layoutText,
  type ShardLayout,
} from "../../sharding/cluster/state/shard_layout.ts";
import { OffsetRecorder } from "./offset_recorder.ts";
import { type NodeOptions, nodeOptions } from "./options.ts";
import { FormerShards } from "./former_shards.ts";
import { lastLoggedVersion } from "./logged_version.ts";
import { Resharder } from "../../sharding/resharding/resharder.ts";
import { openShard, type ShardGroup, type ShardParts } from "./shard.ts";
import { ShardSet } from "./shard_set.ts";
import type { StatisticsSources } from "./statistics.ts";
import {
  type Groups,
  openGroups,
  openStores,
  type Setting,
  type Stores,
  type StoresConfig,
} from "./stores.ts";
import type { StateDifference } from "../../sharding/shard/maintenance/state_comparison.ts";
import { Sampler } from "../../sharding/shard/maintenance/sampler.ts";
import { WriteRates } from "./write_rates.ts";
import {
  checkRollingUpgrade,
  checkSameCluster,
  watchConfiguredPeers,
} from "../../sharding/cluster/bootstrap/peer_checks.ts";

/** A node's way into its cluster. */
export interface NodeClusterConfig {
  /** Not started yet. The node closes it. */
  readonly transport: Transport;
  /** Returns the data with which the node joins. Called once the transport has started. */
  introduction(): Omit<MemberIntroduction, "name" | "nonce">;
  /** Set to found a cluster: all founders, with this node. */
  readonly founders?: readonly Founder[];
  /** Set to join a cluster: the peer address of a member. */
  readonly join?: string;
  /** Set if nobody may join while this node is the only member: the reason, for the node that asks. */
  readonly whyStaysAlone?: string;
  /** Aborted when the node must stop before it is open. */
  readonly closing?: AbortSignal;
  /** Called now and then with the reason why a new node waits. */
  onWaiting?(why: string): void;
}

/** Dependencies and options of a node. */
export interface NodeConfig extends StoresConfig {
  /** Archives that this node may work for. */
  readonly archives?: readonly ArchiveTarget[];
  /** Without it the node calls no other cluster, and has the default limits. */
  readonly links?: LinksConfig;
  readonly options?: Partial<NodeOptions>;
  /** The node's name, unique in its cluster. */
  readonly nodeName: string;
  /** The shards of a new cluster, as far as they are given. One that exists keeps its own. */
  readonly layout?: Partial<ShardLayout>;
  /** Replicas of each shard of a new cluster; by default all nodes with data hold all. */
  readonly replicaCount?: number;
  /** Absent for a lone node that no other node can join. */
  readonly cluster?: NodeClusterConfig;
  /** Opens the archive that the cluster takes its data from. */
  readonly openArchive?: OpenArchive;
  /** Set if the server has a token from a flag or a file. Only then does a standby take API tokens. */
  readonly hasRootToken?: boolean;
  /** The archive that a new cluster is to follow. */
  readonly follow?: FollowedArchive;
  /** Tells whether the operator has set a setting, as opposed to its default. */
  isExplicit?(setting: "role" | "replicas" | "follow" | "delay"): boolean;
  /** Called on the leader if another member has a different state. */
  onDifference?(difference: StateDifference): void;
}

/** The parts of a running node. */
export interface NodeParts extends StatisticsSources {
  readonly control: ClusterControl;
  readonly offsets: OffsetRecorder;
  /** The state of the meta group on this node. */
  readonly machine: MetaMachine;
  readonly metaGroup: Pick<ShardParts["group"], "statistics" | "membership">;
  /** Those of all shards here, also of shards that do not serve yet. */
  readonly trees: readonly Engine[];
  readonly archives: Archives;
  readonly calls: GroupCalls;
  /** Takes work that ends only with the groups and the channel. */
  readonly stopping: Promise<void>[];
  readonly sampler: Sampler;
  /** Undefined without data. */
  readonly standby: Standby | undefined;
}

const pieceSizeBytesMax = 524_288;

/** Opens all parts. `opened` closes them in reverse order. */
export async function openParts(
  config: NodeConfig,
  opened: AsyncDisposableStack,
): Promise<NodeParts> {
  const { clock, dataDirectory } = config;
  const options = nodeOptions(config.options);
  const startedMs = clock.monotonicMs();
  const lock = await lockDataFolder(config);
  opened.defer(() => lock.release());
  checkGathered(config);
  const stopping: Promise<void>[] = [];
  opened.defer(() => Promise.all(stopping).then(() => {}));
  const held = await openSound(config, { options, opened });
  const { stores, groups, identity, channel, time, offsets, damage } = held;
  const holdsData = identity.role === "data" || identity.role === "learner";
  let isClosing = false;
  const { nodeId } = identity;
  const calls = new GroupCalls({ nodeId, channel, clock, isClosing: () => isClosing });
  const { oracle, archived } = stores;
  const { machine, metaGroup } = groups;
  archived.start({ machine, group: metaGroup, calls, clock });
  opened.defer(() => archived.stop());
  const formerShards = new FormerShards();
  const { router, control, shards, placed, sampler } = openShards(config, {
    ...held,
    formerShards,
    calls,
    holdsData,
    options,
    opened,
    stopping,
  });
  const archives = new Archives({
    ...config,
    machine,
    metaGroup,
    identity,
    channel,
    calls,
    control,
    time,
    offsets,
    targets: holdsData ? config.archives ?? [] : [],
    gate: router.gate,
    replica: router.replica,
    shards: () => shards.serving,
    placed,
    isStandby: () => standby?.isActive === true,
    random: config.random.fork("archives"),
    writtenBytes: () => stores.log.statistics().writtenBytes,
    jobsOf: (work, schedule) => new ArchiveJobs(work, schedule),
  });
  opened.defer(() => archives.stop());
  const resharder = new Resharder({
    ...config,
    identity,
    machine,
    control,
    shards,
    oracle,
    gate: router.gate,
    pieceSizeBytes: Math.min(
      pieceSizeBytesMax,
      stores.log.payloadSizeBytesMax / 2,
      (options.raft.proposalSizeBytesMax ?? Infinity) / 2,
    ),
  });
  opened.defer(() => {
    stopping.push(resharder.stop());
    isClosing = true;
  });
  oracle.start({
    group: metaGroup,
    calls,
    windowEnd: () => machine.state.windowEnd,
    commitWindow: (end, committing) => proposeMeta(groups, { kind: "window", end }, committing),
  });
  router.start(shards.serving);
  const serveThreads = () => {
    if (holdsData && machine.state.members.some(isThread)) router.placed.beginToTell();
  };
  machine.observe(serveThreads);
  serveThreads();
  // Before the control: a recovered cluster keeps the shards that serve.
  if (identity.role !== "router") shards.start();
  control.start();
  for (
    const { group, replica } of identity.role === "router"
      ? []
      : [...shards.serving, ...shards.coming]
  ) {
    control.add(group, holdsData ? replica : undefined);
  }
  const standby = !holdsData ? undefined : new Standby({
    ...config,
    machine,
    control,
    channel,
    identity,
    // A cluster that follows an archive has its first shards.
    shards: shards.serving,
    map: control.shardMap,
    replica: router.replica,
    oracle: shards.serving.at(0)?.replica.isShared === false ? undefined : oracle,
    calls,
    directory: `${dataDirectory}/standby`,
    open: config.openArchive,
    follow: config.follow,
  });
  opened.defer(() => {
    if (standby !== undefined) stopping.push(standby.stop());
  });
  if (machineIn(identity) === undefined) {
    const peers = { ...config, channel, addresses: configuredAddresses(config.cluster) };
    const stop = watchConfiguredPeers(peers, { identity, members: () => machine.state.members });
    opened.defer(() => void stopping.push(stop()));
    warnOfIgnoredSettings(config, { identity, machine, standby });
  }
  standby?.start();
  archives.start();
  if (holdsData) resharder.start();
  time.observe((view) => control.noteClock(view));
  if (damage !== undefined) control.noteDamage(damage);
  const { log, memory, blockCache, raftCache } = stores;
  return {
    ...{
      log,
      memory,
      blockCache,
      raftCache,
      oracle,
      host: groups.host,
      machine,
      metaGroup,
      identity,
      channel,
    },
    ...{ clock, time, offsets, startedMs, holdsData, router, control, archives, standby, sampler },
    get shards() {
      return shards.serving;
    },
    get trees() {
      return [...shards.serving, ...shards.coming].map(({ engine }) => engine);
    },
    calls,
    stopping,
    formerShards,
    damagedSetCount: damagedSetCount(config),
    guard: config.guard,
  };
}

/** Logs the settings that apply to a new node or cluster only, and contradict the stored state. */
function warnOfIgnoredSettings(
  { logger, cluster, replicaCount, follow, isExplicit }: NodeConfig,
  { identity, machine: { state }, standby }: Pick<NodeParts, "identity" | "machine" | "standby">,
): void {
  const followed = state.standby?.end === undefined ? state.standby : undefined;
  const settings = [
    ["role", cluster?.introduction().role, (memberOfId(state, identity.nodeId) ?? identity).role],
    ["replicas", replicaCount, state.shards?.replicaCount ?? state.replicaCount],
    ["follow", follow?.url, standby?.isActive === false ? "none" : followed?.from],
    ["delay", follow?.delayMs, followed?.delayMs],
  ] as const;
  for (const [setting, given, stored] of settings) {
    if (given === undefined || stored === undefined || given === stored) continue;
    if (isExplicit?.(setting) !== true) continue;
    const reason = "it applies at the first start only, and the stored value differs";
    logger.log("warn", "setting_ignored", { setting, stored, reason });
  }
}

/** Opens the work on each shard, the router over all, and the administration of their groups. */
function openShards(
  config: NodeConfig,
  given: Held & Setting & {
    readonly formerShards: FormerShards;
    readonly calls: GroupCalls;
    readonly holdsData: boolean;
    /** Takes work that ends only with the groups and the channel. */
    readonly stopping: Promise<void>[];
  },
): {
  readonly router: Router;
  readonly control: ClusterControl;
  readonly shards: ShardSet;
  readonly placed: PlacedData;
  readonly sampler: Sampler;
} {
  const { clock, logger, disk, dataDirectory: directory } = config;
  const { stores, groups, identity, calls, holdsData, options, opened } = given;
  const { machine, metaGroup, host } = groups;
  const { watchCountMax, watchLagMsMax } = options;
  const serving = groups.shards.filter(({ replica }) => replica.isServing);
  const { nodeId, clusterId } = identity;
  const held = heldShards(identity);
  const router = new Router({
    ...given,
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
    writtenBytes: () => stores.log.statistics().writtenBytes,
    onFatal: config.onFatal,
    oracle: stores.oracle,
    calls,
    clock,
    random: config.random.fork("router"),
    whyUnconfirmed: (feature) =>
      whyUnconfirmed({ machine, channel: given.channel, identity, metaGroup }, feature),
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
  const placed = new PlacedData({ placed: router.placed, calls, clock });
  opened.defer(() => placed.endLeases());
  const isKept = (record: ShardRecord) => {
    const { state } = machine;
    // Its vote may be needed for the change that removes it.
    if (state.removedIds.includes(nodeId)) return shardOf(record.groupId) !== undefined;
    return keeps(
      record,
      memberOfId(state, nodeId) ?? { ...identity, machine: machineIn(identity) },
    );
  };
  const shards: ShardSet = new ShardSet({
    ...config,
    machine,
    holdsData,
    held,
    placing: !holdsData ? undefined : {
      clusterId,
      isAlways: machineIn(identity) !== undefined,
      keeps: isKept,
      route: (all, here) => router.place(mapOf(all, identity), all, here),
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
    route: (next) => router.use(mapOf(next.map(({ record }) => record), identity), next),
    onLeave: (shard) => given.formerShards.add(shard),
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
  const allShards = () => [...shards.serving, ...shards.coming];
  const writes = new WriteRates({
    clock,
    replicas: () => allShards().map(({ replica }) => replica),
  });
  opened.defer(() => writes.stop());
  const groupLists = new WeakMap<readonly ShardParts[], readonly ShardParts["group"][]>();
  const groupsIn = (some: readonly ShardParts[]): readonly ShardParts["group"][] => {
    if (identity.role === "router") return [];
    const list = groupLists.get(some) ?? some.map(({ group }) => group);
    groupLists.set(some, list);
    return list;
  };
  const shardOf = (groupId: number) => shards.get(groupId);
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
      epoch: Math.max(0, ...shards.serving.map(({ replica }) => replica.tenure.epoch)),
    }),
    cannotStore: () => stores.log.hasLostFiles,
    freeBytes: () => disk.freeSpaceBytes(directory),
    replicaFigures: (groupId) => {
      const { engine, replica } = shardOf(groupId) ?? {};
      if (engine === undefined || replica === undefined) {
        return { sizeBytes: 0, writesPerSecond: 0 };
      }
      const sizeBytes = engine.tableSizeBytes + engine.memtableSizeBytes;
      return { sizeBytes, writesPerSecond: writes.perSecondOf(replica) };
    },
    isScrubbed: ({ groupId }, occasion) => {
      // One at a time: each takes a part of the thread.
      const mayBegin = !allShards().some(({ repair }) => repair.isScrubbing);
      return shardOf(groupId)?.repair.isScrubbed(occasion, { mayBegin }) === true;
    },
    replicaData: (groupId) => {
      const shard = holdsData ? shardOf(groupId) : undefined;
      return shard &&
        {
          isWhole: shard.replica.tenure.isWhole,
          lastVersion: lastLoggedVersion(stores.log, shard),
        };
    },
    isSoundAt: async ({ groupId }, other) =>
      await shardOf(groupId)?.repair.isSoundAt(other) === true,
    replicaCount: config.replicaCount,
    hints: hintsOf(config.cluster ?? {}),
    whyStaysAlone: config.cluster?.whyStaysAlone,
    hasCatalog: () => router.replica.horizons.catalog !== undefined,
    hasLinks: () => hasLinks(router.replica.horizons.catalog) || router.placed.hasLinks,
    usesExactJson: (): boolean =>
      router.placed.usesExactJson ||
      shards.serving.some(({ replica }) => replica.usesExactJson),
    mayHaveDeclaredRules: (): boolean =>
      control.shardMap.count > 1 && router.replica.horizons.rules.length > 0 &&
      knownOlderMember({ ...given, machine }, "reconciliation") === undefined,
    keepRemoval: (reason) => writeRemoval({ disk, directory }, identity, reason),
  });
  opened.defer(() => {
    given.stopping.push(control.stop());
  });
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
  const database = new LocalDatabase({
    ...{ replica: router.replica, leader: router.leader, gate: router.gate },
    ...{ watches: router.watches, clock, valueSizeBytesMax: 0, nodeName: config.nodeName },
    identify: (touched) => router.identify(touched),
    placed: router.placed.reads,
  });
  const readIndexes = new ReadIndexBatcher({ channel: given.channel, clock });
  const start = (shard: ShardGroup): ShardParts => {
    const { groupId, replica } = shard;
    const about = replica.isShared ? `${groupTitle(groupId, identity)}: ` : "";
    const stack = new AsyncDisposableStack();
    work.set(groupId, stack);
    return openShard(shard, {
      ...config,
      nodeId,
      partition: identity.partition,
      calls,
      readIndexes,
      options,
      holdsData,
      shardCount: Math.max(1, serving.length, shards.serving.length),
      oracle: replica.isShared ? stores.oracle : undefined,
      across: replica.isShared ? router.transactions : undefined,
      fence: replica.isShared ? () => fenceOf(machine.state, { clusterId, groupId }) : undefined,
      database,
      watches: router.watchesOf(replica),
      successor: () => replica.isServing || shardOf(groupId) !== undefined ? undefined : router,
      onFilled: () => shards.look(),
      sampler,
      opened: stack,
      onDamage: (what) => {
        control.damage = allShards().find(({ repair }) => repair.damage !== undefined)?.repair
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
  shards.adopt(groups.shards.map(start));
  return { router, control, shards, placed, sampler };
}

interface Membered {
  readonly identity: NodeIdentity;
  readonly who: MemberIntroduction;
  readonly channel: PeerChannel;
}

/** The open contents of a folder. */
interface Held extends Membered {
  readonly file: IdentityFile;
  readonly stores: Stores;
  readonly groups: Groups;
  readonly logEnds: LogEnds;
  readonly time: ClusterTime;
  readonly offsets: OffsetRecorder;
  /** The damage that made this node a new member, if there was any. */
  readonly damage?: string;
}

/** Opens the folder. Puts damaged data aside if the cluster does not need it. */
async function openSound(given: NodeConfig, setting: Setting): Promise<Held> {
  const onFatal = (error: unknown) => {
    noteLostEntries(given, error);
    given.onFatal(error);
  };
  const config = { ...given, onFatal };
  const { cluster, clock, logger } = config;
  const channel = new PeerChannel({
    transport: cluster?.transport ?? noTransport,
    clock,
    random: config.random.fork("calls"),
    logger,
  });
  setting.opened.defer(() => channel.close());
  await channel.start();
  await checkRollingUpgrade({ ...config, channel, addresses: configuredAddresses(cluster) });
  await openFolderKeys(config);
  await finishSettingAside(config);
  try {
    return await openHeld(config, setting, channel);
  } catch (error) {
    if (!isDamage(error)) throw error;
    if (cluster === undefined) throw withAdvice(error);
    // The closed parts would otherwise speak for the new member, for example about the old log.
    channel.detach();
    const { closing } = cluster;
    const addresses = configuredAddresses(cluster);
    const { peerAddress, machine } = cluster.introduction();
    const node = { ...config, channel, addresses, peerAddress, machine, closing };
    const damage = await giveDataUp(node, error);
    return { ...await openHeld(config, setting, channel), damage };
  }
}

async function openHeld(
  config: NodeConfig,
  { options, opened }: Setting,
  channel: PeerChannel,
): Promise<Held> {
  // Closed again if something is damaged.
  await using held = new AsyncDisposableStack();
  const membered = await openMembership(config, channel);
  if (config.cluster !== undefined) checkNote(config, membered.identity.clusterId);
  const { identity, who: { peerAddress } } = membered;
  await makeFolders(config.disk, config.dataDirectory, dataGroupIds(identity));
  const file = new IdentityFile(config.disk, config.dataDirectory, identity);
  const { newestSegment } = file;
  const { nodeId, clusterId } = identity;
  const { clock } = config;
  const time = new ClusterTime({ nodeId, clock, channel, offsetMsMax: options.clockOffsetMsMax });
  held.defer(() => time.stop());
  const setting = { options, opened: held };
  const stores = await openStores(config, { ...setting, time, newestSegment, identity });
  // A node that has just come into its cluster has no past to be asked about.
  if (identity.lastSegment > 0) {
    const addresses = configuredAddresses(config.cluster);
    await checkReturn({ ...config, channel, peerAddress, addresses }, identity, stores.log.end);
  }
  const logEnds = new LogEnds({ ...config, channel, log: stores.log });
  const groups = await openGroups(config, { ...stores, ...membered, ...setting, time });
  const offsets = new OffsetRecorder({ ...config, time, clusterId });
  held.defer(() => offsets.stop());
  time.onLook(() => offsets.samples());
  // The log is applied now, and the last version known.
  time.start(() => groups.metaGroup.membership.voters);
  channel.identify({ nodeId, clusterId });
  opened.use(held.move());
  return { ...membered, file, stores, groups, logEnds, time, offsets };
}

async function openMembership(config: NodeConfig, channel: PeerChannel): Promise<Membered> {
  const { cluster, nodeName: name } = config;
  const said = cluster?.introduction() ??
    { role: "data" as const, zone: "", peerAddress: "", apiUrl: "" };
  const former = addressesToReturnTo(config);
  const identity = await foundOrJoin({
    ...config,
    directory: config.dataDirectory,
    channel,
    who: { ...said, name },
    founders: cluster?.founders,
    join: cluster?.join,
    returnTo: former && [...new Set([...former, ...configuredAddresses(cluster)])],
    closing: cluster?.closing,
    onWaiting: (why) => cluster?.onWaiting?.(why),
  });
  await checkSameCluster({ ...config, channel, addresses: configuredAddresses(cluster) }, identity);
  const found = layoutText(identity);
  const asked = layoutText(layoutFrom(config.layout, identity));
  if (asked !== found) config.logger.log("warn", "shards_kept", { found, asked });
  const who = { ...said, name, role: identity.role, nonce: identity.nonce };
  return { identity, who, channel };
}

/** Returns the peer addresses of other members from the configuration. */
function configuredAddresses(cluster: NodeClusterConfig | undefined): readonly string[] {
  if (cluster === undefined) return [];
  const own = cluster.introduction().peerAddress;
  const { founders = [], join } = cluster;
  return [...founders.map(({ address }) => address), ...join === undefined ? [] : [join]]
    .filter((address) => address !== own);
}

/** The transport of a lone node. */
const noTransport: Transport = {
  start: () => Promise.resolve(),
  identify: () => {},
  protocolOf: () => 1,
  setPeers: () => {},
  send: () => false,
  ask: () =>
    Promise.reject(
      new ConsensusError("unreachable", "Cannot contact peers: the node runs standalone"),
    ),
  close: () => Promise.resolve(),
};
