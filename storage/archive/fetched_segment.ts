/**
 * A piece whose tables are files in the scratch folder.
 *
 * All checksums are verified on the way: of a backup's tables by its manifest, of a log piece's blocks by its
 * name. So a merge of fetched pieces fails only if the scratch folder's own disk does.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { versionMax } from "../model/cursor.ts";
import { type Clock, removeQuietly, Slices } from "../env/mod.ts";
import { asStorageError, isCorruption } from "../model/errors.ts";
import { archiveSpace } from "../model/key_space.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { readTableMeta, tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import type { LeveledTable } from "../lsm/version_edit.ts";
import { inParallel } from "./in_parallel.ts";
import { type ArchivedTable, type Backup, decodeManifest } from "./manifest.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { type Segment, segmentName } from "./segment.ts";
import {
  catalogMetadataKey,
  readScratchFile,
  type SegmentMetadata,
  segmentSeed,
} from "./log_segment.ts";
import { type Scratch, staysInScratch } from "./scratch.ts";

/** A table in the scratch folder, with its place in the tree that it comes from. */
export interface FetchedTable extends LeveledTable {
  /** As in the manifest; 0 for a piece of the log. */
  readonly tree: number;
  /** The key that has encrypted it, if it was opened. */
  keyId?: string;
}

/** A piece whose tables are files in the scratch folder. */
export interface FetchedSegment {
  readonly segment: Segment;
  /** The content of its manifest; undefined for a piece of the log. */
  readonly backup: Backup | undefined;
  readonly metadata: SegmentMetadata;
  readonly tables: readonly FetchedTable[];
  /** The same tables as runs: those of one are in key order and share no key. */
  readonly runs: readonly (readonly TableMeta[])[];
  /** Removes the files that are still there. */
  remove(): void;
}

/** Tables of a backup that are fetched at once. */
const fetchCountMax = 4;
/** Bytes whose checksum is computed in one step. */
const checkedSizeBytes = 1_048_576;

/** The way to fetch a piece. */
export interface FetchOptions {
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  /** With it, checks of many bytes let requests in between. */
  readonly clock?: Clock;
  /** Leaves out tables without tree keys that begin so. */
  readonly prefix?: string;
  readonly signal?: AbortSignal;
  /** Called with the bytes of each object. */
  onBytes?(sizeBytes: number): void;
}

/**
 * Fetches a piece and checks all its bytes.
 *
 * @throws {ArchiveError} `object_damaged`, also if something is missing, and as the store.
 * @throws {StorageError} `disk_full`, `io` of the scratch folder.
 */
export async function fetchSegment(
  segment: Segment,
  options: FetchOptions,
): Promise<FetchedSegment> {
  const { scratch } = options;
  const tables: FetchedTable[] = [];
  const remove = () => removeTables(scratch, tables.map(({ meta }) => meta));
  const name = segmentName(segment);
  try {
    if (segment.job === undefined) {
      const metadata = await fetchLog(segment, { ...options, tables });
      const runs = tables.map(({ meta }) => [meta]);
      return { segment, backup: undefined, metadata, tables, runs, remove };
    }
    const backup = await fetchManifest(name, options.store);
    const wanted = backup.tables.filter(({ meta }) => overlaps(meta, options.prefix));
    await inParallel(
      wanted,
      fetchCountMax,
      (table) => fetchTable(name, table, { ...options, tables }),
    );
    const { rules, changes } = backup;
    const metadata = { clusterId: backup.cluster.clusterId, rules, ...changes && { changes } };
    return { segment, backup, metadata, tables, runs: runsOf(tables), remove };
  } catch (error) {
    remove();
    throw fetchFailure(name, error);
  }
}

/**
 * Fetches one table of a backup as a restore does, reads all its blocks, and removes it again.
 *
 * @returns The id of the key that encrypts it.
 * @throws As `fetchSegment`.
 */
export async function checkTable(
  folder: string,
  table: ArchivedTable,
  options: FetchOptions & { readonly threadShare?: number },
): Promise<string> {
  const tables: FetchedTable[] = [];
  let reader: SstableReader | undefined;
  try {
    await fetchTable(folder, table, { ...options, tables });
    reader = openTable(options.scratch, tables[0]);
    const slices = options.clock && new Slices(options.clock, { threadShare: options.threadShare });
    for (const _ of reader.verifyBlocks()) await slices?.next();
    return reader.keyId;
  } catch (error) {
    throw fetchFailure(folder + table.name, error);
  } finally {
    reader?.close();
    removeTables(options.scratch, tables.map(({ meta }) => meta));
  }
}

function fetchFailure(name: string, error: unknown): unknown {
  if (!isCorruption(error)) return asStorageError(error);
  return new ArchiveError("object_damaged", `Cannot use ${name}: ${error.message}`, {
    cause: error,
  });
}

/** Reads the manifest of a backup. @param name Of its folder. @throws {ArchiveError} As `fetchSegment`. */
export async function fetchManifest(name: string, store: ObjectStore): Promise<Backup> {
  const path = `${name}manifest.json`;
  return decodeManifest(path, await fetchObject(path, { store }));
}

/** Tells whether a table may have tree keys that begin with a prefix. */
export function overlaps({ smallestKey, largestKey }: TableMeta, prefix = ""): boolean {
  return smallestKey.slice(0, prefix.length) <= prefix && largestKey >= prefix;
}

/** Removes fetched pieces in time slices. There may be thousands, and on a busy disk each takes milliseconds. */
export async function removeSegments(
  segments: readonly Pick<FetchedSegment, "remove">[],
  clock?: Clock,
): Promise<void> {
  const slices = clock && new Slices(clock);
  for (const segment of segments) {
    segment.remove();
    await slices?.next();
  }
}

/** Removes tables of the scratch folder, but for those that stay and those that were taken out of it. */
export function removeTables(
  { disk, directory }: Pick<Scratch, "disk" | "directory">,
  tables: readonly TableMeta[],
): void {
  for (const { number } of tables) {
    // After a failure, the next start empties the folder.
    if (!staysInScratch(number)) removeQuietly(disk, `${directory}/${tableFileName(number)}`);
  }
}

/** A fetch that puts its tables on a list, so that they can be removed if it fails. */
interface Fetching extends FetchOptions {
  readonly tables: FetchedTable[];
}

async function fetchLog(segment: Segment, options: Fetching): Promise<SegmentMetadata> {
  const { scratch, tables } = options;
  const name = segmentName(segment);
  const bytes = await fetchObject(name, options);
  const number = scratch.reserve(1);
  const path = await write(scratch, number, bytes);
  const file = scratch.disk.open(path, "read");
  let meta: TableMeta;
  try {
    meta = readTableMeta(file, { number, seed: segmentSeed(segment), keys: scratch.disk.keys });
  } catch (error) {
    scratch.disk.remove(path);
    throw error;
  } finally {
    file.close();
  }
  const table: FetchedTable = { tree: 0, level: 0, meta };
  tables.push(table);
  using reader = openTable(scratch, table);
  const slices = options.clock && new Slices(options.clock);
  for (const _ of reader.verifyBlocks()) await slices?.next();
  const entry = reader.get(archiveSpace, versionMax) ?? reader.get(catalogMetadataKey, versionMax);
  if (entry === undefined) throw new ArchiveError("object_damaged", `${name} has no metadata`);
  const metadata = entry.source.subarray(entry.valueStart, entry.valueEnd);
  // Its checksum is right, so `LogSegmentWriter` wrote it.
  return JSON.parse(new TextDecoder().decode(metadata)) as SegmentMetadata;
}

async function fetchTable(
  folder: string,
  { name, tree, level, crc32: wanted, meta: written }: ArchivedTable,
  options: Fetching,
): Promise<void> {
  const { scratch, tables, clock } = options;
  const meta = { ...written, number: scratch.numberOf(folder + name) };
  const path = `${scratch.directory}/${tableFileName(meta.number)}`;
  const before = staysInScratch(meta.number) && scratch.disk.exists(path)
    ? readScratchFile(scratch, path)
    : undefined;
  if (before === undefined || await checksumOf(before, clock) !== wanted) {
    const bytes = await fetchObject(folder + name, options);
    const found = await checksumOf(bytes, clock);
    if (found !== wanted) {
      const message = `Cannot use ${folder}${name}: its checksum is ${found}, want ${wanted}`;
      throw new ArchiveError("object_damaged", message);
    }
    await write(scratch, meta.number, bytes);
  } else {
    options.onBytes?.(before.length);
  }
  const table: FetchedTable = { tree, level, meta };
  tables.push(table);
  // The manifest may not fit the table.
  openTable(scratch, table).close();
}

/** Returns the CRC-32 of many bytes. Lets requests in between. */
async function checksumOf(bytes: Uint8Array, clock: Clock | undefined): Promise<number> {
  let checksum = 0;
  for (let start = 0; start < bytes.length; start += checkedSizeBytes) {
    checksum = crc32(bytes.subarray(start, start + checkedSizeBytes), checksum);
    await clock?.yield();
  }
  return checksum;
}

async function fetchObject(
  name: string,
  { store, signal, onBytes }: Pick<FetchOptions, "store" | "signal" | "onBytes">,
): Promise<Uint8Array> {
  signal?.throwIfAborted();
  const bytes = await store.get(name);
  if (bytes === undefined) throw new ArchiveError("object_damaged", `${name} is missing`);
  onBytes?.(bytes.length);
  return bytes;
}

async function write(
  { disk, directory }: Scratch,
  number: number,
  bytes: Uint8Array,
): Promise<string> {
  const path = `${directory}/${tableFileName(number)}`;
  const file = disk.open(path, "create");
  try {
    await file.write(bytes, 0);
  } catch (error) {
    disk.remove(path);
    throw error;
  } finally {
    file.close();
  }
  return path;
}

/** Opens a table, and notes its key. */
function openTable({ disk, directory }: Scratch, table: FetchedTable): SstableReader {
  const { meta } = table;
  const path = `${directory}/${tableFileName(meta.number)}`;
  const reader = SstableReader.open({ disk, path, meta, cache: new BlockCache(0) });
  table.keyId = reader.keyId;
  return reader;
}

/** Returns tables as runs, the newest of each tree first. */
function runsOf(tables: readonly FetchedTable[]): TableMeta[][] {
  const runs = new Map<string, TableMeta[]>();
  for (const { tree, level, meta } of tables) {
    // Tables of level 0 overlap.
    const name = level === 0 ? `${tree} 0 ${meta.number}` : `${tree} ${level}`;
    const run = runs.get(name);
    if (run === undefined) runs.set(name, [meta]);
    else run.push(meta);
  }
  for (const run of runs.values()) {
    run.sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1);
  }
  return [...runs.values()];
}
