/**
 * Restores an archive into a new data directory, which then starts as a cluster of one node.
 *
 * | Step                                             | After a crash                                           |
 * | ------------------------------------------------ | ------------------------------------------------------- |
 * | 1. Write the marker file `RESTORE`               | No node opens the directory; a restore can start again  |
 * | 2. Build the trees, the meta state and the log   | The same, and completed downloads are reused            |
 * | 3. Write the identity `NODE`, remove the marker  | The directory is complete                               |
 *
 * The new cluster has a new ID. Its versions begin above all that the old cluster can have issued, and those between
 * the target and that point are _abandoned_: a client that presents one gets an error. Indexes are rebuilt. Members,
 * transaction locks and idempotency records are not restored.
 *
 * @module
 */
import { type LogRecord, NodeLog, protocolVersionMax } from "../../../consensus/mod.ts";
import type { Logger, Random } from "../../../storage/env/mod.ts";
import {
  type AppliedState,
  ArchiveError,
  type BuildOutcome,
  buildTrees,
  type Catalog,
  checkReached,
  type Horizons,
  ignoreArchiveError,
  indexedKeyOf,
  indexSpace,
  isDeclared,
  newestEndOf,
  type ObjectStore,
  openScratch,
  planRoute,
  putRestoreTrace,
  removeFolderSync,
  type RetentionRule,
  segmentsIn,
  StorageError,
  timelineOf,
  treeOptions,
  versionName,
} from "../../../storage/mod.ts";
import {
  type AbandonedSpan,
  carriedKeyOf,
  type Configuration,
  dataGroupIds,
  encodeMachineState,
  expiryFlag,
  expiryTreeKey,
  groupDirectory,
  indexWarnings,
  isRestoring,
  type Keeping,
  layoutFrom,
  leaseOf,
  lockDataFolder,
  logDirectory,
  loneIdentity,
  makeFolders,
  metaGroupId,
  MetaMachine,
  type PartitionKeyRule,
  removeUnfinished,
  RestoredCatalog,
  restoredMetaState,
  restoreMarkName,
  restoreScratchName,
  type ShardLayout,
  ShardMap,
  treeKeyOf,
  userKeyOf,
  withLaterExpiry,
  writeIdentity,
  writeText,
} from "../../../sharding/backup/mod.ts";
import { countRecords } from "./lineage_records.ts";
import type { ArchiveReadOptions, KeySelection } from "./archived_keys.ts";

/** A restore into a folder. With a prefix, keys that are attached to leases are left out. */
export interface RestoreRequest extends Omit<ArchiveReadOptions, "scratchDirectory">, KeySelection {
  /** Number of shards and partition rule; those of the archived cluster by default. */
  readonly layout?: Partial<ShardLayout>;
  /** Gives each key the time to live again that it had left at `to`. */
  readonly renewsTtl?: boolean;
  /** The settings, quotas and tokens of the new cluster; none by default. */
  readonly configuration?: Configuration;
  readonly random: Random;
  readonly logger: Logger;
  /** Any folder without a node's data (`restore_directory.ts`). */
  readonly dataDirectory: string;
  readonly nodeName: string;
  /** Demands twice the free space, so that a drill cannot fill the disk of its node. */
  readonly sharesDiskWithNode?: boolean;
  /** The fraction of the thread's time that the restore may use; all of it by default. */
  readonly threadShare?: number;
  /** Has the records of all takeovers so far, if `store` shows an earlier state of the archive. */
  readonly recordStore?: ObjectStore;
  /** After the download, receives the bytes merged into the new trees since the last call. */
  onMerged?(sizeBytes: number): void;
}

/** The result of a restore. */
export interface RestoreReport extends BuildOutcome {
  readonly clusterId: string;
  readonly layout: ShardLayout;
  /** Versions of the old cluster that are refused from now on. */
  readonly abandoned: AbandonedSpan;
  /** The partition rules whose `--keep` is suspended, because it would drop the restored partitions again. */
  readonly paused: readonly Keeping[];
  /** A warning for each unique index that is restored as failed. */
  readonly warnings: readonly string[];
  /** Keys of the prefix that were left out because they were attached to leases. */
  readonly leasedCount: number;
}

const clusterIdSizeBytes = 16;
/** The distance of the first new version from the local clock, which may be a little behind the old cluster's. */
const marginMicros = 1_000_000;
/** An archive may end this far ahead of a correct clock: a restored cluster starts ahead by its own margin. */
const leadMicrosMax = 2 * marginMicros;
/** The margin after the end of an archive that is further ahead. It covers later, unarchived writes. */
const marginAheadMicros = 60_000_000;
/** The first Raft log file holds only a few records. The node continues with files of its configured size. */
const segmentSizeBytesMin = 65_536;
/** An upper bound for the two records of a group. Those of all groups must fit into one file. */
const groupSizeBytesMax = 256;
const segmentCountMax = 16;

/**
 * Restores into a data directory.
 *
 * @throws {ArchiveError} `not_covered` if no route reaches `to`, `invalid_archive` if the directory has a node's data.
 * @throws {StorageError} `disk_full`, `io`, `sync_failed`.
 */
export async function restoreFolder(request: RestoreRequest): Promise<RestoreReport> {
  const { folder, to, disk, random, dataDirectory } = request;
  const isResumed = isRestoring(disk, dataDirectory);
  const prefix = request.prefix ? treeKeyOf(request.prefix) : undefined;
  const { cluster, totalBytes, ...route } = await planRoute({ ...request, prefix, from: 0 });
  checkReached(route, to);
  if (cluster === undefined) throw new ArchiveError("not_covered", `${folder} has no full backup`);
  const layout = layoutFrom(request.layout, {
    shardCount: cluster.shardCount,
    partition: cluster.partition as PartitionKeyRule,
  });
  // The downloads of an interrupted attempt already occupy part of the space.
  if (!isResumed) checkFreeSpace(request, request.sharesDiskWithNode ? 2 * totalBytes : totalBytes);
  await using opened = new AsyncDisposableStack();
  const lock = await lockDataFolder(request);
  opened.defer(() => lock.release());
  // This throws if another restore has completed here before the lock was taken.
  isRestoring(disk, dataDirectory);
  const text = `${versionName(to)} of ${folder}\n`;
  await writeText(disk, { directory: dataDirectory, name: restoreMarkName, text });
  // An earlier attempt may have had another target or layout, so only its downloads are reused.
  removeUnfinished(disk, dataDirectory);
  const clusterId = random.bytes(clusterIdSizeBytes).toHex();
  const report = await restoreShards({ ...request, prefix }, { clusterId, layout });
  await createCluster(request, report);
  disk.remove(`${dataDirectory}/${restoreMarkName}`);
  await disk.syncDirectory(dataDirectory);
  return report;
}

/** Makes a restored cluster known in its source archive, so that a takeover can name it. Returns false if that fails. */
export async function traceRestore(
  store: ObjectStore,
  folder: string,
  { clusterId, abandoned: { before } }: RestoreReport,
): Promise<boolean> {
  const trace = { timeline: timelineOf(folder), clusterId, at: before };
  return await putRestoreTrace(store, trace).then(() => true, ignoreArchiveError) ?? false;
}

/** Builds the tree of each shard. Here, `request.prefix` is a tree key. */
async function restoreShards(
  request: RestoreRequest,
  { clusterId, layout }: Pick<RestoreReport, "clusterId" | "layout">,
): Promise<RestoreReport> {
  const { store, to, prefix, disk, clock, dataDirectory, renewsTtl = false } = request;
  const groupIds = dataGroupIds({ role: "data", ...layout });
  await makeFolders(disk, dataDirectory, groupIds);
  const newest = await newestVersion(store);
  // Renewed TTLs count from the new cluster's first version, which may be ahead of the clock.
  const renewedAt = firstVersionAfter(newest, clock.wallMicros());
  // Computed on first use, after the long build, because the old cluster may still be issuing versions.
  let abandoned: AbandonedSpan | undefined;
  const abandonedSpan = () =>
    abandoned ??= { after: to, before: firstVersionAfter(newest, clock.wallMicros()) };
  const map = new ShardMap(layout.shardCount, layout.partition);
  const scratchDirectory = `${dataDirectory}/${restoreScratchName}`;
  const declared = new RestoredCatalog(to, renewsTtl ? renewedAt : to);
  const renewed = (envelope: Uint8Array, treeKey: string) =>
    declared.mayRenew(treeKey) ? withLaterExpiry(envelope, renewedAt - to) : envelope;
  let leasedCount = 0;
  // Leases are stored outside every prefix, and a key without its lease would never be deleted.
  const isLeased = (envelope: Uint8Array) => {
    if (leaseOf(envelope) === undefined) return false;
    leasedCount++;
    return true;
  };
  const built = await buildTrees({
    ...request,
    scratch: openScratch({ disk, directory: scratchDirectory, isResumable: true }),
    directories: groupIds.map((groupId) => groupDirectory(dataDirectory, groupId)),
    treeOf: (treeKey) =>
      map.shardOf((treeKey[0] === indexSpace ? indexedKeyOf : carriedKeyOf)(treeKey)),
    indexKeyOf: (due, treeKey) => expiryTreeKey(due, userKeyOf(treeKey)),
    isOmitted: prefix === undefined ? undefined : isLeased,
    envelopeOf: renewsTtl ? renewed : undefined,
    derive: (changes) => declared.begin(changes, { clusterId, isPartial: prefix !== undefined }),
    storedKeyOf: (sortKey) => declared.storedKeyOf(sortKey),
    appliedOf: ({ rules }) => appliedAt(abandonedSpan(), rules, declared.catalog),
    options: treeOptions({ table: { ...treeOptions().table, expiryFlag } }),
    cluster: layout,
  });
  removeFolderSync({ disk, directory: scratchDirectory });
  const { paused, catalog } = declared;
  const warnings = indexWarnings(catalog);
  return { clusterId, layout, abandoned: abandonedSpan(), paused, warnings, leasedCount, ...built };
}

/** Writes the meta state, the Raft log and the identity of a cluster whose only member is this node. */
async function createCluster(
  request: RestoreRequest,
  { clusterId, layout, abandoned }: RestoreReport,
): Promise<void> {
  const { folder, to, disk, clock, random, dataDirectory } = request;
  const groupIds = dataGroupIds({ role: "data", ...layout });
  // Members of release 0.6.0 find the timeline in this text.
  const reason = `from a restore to ${new Date(to / 1_000).toISOString()} of timeline ${folder}`;
  const decidedCounts = await earlierTakeovers(request);
  await MetaMachine.begin(
    { disk, directory: groupDirectory(dataDirectory, metaGroupId), clock },
    {
      ...restoredMetaState(
        reason,
        {
          windowEnd: abandoned.before,
          restoredTimeline: timelineOf(folder),
          atMicros: clock.wallMicros(),
        },
        request.configuration,
      ),
      ...Object.keys(decidedCounts).length > 0 && { fencing: { decidedCounts } },
    },
  );
  const nonce = random.bytes(clusterIdSizeBytes).toHex();
  const identity = loneIdentity(request.nodeName, {
    clusterId,
    nonce,
    layout,
    protocol: protocolVersionMax,
  });
  const lastSegment = await createRaftLog(request, [metaGroupId, ...groupIds], identity.nodeId);
  await disk.syncDirectory(dataDirectory);
  await writeIdentity(disk, dataDirectory, { ...identity, lastSegment });
}

/** Counts the promotion records that must not fence the new cluster. A restore does not depend on access to them. */
async function earlierTakeovers(
  { store, recordStore = store, folder }: RestoreRequest,
): Promise<Record<string, number>> {
  try {
    return await countRecords(recordStore, timelineOf(folder));
  } catch (error) {
    if (error instanceof ArchiveError) return {};
    throw error;
  }
}

/** @throws {StorageError} `disk_full` */
function checkFreeSpace({ disk, dataDirectory }: RestoreRequest, neededBytes: number): void {
  // The directory may not exist yet.
  let directory = dataDirectory;
  while (!disk.exists(directory) && directory.lastIndexOf("/") > 0) {
    directory = directory.slice(0, directory.lastIndexOf("/"));
  }
  const freeBytes = disk.freeSpaceBytes(directory) ?? Infinity;
  if (freeBytes >= neededBytes) return;
  const message =
    `Cannot restore into ${directory}: it needs ${neededBytes} bytes, and ${freeBytes} are free`;
  throw new StorageError("disk_full", message);
}

/** Returns the newest version in any timeline of an archive. @throws {ArchiveError} */
export async function newestVersion(store: ObjectStore): Promise<number> {
  const names = (await store.list("")).map(({ name }) => name);
  return newestEndOf(segmentsIn(names));
}

/** Returns a first version for a new cluster, above all that the archived cluster can have issued. */
export function firstVersionAfter(newest: number, nowMicros: number): number {
  if (isFarAhead(newest, nowMicros)) return newest + marginAheadMicros;
  return Math.max(newest, nowMicros) + marginMicros;
}

/** Returns true if only a wrong clock explains how far the newest version of an archive is ahead. */
export function isFarAhead(newest: number, nowMicros: number): boolean {
  return newest > nowMicros + leadMicrosMax;
}

/** Returns the applied state of a new tree: as if Raft entry 1 had written its data, with no history before the target. */
function appliedAt(
  abandoned: AbandonedSpan,
  rules: readonly RetentionRule[],
  catalog: Catalog | undefined,
): AppliedState {
  const { after: version, before: firstVersion } = abandoned;
  const horizons: Horizons = {
    userVersion: version,
    expiryVersion: version,
    changeVersion: version,
    requestVersion: version,
    ...catalog && { catalog },
    // A retired or derived rule only remembers its horizon, and now all keys have the same one.
    rules: rules.filter(isDeclared)
      .map((rule) => ({
        ...rule,
        version,
        countedFrom: rule.versionCount > 0 ? version : undefined,
      })),
  };
  return {
    index: 1,
    term: 1,
    // Every member thus treats the abandoned versions as closed, even before it has heard from a leader.
    lastVersion: firstVersion,
    horizons,
    machine: encodeMachineState({ windowEnd: firstVersion, abandoned }),
  };
}

/**
 * Creates a Raft log in which each group is already compacted through entry 1. A member that joins later is therefore
 * sent a snapshot, which is the only way for it to get the restored data. Returns the number of the last log file.
 */
async function createRaftLog(
  { disk, clock, logger, dataDirectory }: RestoreRequest,
  groupIds: readonly number[],
  nodeId: number,
): Promise<number> {
  let lastSegment = 0;
  const keep = (number: number) => {
    lastSegment = number;
    return Promise.resolve();
  };
  const segmentSizeBytes = segmentSizeBytesMin *
    Math.ceil(groupIds.length * groupSizeBytesMax / segmentSizeBytesMin);
  const log = await NodeLog.open({
    disk,
    clock,
    logger,
    directory: logDirectory(dataDirectory),
    options: { segmentSizeBytes, logSizeBytesMax: segmentCountMax * segmentSizeBytes },
    newest: { number: 0, keep },
    // The append rejects with the same error.
    onFatal: () => {},
  });
  const membership = { voters: [nodeId], votersOutgoing: [], learners: [], witnesses: [] };
  const records = groupIds.flatMap((groupId): LogRecord[] => [
    { kind: "base", groupId, index: 1, term: 1, membership },
    { kind: "hardState", groupId, hardState: { term: 1, vote: nodeId, commit: 1 } },
  ]);
  try {
    await log.append(records);
  } finally {
    await log.close();
  }
  return lastSegment;
}
