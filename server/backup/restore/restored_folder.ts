/**
 * A new data folder out of an archive: the state at one moment, as a cluster of one node.
 *
 * | step                                              | what a crash after it leaves                             |
 * | ------------------------------------------------- | -------------------------------------------------------- |
 * | 1. write `RESTORE`                                | a folder that no node opens; any restore may begin anew  |
 * | 2. build the trees, then the log and the members  | the same                                                 |
 * | 3. write `NODE`                                   | a whole folder                                           |
 *
 * The data of each group begins at entry 1, and its log behind it. So members that join later need a raft
 * snapshot: the only way to data that no log entry has written.
 *
 * The new cluster has an identity of its own. Its versions begin above all that the old one can have given; what
 * lies between is abandoned (`abandoned_span.ts`). Remembered requests, locks and members are not restored. Indexes
 * are whole (`restored_catalog.ts`).
 *
 * @module
 */
import { type LogRecord, NodeLog } from "../../../consensus/mod.ts";
import type { Disk, Logger, Random } from "../../../storage/env/mod.ts";
import {
  type AppliedState,
  ArchiveError,
  type BuildOutcome,
  buildTrees,
  type Catalog,
  type Horizons,
  indexedKeyOf,
  indexSpace,
  type ObjectStore,
  openScratch,
  planRoute,
  removeFolderSync,
  type RetentionRule,
  segmentsIn,
  StorageError,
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
import type { ArchiveReadOptions } from "./archived_keys.ts";

/** A restore into a folder. */
export interface RestoreRequest extends Omit<ArchiveReadOptions, "scratchDirectory"> {
  /** The version that comes back, itself included. */
  readonly to: number;
  /** Restores only keys that begin so, one character a byte. Those attached to leases are left out. */
  readonly prefix?: string;
  /** Restores only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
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
  /** A node has its data on the same disk: so there must be room for twice as much. */
  readonly sharesDiskWithNode?: boolean;
  /** Part of the thread's time that it takes; all by default. */
  readonly threadShare?: number;
}

/** The new folder. */
export interface RestoreReport extends Omit<BuildOutcome, "readBytes"> {
  readonly clusterId: string;
  readonly layout: ShardLayout;
  /** Versions of the old cluster that are refused from now on. */
  readonly abandoned: AbandonedSpan;
  /** The rules that dropped old partitions then. They drop nothing until they are set again. */
  readonly paused: readonly Keeping[];
  /** Derived state that does not fit the restored keys. */
  readonly warnings: readonly string[];
  /** Keys of the prefix that were left out because they were attached to leases. */
  readonly leasedCount: number;
}

const clusterIdSizeBytes = 16;
/** A clock that is a little behind the old leader's must not matter. */
const marginMicros = 1_000_000;
/** Versions that run ahead of the clock go on doing so: the log that was not shipped any more has later ones. */
const marginAheadMicros = 60_000_000;
/** The folder's first log holds a few records; the node goes on with segments of its own size. */
const segmentSizeBytesMin = 65_536;
/** Room for the two records of a group. Those of all groups are one append, which must fit a segment. */
const groupSizeBytesMax = 256;
const segmentCountMax = 16;

/**
 * Fills a new data folder.
 *
 * @throws {ArchiveError} `not_covered` if the archive does not reach `to`; `invalid_archive` for a folder that
 * holds a node's data; what the store throws. @throws {StorageError} `disk_full`, `io`, `sync_failed`.
 */
export async function restoreFolder(request: RestoreRequest): Promise<RestoreReport> {
  const { store, folder, to, disk, clock, random, dataDirectory, renewsTtl = false } = request;
  const isBegun = isRestoring(disk, dataDirectory);
  const prefix = request.prefix ? treeKeyOf(request.prefix) : undefined;
  const { cluster, reached, totalBytes } = await planRoute({ ...request, prefix, from: 0 });
  if (reached < to || cluster === undefined) {
    const message = `Cannot restore ${versionName(to)}: the archive ends at ${
      versionName(reached)
    }`;
    throw new ArchiveError("not_covered", message);
  }
  const layout = layoutFrom(request.layout, {
    shardCount: cluster.shardCount,
    partition: cluster.partition as PartitionKeyRule,
  });
  // A run that was broken off has taken its room already.
  if (!isBegun) {
    checkRoom(disk, dataDirectory, request.sharesDiskWithNode ? 2 * totalBytes : totalBytes);
  }
  await using opened = new AsyncDisposableStack();
  const lock = await lockDataFolder(request);
  opened.defer(() => lock.release());
  // Another restore may have ended here meanwhile.
  isRestoring(disk, dataDirectory);
  const text = `${versionName(to)} of ${folder}\n`;
  await writeText(disk, { directory: dataDirectory, name: restoreMarkName, text });
  const groupIds = dataGroupIds({ role: "data", ...layout });
  // All is made anew, perhaps with fewer shards. Only fetched tables stay, in the scratch folder.
  removeUnfinished(disk, dataDirectory);
  await makeFolders(disk, dataDirectory, groupIds);
  const newest = await newestVersion(store);
  // The versions of the new cluster may be ahead of the clock.
  const renewedAt = firstVersionAfter(newest, clock.wallMicros());
  // Drawn at the end: until then the old cluster may have gone on.
  let abandoned: AbandonedSpan | undefined;
  const drawn = () =>
    abandoned ??= { after: to, before: firstVersionAfter(newest, clock.wallMicros()) };
  const map = new ShardMap(layout.shardCount, layout.partition);
  const scratchDirectory = `${dataDirectory}/${restoreScratchName}`;
  const declared = new RestoredCatalog(to, renewsTtl ? renewedAt : to);
  const clusterId = random.bytes(clusterIdSizeBytes).toHex();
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
    prefix,
    scratch: openScratch({ disk, directory: scratchDirectory, isResumable: true }),
    directories: groupIds.map((groupId) => groupDirectory(dataDirectory, groupId)),
    treeOf: (treeKey) =>
      map.shardOf((treeKey[0] === indexSpace ? indexedKeyOf : carriedKeyOf)(treeKey)),
    indexKeyOf: (due, treeKey) => expiryTreeKey(due, userKeyOf(treeKey)),
    isOmitted: prefix === undefined ? undefined : isLeased,
    envelopeOf: renewsTtl ? renewed : undefined,
    derive: (changes) => declared.begin(changes, { clusterId, isPartial: prefix !== undefined }),
    storedKeyOf: (sortKey) => declared.storedKeyOf(sortKey),
    appliedOf: ({ rules }) => appliedAt(drawn(), rules, declared.catalog),
    options: treeOptions({ table: { ...treeOptions().table, expiryFlag } }),
    cluster: layout,
  });
  removeFolderSync({ disk, directory: scratchDirectory });
  const reason = `from a restore to ${new Date(to / 1_000).toISOString()} of timeline ${folder}`;
  await MetaMachine.begin(
    { disk, directory: groupDirectory(dataDirectory, metaGroupId), clock },
    restoredMetaState(
      reason,
      { windowEnd: drawn().before, atMicros: clock.wallMicros() },
      request.configuration,
    ),
  );
  const nonce = random.bytes(clusterIdSizeBytes).toHex();
  const identity = loneIdentity(request.nodeName, { clusterId, nonce, layout });
  const lastSegment = await beginLog(request, [metaGroupId, ...groupIds], identity.nodeId);
  await disk.syncDirectory(dataDirectory);
  await writeIdentity(disk, dataDirectory, { ...identity, lastSegment });
  disk.remove(`${dataDirectory}/${restoreMarkName}`);
  await disk.syncDirectory(dataDirectory);
  const { entryCount, sizeBytes, leftOut } = built;
  const { paused } = declared;
  const warnings = indexWarnings(declared.catalog);
  return {
    clusterId,
    layout,
    abandoned: drawn(),
    paused,
    warnings,
    leasedCount,
    entryCount,
    sizeBytes,
    leftOut,
  };
}

/** Checks that there is room for what will be read at least. @throws {StorageError} `disk_full` */
function checkRoom(disk: Disk, dataDirectory: string, neededBytes: number): void {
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

/** Returns the newest version in the store. The cluster may have later pasts than the one that comes back. */
export async function newestVersion(store: ObjectStore): Promise<number> {
  const names = (await store.list("")).map(({ name }) => name);
  return segmentsIn(names).reduce((newest, { to }) => Math.max(newest, to), 0);
}

/** Returns the first version of the new cluster: the old one has given none at or above it. */
export function firstVersionAfter(newest: number, nowMicros: number): number {
  return newest > nowMicros ? newest + marginAheadMicros : nowMicros + marginMicros;
}

/** Returns the state of each new tree, as of its first entry. */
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
    // One that was removed only kept its horizon, which all have now.
    rules: rules.filter(({ isRetired }) => !isRetired)
      .map((rule) => ({
        ...rule,
        version,
        countedFrom: rule.versionCount > 0 ? version : undefined,
      })),
  };
  return {
    index: 1,
    term: 1,
    // So every member counts all below as closed, also before it has heard a leader.
    lastVersion: firstVersion,
    horizons,
    machine: encodeMachineState({ windowEnd: firstVersion, abandoned }),
  };
}

/** Begins the log of each group behind entry 1. Returns the number of the newest segment. */
async function beginLog(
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
