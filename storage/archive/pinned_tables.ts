/**
 * Pins the table files of a base backup with hard links until they are uploaded. Compaction can replace the tables
 * meanwhile, and a restarted node resumes the backup.
 *
 * The pin directory mirrors the backup's folder in the archive:
 *
 * ```
 * 0-000017.sst            a hard link to table 17 of tree 0, until it is uploaded
 * 0-000017.sst.3f2a91c4   an empty marker: the table is uploaded, and has this CRC-32
 * manifest.json           the draft of the manifest, with checksums of 0 until all tables are uploaded
 * ```
 *
 * On a file system without hard links, the trees' snapshots stay open instead, and a restart begins a new backup.
 *
 * Invariants:
 *
 *  1. The tables of a tree come from one snapshot. A mix of two could have a value without its tombstone.
 *  2. A table stays on the disk until it is uploaded.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Engine } from "../engine.ts";
import type { EngineSnapshot } from "../transfer/engine_snapshot.ts";
import {
  type Clock,
  decryptWhole,
  type Disk,
  DiskError,
  encryptWhole,
  invariant,
  MalformedBytesError,
  MissingKeyError,
  withFile,
} from "../env/mod.ts";
import { attempt, StorageError, syncNames } from "../model/errors.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { tableFileName } from "../sstable/table_footer.ts";
import type { CopyPacer } from "./copy_pacer.ts";
import { FolderStore } from "./folder_store.ts";
import { type ArchivedTable, type Backup, decodeManifest, encodeManifest } from "./manifest.ts";
import { ArchiveError } from "./object_store.ts";
import { parseSegmentName, type Segment, segmentName } from "./segment.ts";
import { folderLayouts, ownFiles, removeFolder, removeGradually } from "../model/own_files.ts";

/** The directory for the hard links. It must be on the same file system as the trees. */
export interface PinDirectory {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly directory: string;
}

/** The bytes of a table. */
export interface TableContent {
  readonly bytes: Uint8Array;
  readonly crc32: number;
}

const manifestName = "manifest.json";
const stepSizeBytes = 262_144;

/** The progress of a base backup's upload. Subclasses keep the tables readable, on this node or on others. */
export abstract class BackupTables {
  readonly segment: Segment;
  /** The content of the manifest. Its `tookMs` is 0 until it is complete. */
  backup: Backup;
  /** The CRC-32 of each uploaded table, by name. */
  protected checksums: Map<string, number> = new Map();

  constructor(segment: Segment, backup: Backup) {
    this.segment = segment;
    this.backup = backup;
  }

  /** The size of all tables. */
  get sizeBytes(): number {
    return this.backup.tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /** The tables that are not uploaded yet. */
  get remaining(): readonly ArchivedTable[] {
    return this.backup.tables.filter(({ name }) => !this.checksums.has(name));
  }

  /** Completes and encodes the manifest, once all tables are uploaded. Another call returns the same bytes. */
  manifest(nowMs: number): Promise<Uint8Array> {
    invariant(this.remaining.length === 0, "A manifest comes after its tables");
    const { tables, tookMs, startedAtMs } = this.backup;
    this.backup = {
      ...this.backup,
      tables: tables.map((table) => ({ ...table, crc32: this.checksums.get(table.name) ?? 0 })),
      tookMs: tookMs || Math.max(1, Math.round(nowMs - startedAtMs)),
    };
    return Promise.resolve(encodeManifest(segmentName(this.segment) + manifestName, this.backup));
  }
}

/** The tables of one base backup, pinned on this node's disk. */
export class PinnedTables extends BackupTables {
  readonly #location: PinDirectory;
  /** The tables' own paths, and the snapshots that pin them. Both are empty unless hard links are unavailable. */
  #originalPaths = new Map<string, string>();
  #openSnapshots: readonly EngineSnapshot[] = [];

  private constructor(location: PinDirectory, segment: Segment, backup: Backup) {
    super(segment, backup);
    this.#location = location;
  }

  /**
   * Pins the tables of one snapshot per tree, and takes ownership of the snapshots. Removes any earlier pins.
   *
   * @throws {StorageError} `disk_full`, `io`. @throws {ArchiveError} `store_unavailable` if the draft cannot be saved.
   */
  static async pin(
    location: PinDirectory,
    { segment, ...facts }: Omit<Backup, "tables"> & { readonly segment: Segment },
    snapshots: readonly EngineSnapshot[],
  ): Promise<PinnedTables> {
    const backup: Backup = { ...facts, tables: tablesOf(snapshots) };
    const pinned = new PinnedTables(location, segment, backup);
    try {
      await removePins(location);
      if (await pinned.#link(snapshots)) {
        await pinned.#saveDraft();
      } else {
        pinned.#openSnapshots = snapshots;
      }
    } finally {
      if (pinned.#openSnapshots.length === 0) {
        for (const snapshot of snapshots) snapshot.release();
      }
    }
    return pinned;
  }

  /** Returns the backup that a restart has interrupted. If its files are incomplete, removes them and returns undefined. */
  static async find(location: PinDirectory): Promise<PinnedTables | undefined> {
    const store = new FolderStore(location.disk, location.directory);
    const names = attempt(() => ownFiles({ ...location, layout: folderLayouts.keptTables })).map((
      path,
    ) => path.slice(location.directory.length + 1));
    // A crash may have come before the draft was written.
    const draftName = names.find((name) => name.endsWith(`/${manifestName}`));
    const segment = parseSegmentName(draftName ?? "")?.segment;
    const backup = draftName === undefined
      ? undefined
      : decodeDraft(location.disk, draftName, await store.get(draftName));
    const parts = names.map((name) => parseSegmentName(name)?.part ?? "");
    const checksums = new Map(
      parts.map((part) => /^(.+\.sst)\.([0-9a-f]{8})$/.exec(part))
        .filter((match) => match !== null)
        .map(([, name, checksum]) => [name, parseInt(checksum, 16)]),
    );
    const present = new Set([...parts, ...checksums.keys()]);
    if (segment !== undefined && backup?.tables.every(({ name }) => present.has(name))) {
      const pinned = new PinnedTables(location, segment, backup);
      pinned.checksums = checksums;
      if (pinned.remaining.every((table) => pinned.#hasFullSize(table))) return pinned;
    }
    await removePins(location);
    return undefined;
  }

  /** Returns the size of the pinned tables that their trees no longer use. */
  obsoleteBytes(trees: readonly Pick<Engine, "snapshot">[]): number {
    const live = trees.map((tree) => {
      const snapshot = tree.snapshot();
      snapshot.release();
      return new Set(snapshot.tables.map(({ meta }) => meta.number));
    });
    return this.remaining.filter(({ tree, meta }) => live.at(tree)?.has(meta.number) !== true)
      .reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /**
   * Reads a table for its upload, and verifies the checksums of its blocks.
   *
   * @throws {StorageError} `corruption`, `io`. @throws The reason of the signal.
   */
  async read(
    { name, meta }: ArchivedTable,
    { pacer, signal }: { readonly pacer: CopyPacer; readonly signal?: AbortSignal },
  ): Promise<TableContent> {
    const path = this.#originalPaths.get(name) ?? this.#folder + name;
    const cache = new BlockCache(0);
    using reader = await SstableReader.openAsync({ disk: this.#location.disk, path, meta, cache });
    const bytes = new Uint8Array(meta.sizeBytes);
    let checksum = 0;
    for (let start = 0; start < bytes.length; start += stepSizeBytes) {
      const step = await reader.loadCheckedBytes(
        start,
        Math.min(stepSizeBytes, bytes.length - start),
      );
      bytes.set(step, start);
      checksum = crc32(step, checksum);
      await pacer.pause(step.length);
      signal?.throwIfAborted();
    }
    return { bytes, crc32: checksum };
  }

  /** Records the upload of a table durably, and then unpins it. @throws {StorageError} `disk_full`, `io`. */
  async markUploaded({ name }: ArchivedTable, checksum: number): Promise<void> {
    const { disk } = this.#location;
    if (this.#openSnapshots.length === 0) {
      const path = this.#folder + name;
      const marker = `${path}.${checksum.toString(16).padStart(8, "0")}`;
      attempt(() => disk.open(marker, "create").close());
      await syncNames(disk, this.#folder.slice(0, -1));
      await removeGradually(disk, path);
    }
    this.checksums.set(name, checksum);
  }

  /** Saves the manifest first, so that a retry after a restart uploads the same bytes. */
  override async manifest(nowMs: number): Promise<Uint8Array> {
    const bytes = await super.manifest(nowMs);
    if (this.#openSnapshots.length === 0) await this.#saveDraft();
    return bytes;
  }

  /** Releases the snapshots. Hard links stay for the next start. */
  close(): void {
    for (const snapshot of this.#openSnapshots) snapshot.release();
  }

  /** Unpins all tables. */
  async remove(): Promise<void> {
    this.close();
    await removePins(this.#location);
  }

  /** A crash during a gradual removal may bring a table back truncated. */
  #hasFullSize({ name, meta }: ArchivedTable): boolean {
    const { disk } = this.#location;
    const sizeBytes = attempt(() =>
      withFile(disk, this.#folder + name, (file) => file.sizeBytes())
    );
    return sizeBytes === meta.sizeBytes;
  }

  /** Saves the draft of the manifest. */
  async #saveDraft(): Promise<void> {
    const { disk, directory } = this.#location;
    const store = new FolderStore(disk, directory);
    const name = segmentName(this.segment) + manifestName;
    const bytes = encodeManifest(name, this.backup);
    // A manifest contains user keys, so it is encrypted like the tables.
    await store.put(name, disk.keys === undefined ? bytes : encryptWhole(disk.keys, name, bytes));
  }

  /** The directory of the hard links, with a trailing "/". */
  get #folder(): string {
    return `${this.#location.directory}/${segmentName(this.segment)}`;
  }

  /** Creates the hard links. If the file system has none, points to the original files and returns false. */
  async #link(snapshots: readonly EngineSnapshot[]): Promise<boolean> {
    const { disk, clock } = this.#location;
    attempt(() => disk.createDirectory(this.#folder.slice(0, -1)));
    const sources = snapshots.flatMap((snapshot) =>
      snapshot.tables.map((_, part) => snapshot.pathOf(part))
    );
    const names = this.backup.tables.map(({ name }) => name);
    try {
      for (const [index, source] of sources.entries()) {
        disk.link(source, this.#folder + names[index]);
        await clock.yield();
      }
      return true;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code === "disk_full") throw new StorageError("disk_full", error.message);
      this.#originalPaths = new Map(names.map((name, index) => [name, sources[index]]));
      return false;
    }
  }
}

/** Returns the manifest entries for the tables of some trees, still without checksums. */
export function tablesOf(trees: readonly Pick<EngineSnapshot, "tables">[]): ArchivedTable[] {
  return trees.flatMap(({ tables }, tree) =>
    tables.map(({ level, meta }): ArchivedTable => {
      return { name: `${tree}-${tableFileName(meta.number)}`, crc32: 0, tree, level, meta };
    })
  );
}

/** Returns undefined if the draft is missing, corrupt, or from before a key rotation. */
function decodeDraft({ keys }: Disk, name: string, bytes?: Uint8Array): Backup | undefined {
  try {
    if (bytes === undefined || keys === undefined) return bytes && decodeManifest(name, bytes);
    const { keyId, content } = decryptWhole(keys, bytes, { name, path: name });
    return keyId === keys.firstId ? decodeManifest(name, content) : undefined;
  } catch (error) {
    const kinds = [ArchiveError, MalformedBytesError, MissingKeyError];
    if (kinds.some((kind) => error instanceof kind)) return undefined;
    throw error;
  }
}

function removePins(location: PinDirectory): Promise<void> {
  return removeFolder({ ...location, layout: folderLayouts.keptTables });
}
