/**
 * Opens the node log, the trees of the shards, and the groups over both.
 *
 * @module
 */
import type { KeptHistory } from "../../sharding/shard/replica/horizon_drawing.ts";
import {
  type ClusterTime,
  EntryCacheBudget,
  GroupHost,
  type Membership,
  type NewestSegment,
  type NodeId,
  NodeLog,
  type PeerChannel,
  type RaftGroup,
  WitnessMachine,
} from "../../consensus/mod.ts";
import { type Random, Semaphore } from "../../storage/env/mod.ts";
import {
  BlockCache,
  type CompactionExecutor,
  DiskHeadroom,
  Engine,
  folderLayouts,
  MemoryBudget,
  ReadPolicy,
  removeFolder,
  type Trash,
  treeOptions,
  VersionClock,
} from "../../storage/mod.ts";
import { ArchivePositions } from "../../sharding/cluster/archive_positions.ts";
import type { AdminOutcome } from "../../sharding/cluster/state/member.ts";
import { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import { Oracle } from "../../sharding/cluster/oracle.ts";
import { floorOf } from "../../sharding/cluster/state/placement_state.ts";
import { GivenVersions } from "../../sharding/shard/replica/given_versions.ts";
import type { AppliedResult } from "../../sharding/shard/model/command_result.ts";
import {
  groupDirectory,
  groupIdsIn,
  type HostedFolder,
  logDirectory,
  metaGroupId,
} from "../../sharding/cluster/directory/data_folder.ts";
import { heldShards, type NodeIdentity } from "../../sharding/cluster/directory/identity.ts";
import { dataGroupId, idsOf, type ShardRecord } from "../../sharding/cluster/state/shards_state.ts";
import { hashCount } from "../../sharding/shard/model/shard_map.ts";
import type { FileGuard } from "./files/file_guard.ts";
import type { EffectiveSettings } from "./effective_settings.ts";
import { keptHistory } from "./kept_history.ts";
import type { NodeOptions } from "./options.ts";
import type { ShardGroup, ShardTree } from "./shard.ts";
import { Replica } from "../../sharding/shard/replica/replica.ts";
import { expiryFlag } from "../../sharding/shard/model/value.ts";

/** Dependencies of a node's data. */
export interface StoresConfig extends HostedFolder {
  readonly random: Random;
  /** Watches the files on `disk`. Set by `startNode`. */
  readonly guard?: FileGuard;
  /** Takes the large files that a crash has left. Set by `startNode`. */
  readonly trash?: Trash;
  /** The data folder. Created if it is missing. */
  readonly dataDirectory: string;
  /** Merges sstables. Not closed by the node. */
  readonly executor: CompactionExecutor;
  /** Called with errors after which the process must end. May be called more than once. */
  onFatal(error: unknown): void;
}

/** The node log and the trees of the shards. */
export interface Stores {
  readonly log: NodeLog;
  readonly memory: MemoryBudget;
  readonly headroom: DiskHeadroom;
  readonly blockCache: BlockCache;
  readonly raftCache: EntryCacheBudget;
  /** Those that the folder has at the start: the serving ones in order, then the coming ones. */
  readonly trees: readonly ShardTree[];
  /** The source of versions, unless the cluster has had one shard from the start. */
  readonly oracle: Oracle;
  /** Opens the tree of a shard that does not serve yet. @throws {StorageError} */
  openTree(record: ShardRecord): Promise<ShardTree>;
  closeTree(tree: ShardTree): Promise<void>;
  /** Closes a tree, and removes it from the log and the disk. @throws {ConsensusError} @throws {DiskError} */
  removeTree(tree: ShardTree): Promise<void>;
  /** The log as far as it is archived. Nothing is vacuumed before it is started. */
  readonly archived: ArchivePositions;
  /** `history_keeper.ts` advances it. */
  readonly history: KeptHistory;
  /** Lets VACUUM consider the shards on other nodes. Until then, a node with placed shards discards nothing. */
  useRemoteShards(view: Elsewhere): void;
}

/** Facts about placed shards, and about the nodes that read them. */
export interface Elsewhere {
  /** The oldest version that any node holds; `Infinity` if none does. */
  readonly heldVersion: number;
  /** Nothing changes at or below it in any shard; undefined if all shards are on this node. */
  readonly closedVersion: number | undefined;
}

/** Options, and the stack that closes everything. */
export interface Setting {
  readonly options: NodeOptions;
  readonly opened: AsyncDisposableStack;
}

/** Finding the settled version visits every shard. Entries need only a lower bound, so they share one for this long. */
const settledAgeMsMax = 50;
/** Trees that open at once. Each takes file descriptors meanwhile. */
const openingCountMax = 32;

/** Opens log and trees. @throws {ConsensusError} `corruption`. @throws {StorageError} */
export async function openStores(
  config: StoresConfig,
  { options, opened, time, newestSegment: newest, identity, settings }: Setting & {
    readonly settings: EffectiveSettings;
    readonly time: ClusterTime;
    readonly newestSegment: NewestSegment;
    readonly identity: NodeIdentity;
  },
): Promise<Stores> {
  const { disk, clock, logger, dataDirectory, executor, trash, onFatal } = config;
  const log = await NodeLog.open({
    disk,
    clock,
    logger,
    directory: logDirectory(dataDirectory),
    options: options.log,
    newest,
    guard: config.guard,
    onFatal,
  });
  opened.defer(() => log.close());
  const memory = new MemoryBudget(options.memoryBudgetBytes);
  const readPolicy = new ReadPolicy(clock, { prefetchBytesMax: options.memoryBudgetBytes });
  const blockCache = new BlockCache(options.blockCacheBytes, options.metadataCacheBytes);
  const tree = treeOptions(options.tree);
  const open = new Set<ShardTree>();
  opened.defer(async () => {
    // A tree that fails to close must not keep the others open.
    await using closing = new AsyncDisposableStack();
    for (const { engine } of [...open].reverse()) closing.defer(() => engine.close());
  });
  const headroom = new DiskHeadroom({
    disk,
    clock,
    directory: dataDirectory,
    memory,
    tableSizeBytes: () => open.values().reduce((sum, { engine }) => sum + engine.tableSizeBytes, 0),
    memtableSizeBytesMax: tree.memtableSizeBytesMax,
    segmentSizeBytes: log.payloadSizeBytesMax,
    threadCount: options.dataThreadCount,
    log,
  });
  let newestVersion = 0;
  const onVersion = (version: number): void => {
    if (version > newestVersion) newestVersion = version;
  };
  const { serving, coming, placed } = heldShards(identity);
  let elsewhere: Elsewhere = placed === undefined
    ? { heldVersion: Infinity, closedVersion: undefined }
    : { heldVersion: 0, closedVersion: 0 };
  const closedEverywhere = (): number => {
    const { closedVersion } = elsewhere;
    if (closedVersion !== undefined) return closedVersion;
    let least = Infinity;
    for (const { replica } of open) {
      if (replica.isServing) least = Math.min(least, replica.closedVersion);
    }
    return least;
  };
  let lastSettled = { version: 0, atMs: -Infinity };
  const settled = (): number => {
    const atMs = clock.monotonicMs();
    if (atMs - lastSettled.atMs >= settledAgeMsMax) {
      lastSettled = { version: closedEverywhere(), atMs };
    }
    return lastSettled.version;
  };
  const heldInServing = () => {
    const held = [...open].flatMap(({ replica }) =>
      replica.isServing ? replica.holders.slice(0, 1) : []
    );
    return held.length === 0 ? undefined : Math.min(...held.map(({ version }) => version));
  };
  const oracle = new Oracle({ clock, time, newestVersion: () => newestVersion });
  opened.defer(() => oracle.stop());
  const archived = new ArchivePositions();
  const history = keptHistory(settings);
  const followVacuumOptions = (engine: Engine): void => {
    const { isAutovacuumOn, autovacuumDeadRatio, vacuumIoBytesPerSecond } = settings.options;
    engine.setVacuumOptions({ isAutovacuumOn, autovacuumDeadRatio, vacuumIoBytesPerSecond });
  };
  opened.defer(settings.observe(() => open.forEach(({ engine }) => followVacuumOptions(engine))));
  const openTree = async (record: ShardRecord, isServing = false): Promise<ShardTree> => {
    const { groupId } = record;
    const engine = await Engine.open({
      disk,
      clock,
      logger,
      directory: groupDirectory(dataDirectory, groupId),
      options: { ...tree, table: { ...tree.table, expiryFlag } },
      memory,
      headroom,
      blockCache,
      readPolicy,
      executor,
      trash,
      onFatal,
    });
    await using failed = new AsyncDisposableStack();
    failed.defer(() => engine.close());
    const isTarget = record.founders !== undefined;
    const versions = isTarget || (identity.shardCount > 1 && identity.role !== "router")
      ? new GivenVersions(oracle, time, settled)
      : new VersionClock(time);
    followVacuumOptions(engine);
    const replica = new Replica({
      engine,
      versions,
      get retentionMs() {
        return settings.options.retentionMs;
      },
      unconfirmedMs: () => settings.unconfirmedMs(),
      archived,
      history,
      isTarget,
      heldInServing,
      onVersion,
      heldInCluster: () => elsewhere.heldVersion,
    });
    onVersion(replica.lastVersion);
    replica.isServing = isServing;
    failed.move();
    const made = { groupId, record, engine, replica };
    open.add(made);
    return made;
  };
  const remove = async (groupId: number, { hasReaders = false } = {}) => {
    // The folder goes last: by it the next start finds what is left.
    await log.removeGroup(groupId);
    const directory = groupDirectory(dataDirectory, groupId);
    const folder = { disk, clock, directory, layout: folderLayouts.group };
    // The trash and a gradual removal truncate files, which a remaining reader must not see.
    if (!hasReaders) trash?.takeFrom(folder);
    await removeFolder(folder, { isGradual: !hasReaders });
    // The shard may return to this node. A crash must not then bring back its old tables, perhaps truncated.
    const parent = directory.slice(0, directory.lastIndexOf("/"));
    if (disk.exists(parent)) await disk.syncDirectory(parent);
  };
  const closeTree = ({ engine }: ShardTree) => {
    for (const one of open) if (one.engine === engine) open.delete(one);
    return engine.close();
  };
  const removeTree = async (gone: ShardTree) => {
    await closeTree(gone);
    await remove(gone.groupId, { hasReaders: gone.engine.hasOpenTables });
  };
  const records = identity.role === "router"
    ? [{ groupId: dataGroupId, start: 0, end: hashCount }]
    : [...serving, ...coming];
  for (const groupId of identity.shards === undefined ? [] : groupIdsIn(disk, dataDirectory)) {
    if (!idsOf(records).includes(groupId)) await remove(groupId);
  }
  const slots = new Semaphore(openingCountMax);
  const trees = await openAll(
    records,
    (record) => slots.run(() => openTree(record, !coming.includes(record))),
  );
  return {
    log,
    memory,
    headroom,
    blockCache,
    raftCache: new EntryCacheBudget(options.raftCacheBytes),
    trees,
    oracle,
    archived,
    history,
    useRemoteShards(view: Elsewhere): void {
      elsewhere = view;
    },
    openTree,
    closeTree,
    removeTree,
  };
}

/** The groups that a node takes part in. */
export interface Groups {
  readonly host: GroupHost;
  readonly machine: MetaMachine;
  readonly metaGroup: RaftGroup<AdminOutcome>;
  /** The trees of the start over their groups. A router has one, without data, over the meta group. */
  readonly shards: readonly ShardGroup[];
  /** Opens the group of a new tree. @throws {ConsensusError} */
  openGroup(tree: ShardTree): Promise<ShardGroup>;
}

/** Opens the groups from the log. @throws {ConsensusError} `corruption`. */
export async function openGroups(
  config: StoresConfig,
  given: Setting & {
    readonly stores: Stores;
    readonly identity: NodeIdentity;
    readonly channel: PeerChannel;
    readonly time: ClusterTime;
  },
): Promise<Groups> {
  const { disk, clock, random, logger, dataDirectory, onFatal } = config;
  const { identity, channel, time, options, opened } = given;
  const { log, trees, raftCache, headroom } = given.stores;
  const host = new GroupHost({
    nodeId: identity.nodeId,
    log,
    clock,
    random: random.fork("groups"),
    logger,
    options: options.raft,
    cacheBudget: raftCache,
    snapshotOptions: options.snapshots,
    isReluctant: () => time.isOff,
    onFatal,
  }, channel);
  opened.defer(() => host.close({ handOverMs: options.handOverMs }));
  const directory = groupDirectory(dataDirectory, metaGroupId);
  const machine = await MetaMachine.open({ disk, directory, clock: time });
  const metaGroup = await host.openGroup<AdminOutcome>({
    groupId: metaGroupId,
    machine,
    initialMembership: foundersOf(identity, { isMeta: true }),
  });
  const openGroup = async (tree: ShardTree): Promise<ShardGroup> => {
    const { groupId, engine, replica, record } = tree;
    // The list of another cluster is that of before `recover-quorum`.
    const { shards, clusterId } = machine.state;
    const known = clusterId === identity.clusterId ? shards?.current : undefined;
    const group = await host.openGroup<AppliedResult>({
      groupId,
      machine: identity.role === "witness" ? new WitnessMachine<AppliedResult>() : replica,
      initialMembership: firstMembersOf(record, identity),
      floor: floorOf({
        floor: identity.role === "witness" ? undefined : record.placement?.floor,
        recovery: known?.find((other) => other.groupId === groupId)?.placement?.recovery,
      }),
    });
    log.watchHeadroom(groupId, headroom);
    // The copy for a split or merge is no backlog of an archive or a link.
    log.markCopies(groupId, () => !replica.isServing);
    const setFlushes = (membership: Membership) => {
      engine.memtableFullFraction = memtableFullFraction(membership, identity.nodeId);
    };
    setFlushes(group.membership);
    group.observe({ membershipChanged: ({ membership }) => setFlushes(membership) });
    return { ...tree, group };
  };
  const shards = identity.role === "router"
    ? [{ ...trees[0], group: metaGroup as unknown as RaftGroup<AppliedResult> }]
    : await openAll(trees, openGroup);
  return { host, machine, metaGroup, shards, openGroup };
}

/** Returns the first membership of a shard's group, if this node is in it. Others learn theirs from the log. */
function firstMembersOf(
  { founders, placement }: ShardRecord,
  identity: NodeIdentity,
): Membership | undefined {
  // It has moved since, and this node may have had it before.
  if (placement?.floor !== undefined && identity.role !== "witness") return undefined;
  if (founders === undefined) return foundersOf(identity, { isMeta: false });
  return [...founders.voters, ...founders.learners].includes(identity.nodeId)
    ? founders
    : undefined;
}

/**
 * Opens all shards at once, because they share the syncs of log and disk. If one fails, the others are open when
 * this rejects, so that they can be closed.
 */
async function openAll<Item, Opened>(
  items: readonly Item[],
  open: (item: Item) => Promise<Opened>,
): Promise<Opened[]> {
  const opening = items.map(open);
  await Promise.allSettled(opening);
  return await Promise.all(opening);
}

/**
 * Returns the part of its limit at which a member's memtable is full, by its place among those with data. All
 * get the same writes: so three neighbours do not flush, and later merge, in the same moment.
 */
export function memtableFullFraction(
  { voters, learners, witnesses }: Membership,
  nodeId: NodeId,
): number {
  const holders = [...voters, ...learners].filter((id) => !witnesses.includes(id));
  const place = holders.filter((id) => id < nodeId).length;
  return [1, 0.85, 0.7][place % 3];
}

/** Returns the first membership of a group, the same on every founder. */
export function foundersOf(
  { founders, isFounder }: NodeIdentity,
  { isMeta }: { readonly isMeta: boolean },
): Membership | undefined {
  if (!isFounder) return undefined;
  const idsOf = (...roles: string[]) =>
    founders.filter(({ role }) => roles.includes(role)).map(({ nodeId }) => nodeId);
  return {
    voters: idsOf("data", "witness"),
    votersOutgoing: [],
    learners: isMeta ? idsOf("learner", "router") : idsOf("learner"),
    // The meta group is small, so a witness holds all of it.
    witnesses: isMeta ? [] : idsOf("witness"),
  };
}
