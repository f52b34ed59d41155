/**
 * Takes a base backup of the running cluster, at one version across all shards:
 *
 *  1. Choose a closed version, flush the trees, and pin their table files. From then on, VACUUM and compaction need
 *     not wait for the backup.
 *  2. Upload the tables unchanged. They also contain newer versions, locks, change records and index entries, which a
 *     restore skips.
 *  3. Wait until the archived log has passed the version, so that nothing in an archive is newer than its log.
 *  4. Write the manifest, which makes the backup visible.
 *
 * The backup waits out an outage of the store, unless the disk needs the space of the pinned tables.
 *
 * @module
 */
import { ignore, type Random } from "../../../storage/env/mod.ts";
import {
  type ArchivedTable,
  ArchiveError,
  type Backup,
  CopyPacer,
  findRoute,
  listLogAfter,
  type PinDirectory,
  PinnedTables,
  type Segment,
  segmentName,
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

/** A finished backup. */
export interface BackupOutcome extends Pick<Backup, "kind" | "from" | "to" | "tookMs"> {
  readonly sizeBytes: number;
}

export interface BaseBackupOptions {
  /** The read limit; 0 for none. */
  readonly bytesPerSecond: number;
  /** A version to back up instead of the current one, unless VACUUM has passed it. */
  readonly preferredVersion?: number;
  onProgress(progress: JobProgress): void;
  /** Receives the error after which a call is repeated, and undefined once that call has succeeded. */
  onRetry?(reason: string | undefined): void;
}

/** The tables are pinned on this node's disk, or once shards are placed, by the nodes that hold them. */
type Tables = PinnedTables | LeasedTables;

const pinAttemptCountMax = 5;
/** The number of listings before a gap is believed. With their pauses, they outlast a stale listing. */
const listingCountMax = 8;
const listingPauseMs = 10_000;
const backoffMsMin = 1_000;
const backoffMsMax = 60_000;
/** A read stops at the first corrupt block, so the search for all of them reads about one block at a time. */
const probeSizeBytes = 4_096;
/** A check of the disk space visits every tree, so with many shards it cannot precede every upload. */
const spaceCheckPauseMsPerShard = 0.5;

/**
 * Takes a base backup, or resumes the one that a restart has interrupted.
 *
 * @throws {StorageError} `disk_full`, `io`, `corruption`. @throws {ArchiveError} @throws {ShardError}
 */
export async function takeBaseBackup(
  context: ArchiveContext,
  options: BaseBackupOptions,
): Promise<BackupOutcome> {
  let tables: Tables | undefined = await PinnedTables.find(pinDirectoryOf(context));
  try {
    if (!tables || !await new BackupUpload(context, tables, options).isContinuedByLog()) {
      await tables?.remove();
      tables = await pinTables(context, options.preferredVersion);
    }
    return await new BackupUpload(context, tables, options).run();
  } finally {
    // A stopping node keeps the tables, and resumes after its next start.
    if (context.signal.aborted) tables?.close();
    else await tables?.remove();
  }
}

export function pinDirectoryOf({ scratch, clock, directory }: ArchiveContext): PinDirectory {
  return { disk: scratch.disk, clock, directory: `${directory}/backup` };
}

/** Returns the part of a backup's name that distinguishes it from other backups of the same version. */
export function newJobId(random: Random): string {
  return random.below(2 ** 32).toString(16).padStart(8, "0");
}

async function pinTables(context: ArchiveContext, preferredVersion?: number): Promise<Tables> {
  for (let attempt = 1; attempt <= pinAttemptCountMax; attempt++) {
    const current = await context.currentVersion();
    const tables = await pinTablesAt(
      context,
      attempt === 1 ? preferredVersion ?? current : current,
    );
    if (tables !== undefined) return tables;
  }
  const message =
    `Cannot back up: VACUUM removed the backup's snapshot ${pinAttemptCountMax} times in a row`;
  throw new ShardError("version_vacuumed", message);
}

/** Pins the tables that a read at the version `to` needs. Returns undefined if VACUUM has passed it. */
async function pinTablesAt(context: ArchiveContext, to: number): Promise<Tables | undefined> {
  const { clock, folder, random, replica, placed } = context;
  const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
  const describe = (groupIds: readonly number[]): Omit<Backup, "tables"> & { segment: Segment } => {
    const isResharded = groupIds.some((groupId, index) => groupId !== dataGroupId + index);
    return {
      segment: { folder, from: 0, to, job: newJobId(random) },
      kind: "full",
      from: 0,
      to,
      cluster: {
        ...context.cluster,
        shardCount: groupIds.length,
        ...isResharded && { isResharded },
      },
      rules: replica.horizons.rules,
      startedAtMs,
      tookMs: 0,
    };
  };
  if (placed?.isPlaced === true) {
    const pin = pinForBackup(replica, to);
    return pin && await placed.pinTables(to, describe).finally(pin.release);
  }
  const shards = context.shards();
  const snapshots = await takeSnapshots({ replica, shards }, to);
  if (snapshots === undefined) return undefined;
  const backup = { ...describe(idsOf(shards)), changes: changesOfTrees(snapshots, to) };
  const tables = await PinnedTables.pin(pinDirectoryOf(context), backup, snapshots);
  await syncParentDirectories(context);
  return tables;
}

/** Makes the path to the pinned tables durable: this archive's directory, `archives`, and the data directory. */
async function syncParentDirectories(
  { scratch: { disk }, directory }: ArchiveContext,
): Promise<void> {
  for (let level = 0, path = directory; level < 3; level++) {
    await disk.syncDirectory(path);
    path = path.slice(0, path.lastIndexOf("/"));
  }
}

/** Uploads one set of pinned tables and its manifest: steps 2 to 4 of the module comment. */
class BackupUpload {
  readonly #context: ArchiveContext;
  readonly #tables: Tables;
  readonly #options: BaseBackupOptions;
  readonly #pacer: CopyPacer;
  #nextSpaceCheckMs = -Infinity;

  constructor(context: ArchiveContext, tables: Tables, options: BaseBackupOptions) {
    this.#context = context;
    this.#tables = tables;
    this.#options = options;
    this.#pacer = new CopyPacer(context.clock, options.bytesPerSecond);
  }

  async run(): Promise<BackupOutcome> {
    const tables = this.#tables;
    const { from, to } = tables.segment;
    await this.#uploadTables();
    await this.#context.archived(to + 1);
    if (!await this.isContinuedByLog()) {
      const message =
        `Cannot finish the full backup as of ${to}: the archived log has a gap past that point`;
      throw new ArchiveError("not_covered", message);
    }
    const manifest = await tables.manifest(this.#context.clock.wallMicros() / 1_000);
    await this.#put("manifest.json", manifest);
    return { kind: "full", from, to, sizeBytes: tables.sizeBytes, tookMs: tables.backup.tookMs };
  }

  /** Tells whether the backup belongs to the current timeline, and the log after its version has no gap. */
  async isContinuedByLog(): Promise<boolean> {
    const context = this.#context;
    const { folder, to } = this.#tables.segment;
    if (folder !== context.folder) return false;
    for (let count = 0; count < listingCountMax; count++) {
      const { position } = context.state();
      if (position <= to) return true;
      const { segments } = await this.#withRetries(() => listLogAfter(context, to));
      if (findRoute(segments, { from: to, to: position }).reached === position) return true;
      await pause(listingPauseMs, context);
    }
    return false;
  }

  /** Uploads the tables that the store lacks. Each is read while the previous one is being sent. */
  async #uploadTables(): Promise<void> {
    const tables = this.#tables;
    const { onProgress } = this.#options;
    const totalBytes = tables.sizeBytes;
    let doneBytes = totalBytes -
      tables.remaining.reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
    onProgress({ doneBytes, totalBytes });
    const upload = async (table: ArchivedTable, { bytes, crc32 }: TableContent): Promise<void> => {
      await this.#put(table.name, bytes);
      await tables.markUploaded(table, crc32);
      doneBytes += bytes.length;
      onProgress({ doneBytes, totalBytes });
    };
    let uploading = Promise.resolve();
    try {
      for (const table of tables.remaining) {
        this.#context.signal.throwIfAborted();
        const content = await this.#read(table);
        await uploading;
        uploading = upload(table, content);
        // A failure is thrown where the upload is awaited.
        uploading.catch(() => {});
      }
    } finally {
      await uploading;
    }
  }

  async #read(table: ArchivedTable): Promise<TableContent> {
    try {
      return await this.#tables.read(table, { pacer: this.#pacer, signal: this.#context.signal });
    } catch (error) {
      if (error instanceof StorageError) await this.#triggerRepair(table);
      throw error;
    }
  }

  /** Reads a corrupt table through its tree, which then has the bad blocks repaired before the next backup. */
  async #triggerRepair({ tree, meta: { number, sizeBytes } }: ArchivedTable): Promise<void> {
    const { shards, signal } = this.#context;
    const snapshot = shards().at(tree)?.engine.snapshot();
    if (snapshot === undefined) return;
    try {
      const index = snapshot.tables.findIndex(({ meta }) => meta.number === number);
      for (let start = 0; index >= 0 && start < sizeBytes; start += probeSizeBytes) {
        const stepSizeBytes = Math.min(probeSizeBytes, sizeBytes - start);
        await snapshot.load(index, start, stepSizeBytes).catch(ignore(StorageError));
        await this.#pacer.pause(stepSizeBytes);
        signal.throwIfAborted();
      }
    } finally {
      snapshot.release();
    }
  }

  #put(file: string, bytes: Uint8Array): Promise<void> {
    const name = segmentName(this.#tables.segment) + file;
    return this.#withRetries(() => this.#context.store.put(name, bytes));
  }

  /** Repeats a call while the store is unavailable. */
  async #withRetries<Result>(call: () => Promise<Result>): Promise<Result> {
    const { signal, logger } = this.#context;
    for (let backoffMs = backoffMsMin;; backoffMs = Math.min(2 * backoffMs, backoffMsMax)) {
      signal.throwIfAborted();
      this.#checkDiskSpace();
      try {
        const result = await call();
        this.#options.onRetry?.(undefined);
        return result;
      } catch (error) {
        if (!(error instanceof ArchiveError) || error.code !== "store_unavailable") throw error;
        logger.log("warn", "backup_waits", { reason: error.message });
        this.#options.onRetry?.(error.message);
      }
      await pause(backoffMs, this.#context);
    }
  }

  /** @throws {StorageError} `disk_full` if the tables that only the backup needs take more space than is free. */
  #checkDiskSpace(): void {
    const { scratch, shards, clock } = this.#context;
    if (clock.monotonicMs() < this.#nextSpaceCheckMs) return;
    const engines = shards().map(({ engine }) => engine);
    this.#nextSpaceCheckMs = clock.monotonicMs() + spaceCheckPauseMsPerShard * (engines.length - 1);
    const isFull = engines.some(({ failure }) => failure?.code === "disk_full");
    const freeBytes = isFull ? 0 : scratch.disk.freeSpaceBytes(scratch.directory) ?? Infinity;
    const obsoleteBytes = this.#tables.obsoleteBytes(engines);
    if (obsoleteBytes <= freeBytes) return;
    const message =
      `Cannot continue the full backup: it pins ${obsoleteBytes} bytes of obsolete tables, ` +
      `and only ${freeBytes} are free`;
    throw new StorageError("disk_full", message);
  }
}
