/**
 * A full backup of the running cluster, at one version over all shards:
 *
 * 1. It takes a version of now that all shards have closed here, and holds it.
 * 2. It flushes the trees and takes a snapshot of each. These have all at or below the version, and VACUUM has not
 *    passed it. Then the hold ends: from here on only files are kept (`storage/archive/pinned_tables.ts`).
 * 3. It puts the tables, byte by byte. They have more than counts: newer entries, locks, change records, dropped
 *    values, entries of indexes. A restore passes these over.
 * 4. It waits until the log has passed the version: nothing in an archive is newer than its log.
 * 5. It writes the manifest.
 *
 * If the store is away, it waits. If the disk needs the room of the tables that it keeps, it ends, and the next one
 * begins anew. The tables of placed shards are kept by their holders (`placed_data.ts`).
 *
 * @module
 */
import {
  type ArchivedCluster,
  type ArchivedTable,
  ArchiveError,
  CopyPacer,
  findRoute,
  type PinDirectory,
  PinnedTables,
  segmentName,
  segmentsIn,
  StorageError,
  type TableContent,
} from "../../../storage/mod.ts";
import {
  changesOfTrees,
  dataGroupId,
  idsOf,
  type LeasedTables,
  pause,
  pinForBackup,
  ShardError,
  takeSnapshots,
} from "../../../sharding/backup/mod.ts";
import type { JobProgress } from "./archive_admin.ts";
import type { ArchiveContext } from "./archive_context.ts";

/** A backup that was made. */
export interface BackupOutcome {
  readonly kind: "full" | "incremental" | "differential";
  readonly from: number;
  readonly to: number;
  readonly sizeBytes: number;
  readonly tookMs: number;
}

/** Options of a full backup. */
export interface BaseBackupOptions {
  /** Bytes that are read a second at most; 0 for no limit. */
  readonly bytesPerSecond: number;
  onProgress(progress: JobProgress): void;
}

/** The tables of a backup: on this disk, or with the holders of placed shards. */
type Tables = PinnedTables | LeasedTables;

/** Versions that are tried before VACUUM has not passed one. */
const versionCountMax = 5;
/** Looks for the log behind a version. */
const lookCountMax = 8;
const lookMs = 10_000;
const pauseMsMin = 1_000;
const pauseMsMax = 60_000;
/** So small that hardly a damaged block hides behind another. */
const metSizeBytes = 4_096;
/** A check of the disk space visits every tree, so with many shards it cannot precede every upload. */
const roomCheckMsPerShard = 0.5;
const nextRoomChecksMs = new WeakMap<Tables, number>();

/**
 * Makes a full backup, or goes on with the one that a restart has broken off.
 *
 * @throws {StorageError} `disk_full`, `io`, `corruption`. @throws {ArchiveError} @throws {ShardError}
 */
export async function takeBaseBackup(
  work: ArchiveContext,
  { bytesPerSecond, onProgress }: BaseBackupOptions,
): Promise<BackupOutcome> {
  const place = pinDirectoryOf(work);
  let kept: Tables | undefined = await PinnedTables.find(place);
  try {
    if (kept === undefined || !await leadsToNow(work, kept)) {
      if (work.placed?.isPlaced === true) await kept?.remove();
      kept = await pinTables(work, place);
    }
    await putTables(work, kept, { pacer: new CopyPacer(work.clock, bytesPerSecond), onProgress });
    await work.archived(kept.segment.to + 1);
    if (!await leadsToNow(work, kept)) {
      const reason =
        `Cannot finish the full backup as of ${kept.segment.to}: the archived log has a gap past that point`;
      throw new ArchiveError("not_covered", reason);
    }
    const name = `${segmentName(kept.segment)}manifest.json`;
    const manifest = await kept.manifest(work.clock.wallMicros() / 1_000);
    await patiently(work, kept, () => work.store.put(name, manifest));
    const { from, to, tookMs } = kept.backup;
    return { kind: "full", from, to, sizeBytes: kept.sizeBytes, tookMs };
  } finally {
    // A node that stops goes on with it after its next start.
    if (work.signal.aborted) kept?.close();
    else await kept?.remove();
  }
}

/** Returns the place of the tables that a full backup keeps. */
export function pinDirectoryOf({ scratch, clock, directory }: ArchiveContext): PinDirectory {
  return { disk: scratch.disk, clock, directory: `${directory}/backup` };
}

/** Keeps the tables of all trees, with all that a read at one version needs. */
async function pinTables(work: ArchiveContext, place: PinDirectory): Promise<Tables> {
  const { clock, folder, random, replica } = work;
  const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
  for (let count = 1; count <= versionCountMax; count++) {
    const to = await work.currentVersion();
    const factsOf = (groupIds: readonly number[]) => {
      const isFirst = groupIds.every((groupId, place) => groupId === dataGroupId + place);
      const cluster: ArchivedCluster = {
        ...work.cluster,
        shardCount: groupIds.length,
        ...!isFirst && { isResharded: true },
      };
      const job = random.below(2 ** 32).toString(16).padStart(8, "0");
      const segment = { folder, from: 0, to, job };
      const { rules } = replica.horizons;
      return {
        segment,
        kind: "full",
        from: 0,
        to,
        cluster,
        rules,
        startedAtMs,
        tookMs: 0,
      } as const;
    };
    if (work.placed?.isPlaced === true) {
      const hold = pinForBackup(replica, to);
      const leased = hold && await work.placed.pinTables(to, factsOf).finally(hold.release);
      if (leased !== undefined) return leased;
      continue;
    }
    const shards = work.shards();
    const snapshots = await takeSnapshots({ replica, shards }, to);
    if (snapshots === undefined) continue;
    const facts = { ...factsOf(idsOf(shards)), changes: changesOfTrees(snapshots, to) };
    const kept = await PinnedTables.keep(place, facts, snapshots);
    await syncFolders(work);
    return kept;
  }
  const message =
    `Cannot back up: VACUUM removed the backup's snapshot ${versionCountMax} times in a row`;
  throw new ShardError("version_vacuumed", message);
}

/** Makes the names of the folders above the kept tables durable: its own, that of all archives, the data folder. */
async function syncFolders({ scratch: { disk }, directory }: ArchiveContext): Promise<void> {
  for (let count = 0, folder = directory; count < 3; count++) {
    await disk.syncDirectory(folder);
    folder = folder.slice(0, folder.lastIndexOf("/"));
  }
}

/**
 * Tells whether the log leads from the version of a backup to now, or has not passed it yet. A gap may lie between.
 * An old listing may lack pieces, and show them a minute later.
 */
async function leadsToNow(work: ArchiveContext, kept: Tables): Promise<boolean> {
  const { folder, store, clock, signal } = work;
  const { to } = kept.segment;
  if (kept.segment.folder !== folder) return false;
  for (let count = 0; count < lookCountMax; count++) {
    const { position } = work.state();
    if (position <= to) return true;
    const log = await patiently(work, kept, () => store.list(`${folder}log/`));
    const segments = segmentsIn(log.map(({ name }) => name));
    if (findRoute(segments, { from: to, to: position }).reached === position) return true;
    await pause(lookMs, { clock, signal });
  }
  return false;
}

/** Puts the tables that the store lacks. While one is on its way, the next one is read. */
async function putTables(
  work: ArchiveContext,
  kept: Tables,
  { pacer, onProgress }: Pick<BaseBackupOptions, "onProgress"> & { readonly pacer: CopyPacer },
): Promise<void> {
  const totalBytes = kept.sizeBytes;
  let doneBytes = totalBytes - kept.left.reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
  onProgress({ doneBytes, totalBytes });
  const put = async (table: ArchivedTable, { bytes, crc32 }: TableContent) => {
    const name = segmentName(kept.segment) + table.name;
    await patiently(work, kept, () => work.store.put(name, bytes));
    await kept.stored(table, crc32);
    doneBytes += bytes.length;
    onProgress({ doneBytes, totalBytes });
  };
  let putting = Promise.resolve();
  try {
    for (const table of kept.left) {
      work.signal.throwIfAborted();
      const read = await readTable(work, kept, { table, pacer });
      await putting;
      putting = put(table, read);
      // The next turn, or the end, waits for it.
      putting.catch(() => {});
    }
  } finally {
    await putting;
  }
}

/** Reads a table of a tree. If it is damaged, the tree hears of that, and has it repaired for the next backup. */
async function readTable(
  work: ArchiveContext,
  kept: Tables,
  { table, pacer }: { readonly table: ArchivedTable; readonly pacer: CopyPacer },
): Promise<TableContent> {
  try {
    return await kept.read(table, { pacer, signal: work.signal });
  } catch (error) {
    if (error instanceof StorageError) await meetDamage(work, table, pacer);
    throw error;
  }
}

/** Has a tree read all of a table, if it still has that: it notes the blocks that are damaged. */
async function meetDamage(
  { shards, signal }: ArchiveContext,
  { tree, meta: { number, sizeBytes } }: ArchivedTable,
  pacer: CopyPacer,
): Promise<void> {
  const snapshot = shards().at(tree)?.engine.snapshot();
  if (snapshot === undefined) return;
  try {
    const part = snapshot.tables.findIndex(({ meta }) => meta.number === number);
    for (let start = 0; part >= 0 && start < sizeBytes; start += metSizeBytes) {
      const stepSizeBytes = Math.min(metSizeBytes, sizeBytes - start);
      try {
        await snapshot.load(part, start, stepSizeBytes);
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
      }
      await pacer.pause(stepSizeBytes);
      signal.throwIfAborted();
    }
  } finally {
    snapshot.release();
  }
}

/**
 * Makes a call of the store, again and again while that is away.
 *
 * @throws {StorageError} `disk_full` once the disk needs the room of the kept tables.
 */
async function patiently<Result>(
  work: ArchiveContext,
  kept: Tables,
  call: () => Promise<Result>,
): Promise<Result> {
  for (let pauseMs = pauseMsMin;; pauseMs = Math.min(pauseMs * 2, pauseMsMax)) {
    work.signal.throwIfAborted();
    checkRoom(work, kept);
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof ArchiveError) || error.code !== "store_unavailable") throw error;
      work.logger.log("warn", "backup_waits", { reason: error.message });
    }
    await pause(pauseMs, work);
  }
}

/** Lets go before the tables that only the backup needs have more of the disk than is free. */
function checkRoom({ scratch, shards, clock }: ArchiveContext, kept: Tables): void {
  if (clock.monotonicMs() < (nextRoomChecksMs.get(kept) ?? -Infinity)) return;
  const pauseMs = roomCheckMsPerShard * (shards().length - 1);
  nextRoomChecksMs.set(kept, clock.monotonicMs() + pauseMs);
  const engines = shards().map(({ engine }) => engine);
  const isFull = engines.some(({ failure }) => failure?.code === "disk_full");
  const freeBytes = isFull ? 0 : scratch.disk.freeSpaceBytes(scratch.directory) ?? Infinity;
  const obsoleteBytes = kept.obsoleteBytes(engines);
  if (obsoleteBytes <= freeBytes) return;
  throw new StorageError(
    "disk_full",
    `Cannot continue the full backup: it pins ${obsoleteBytes} bytes of obsolete tables, ` +
      `and only ${freeBytes} are free`,
  );
}
