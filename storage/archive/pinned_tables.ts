/**
 * The tables of a full backup on their way to the store, kept in the data folder by second names. So merges may
 * drop them from their trees meanwhile, and a node that starts again goes on where it was.
 *
 * ```
 * <directory>/<past>/backup/<to>-0-<job>/0-000017.sst            a table: its tree and number
 * <directory>/<past>/backup/<to>-0-<job>/0-000017.sst.3f2a91c4   empty: the store has it, with this CRC-32
 * <directory>/<past>/backup/<to>-0-<job>/manifest.json           the manifest to come; its checksums are 0
 * ```
 *
 * On a file system without second names the snapshots themselves are held, and a restart begins anew.
 *
 * Invariants:
 *
 *  1. The tables of a tree are those of one snapshot: of two, one may lack the tombstone of what the other has.
 *  2. A table stays on the disk until the store has it.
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

/** The place of kept tables: a folder of their own on the disk of the trees. */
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

/** The tables of one full backup. */
export class PinnedTables {
  readonly segment: Segment;
  readonly #place: PinDirectory;
  #backup: Backup;
  /** Paths of the tables that the store lacks, by name. */
  readonly #paths: Map<string, string>;
  /** CRC-32 of those that it has, by name. */
  readonly #checksums: Map<string, number>;
  /** Held where there are no second names. */
  #held: readonly EngineSnapshot[] = [];

  private constructor(
    place: PinDirectory,
    { segment, backup }: { readonly segment: Segment; readonly backup: Backup },
    checksums: Map<string, number>,
  ) {
    this.#place = place;
    this.segment = segment;
    this.#backup = backup;
    this.#checksums = checksums;
    const left = backup.tables.filter(({ name }) => !checksums.has(name));
    this.#paths = new Map(left.map(({ name }) => [name, this.#folder + name]));
  }

  /**
   * Keeps the tables of snapshots, one a tree, and releases these. What was kept before is removed.
   *
   * @throws {StorageError} `disk_full`, `io`. @throws {ArchiveError} `store_unavailable`: the same, for the note.
   */
  static async keep(
    place: PinDirectory,
    { segment, ...facts }: Omit<Backup, "tables"> & { readonly segment: Segment },
    snapshots: readonly EngineSnapshot[],
  ): Promise<PinnedTables> {
    const backup: Backup = { ...facts, tables: tablesOf(snapshots) };
    const kept = new PinnedTables(place, { segment, backup }, new Map());
    try {
      await removeKept(place);
      if (await kept.#link(snapshots)) {
        await kept.#note();
      } else {
        kept.#held = snapshots;
      }
    } finally {
      if (kept.#held.length === 0) { for (const snapshot of snapshots) snapshot.release(); }
    }
    return kept;
  }

  /** Returns what was kept before a restart; undefined if it is not whole, and then removes it. */
  static async find(place: PinDirectory): Promise<PinnedTables | undefined> {
    const store = new FolderStore(place.disk, place.directory);
    const names = attempt(() => ownFiles({ ...place, layout: folderLayouts.keptTables })).map((
      path,
    ) => path.slice(place.directory.length + 1));
    // It may have been broken off before its note.
    const metadata = names.find((name) => name.endsWith(`/${manifestName}`));
    const segment = parseSegmentName(metadata ?? "")?.segment;
    const backup = metadata === undefined
      ? undefined
      : decodeNote(place.disk, metadata, await store.get(metadata));
    const parts = names.map((name) => parseSegmentName(name)?.part ?? "");
    const checksums = new Map(
      parts.map((part) => /^(.+\.sst)\.([0-9a-f]{8})$/.exec(part))
        .filter((match) => match !== null)
        .map(([, name, checksum]) => [name, parseInt(checksum, 16)]),
    );
    const there = new Set([...parts, ...checksums.keys()]);
    if (segment !== undefined && backup?.tables.every(({ name }) => there.has(name))) {
      const kept = new PinnedTables(place, { segment, backup }, checksums);
      if (kept.left.every((table) => kept.#hasFullSize(table))) return kept;
    }
    await removeKept(place);
    return undefined;
  }

  /** The facts as in the manifest. */
  get backup(): Backup {
    return this.#backup;
  }

  /** The size of all tables. */
  get sizeBytes(): number {
    return this.#backup.tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /** The tables that the store lacks. */
  get left(): readonly ArchivedTable[] {
    return this.#backup.tables.filter(({ name }) => this.#paths.has(name));
  }

  /** Returns the bytes that would be free without this: of tables that their trees have dropped. */
  obsoleteBytes(trees: readonly Pick<Engine, "snapshot">[]): number {
    const live = trees.map((tree) => {
      const snapshot = tree.snapshot();
      snapshot.release();
      return new Set(snapshot.tables.map(({ meta }) => meta.number));
    });
    return this.left.filter(({ tree, meta }) => live.at(tree)?.has(meta.number) !== true)
      .reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /**
   * Reads a table that the store lacks, and checks all of it.
   *
   * @throws {StorageError} `corruption`, `io`. @throws The reason of the signal.
   */
  async read(
    { name, meta }: ArchivedTable,
    { pacer, signal }: { readonly pacer: CopyPacer; readonly signal?: AbortSignal },
  ): Promise<TableContent> {
    const path = this.#paths.get(name) ?? "";
    const cache = new BlockCache(0);
    using reader = await SstableReader.openAsync({ disk: this.#place.disk, path, meta, cache });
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

  /** Notes that the store has a table, and lets its file go. @throws {StorageError} `disk_full`, `io`. */
  async stored({ name }: ArchivedTable, checksum: number): Promise<void> {
    const { disk } = this.#place;
    if (this.#held.length === 0) {
      const path = this.#folder + name;
      const metadata = `${path}.${checksum.toString(16).padStart(8, "0")}`;
      attempt(() => disk.open(metadata, "create").close());
      await syncNames(disk, this.#folder.slice(0, -1));
      await removeGradually(disk, path);
    }
    this.#checksums.set(name, checksum);
    this.#paths.delete(name);
  }

  /**
   * Returns the bytes of the manifest, once the store has all tables: also after a restart the same, because no
   * name gets two contents.
   */
  async manifest(nowMs: number): Promise<Uint8Array> {
    invariant(this.#paths.size === 0, "A manifest comes after its tables");
    const { tables, tookMs, startedAtMs } = this.#backup;
    if (tookMs === 0) {
      this.#backup = {
        ...this.#backup,
        tables: tables.map((table) => ({ ...table, crc32: this.#checksums.get(table.name) ?? 0 })),
        tookMs: Math.max(1, Math.round(nowMs - startedAtMs)),
      };
      if (this.#held.length === 0) await this.#note();
    }
    return encodeManifest(segmentName(this.segment) + manifestName, this.#backup);
  }

  /** Ends the work on it. What has second names stays for the next start. */
  close(): void {
    for (const snapshot of this.#held) snapshot.release();
  }

  /** Lets all go. */
  async remove(): Promise<void> {
    this.close();
    this.#paths.clear();
    await removeKept(this.#place);
  }

  /** A crash during a gradual removal may bring a table back truncated. */
  #hasFullSize({ name, meta }: ArchivedTable): boolean {
    return attempt(() => {
      const file = this.#place.disk.open(this.#folder + name, "read");
      try {
        return file.sizeBytes() === meta.sizeBytes;
      } finally {
        file.close();
      }
    });
  }

  /** Writes what a restart must know. */
  async #note(): Promise<void> {
    const { disk, directory } = this.#place;
    const store = new FolderStore(disk, directory);
    const name = segmentName(this.segment) + manifestName;
    const bytes = encodeManifest(name, this.#backup);
    // It has the first and the last key of each table.
    await store.put(name, disk.keys === undefined ? bytes : encryptWhole(disk.keys, name, bytes));
  }

  /** With a "/" at its end. */
  get #folder(): string {
    return `${this.#place.directory}/${segmentName(this.segment)}`;
  }

  /** Gives the tables their second names. Returns false if there are none on this file system. */
  async #link(snapshots: readonly EngineSnapshot[]): Promise<boolean> {
    const { disk, clock } = this.#place;
    attempt(() => disk.createDirectory(this.#folder.slice(0, -1)));
    const sources = snapshots.flatMap((snapshot) =>
      snapshot.tables.map((_, part) => snapshot.pathOf(part))
    );
    const names = [...this.#paths.keys()];
    try {
      for (const [place, source] of sources.entries()) {
        disk.link(source, this.#folder + names[place]);
        await clock.yield();
      }
      return true;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code === "disk_full") throw new StorageError("disk_full", error.message);
      for (const [place, source] of sources.entries()) this.#paths.set(names[place], source);
      return false;
    }
  }
}

/** Returns the tables of some trees as a backup names them, without their checksums. */
export function tablesOf(trees: readonly Pick<EngineSnapshot, "tables">[]): ArchivedTable[] {
  return trees.flatMap(({ tables }, tree) =>
    tables.map(({ level, meta }): ArchivedTable => {
      return { name: `${tree}-${tableFileName(meta.number)}`, crc32: 0, tree, level, meta };
    })
  );
}

/** Reads what a restart must know; undefined if it is not there, damaged, or from before a change of keys. */
function decodeNote({ keys }: Disk, name: string, bytes?: Uint8Array): Backup | undefined {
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

function removeKept(place: PinDirectory): Promise<void> {
  return removeFolder({ ...place, layout: folderLayouts.keptTables });
}
