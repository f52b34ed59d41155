/**
 * Downloads a segment into the scratch directory, as table files that `SegmentMerge` can read.
 *
 * Every checksum is verified during the download: a backup's tables against its manifest, and a log segment block by
 * block. Corruption is therefore found while another route can still be chosen, and not in the middle of a merge.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { versionMax } from "../model/cursor.ts";
import { type Clock, removeQuietly, type SliceOptions, Slices, withFile } from "../env/mod.ts";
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

/** A downloaded table, with its level in the tree that it came from. */
export interface FetchedTable extends LeveledTable {
  /** The index of that tree in the backup; 0 for a log segment. */
  readonly tree: number;
  /** The ID of its encryption key, known once the table has been opened. */
  keyId?: string;
}

/** A segment whose tables are in the scratch directory. */
export interface FetchedSegment extends Disposable {
  readonly segment: Segment;
  /** The manifest; undefined for a log segment. */
  readonly backup: Backup | undefined;
  readonly metadata: SegmentMetadata;
  readonly tables: readonly FetchedTable[];
  /** The same tables, grouped into sorted runs. The tables of one run do not overlap. */
  readonly runs: readonly (readonly TableMeta[])[];
  /** Removes the downloaded files, as disposal does. */
  remove(): void;
}

/** The number of tables that are downloaded at once. */
const downloadCountMax = 4;
/** The number of bytes that are checksummed before the thread is yielded. */
const checkedSizeBytes = 1_048_576;

/** The source and the destination of a download. */
export interface FetchOptions {
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  /** If set, long checks yield the thread to other work. */
  readonly clock?: Clock;
  /** Skips the tables that have no tree key with this prefix. */
  readonly prefix?: string;
  readonly signal?: AbortSignal;
  /** Receives the size of each object, for progress reports. */
  onBytes?(sizeBytes: number): void;
}

/**
 * Downloads a segment and verifies it.
 *
 * @throws {ArchiveError} `object_damaged` if an object is corrupt or missing, and the store's errors.
 * @throws {StorageError} `disk_full` or `io` in the scratch directory.
 */
export async function fetchSegment(
  segment: Segment,
  options: FetchOptions,
): Promise<FetchedSegment> {
  const { scratch } = options;
  const tables: FetchedTable[] = [];
  const remove = () => removeTables(scratch, tables.map(({ meta }) => meta));
  const download = { ...options, tables };
  const files = { segment, tables, remove, [Symbol.dispose]: remove };
  const name = segmentName(segment);
  try {
    if (segment.job === undefined) {
      const metadata = await observed(options.store, name, () => fetchLog(segment, download));
      const runs = tables.map(({ meta }) => [meta]);
      return { ...files, backup: undefined, metadata, runs };
    }
    const backup = await fetchManifest(name, options.store);
    const wanted = backup.tables.filter(({ meta }) => overlaps(meta, options.prefix));
    await inParallel(wanted, downloadCountMax, (table) => fetchTable(name, table, download));
    const { rules, changes } = backup;
    const metadata = { clusterId: backup.cluster.clusterId, rules, ...changes && { changes } };
    return { ...files, backup, metadata, runs: runsOf(tables) };
  } catch (error) {
    remove();
    throw fetchFailure(name, error);
  }
}

/** Downloads one table of a backup, reads all its blocks, and removes it again. Returns the ID of its encryption key. */
export async function checkTable(
  folder: string,
  table: ArchivedTable,
  options: FetchOptions & SliceOptions,
): Promise<string> {
  const tables: FetchedTable[] = [];
  try {
    await fetchTable(folder, table, { ...options, tables });
    using reader = openTable(options.scratch, tables[0]);
    const slices = options.clock && new Slices(options.clock, options);
    for (const _ of reader.verifyBlocks()) await slices?.next();
    return reader.keyId;
  } catch (error) {
    throw fetchFailure(folder + table.name, error);
  } finally {
    removeTables(options.scratch, tables.map(({ meta }) => meta));
  }
}

/** Reads an object, and tells the store's observer if it is corrupt or missing. */
async function observed<Result>(
  store: ObjectStore,
  name: string,
  read: () => Promise<Result>,
): Promise<Result> {
  try {
    return await read();
  } catch (error) {
    const failure = isCorruption(error) ? fetchFailure(name, error) : error;
    if (failure instanceof ArchiveError && failure.code === "object_damaged") {
      store.observer?.onDamage({ name, reason: failure.message });
    }
    throw error;
  }
}

function fetchFailure(name: string, error: unknown): unknown {
  if (!isCorruption(error)) return asStorageError(error);
  return new ArchiveError("object_damaged", `Cannot use ${name}: ${error.message}`, {
    cause: error,
  });
}

/** Reads the manifest in a backup's folder. @throws {ArchiveError} `object_damaged` if it is corrupt or missing. */
export function fetchManifest(name: string, store: ObjectStore): Promise<Backup> {
  const path = `${name}manifest.json`;
  return observed(
    store,
    path,
    async () => decodeManifest(path, await fetchObject(path, { store })),
  );
}

/** Tells whether a table may have tree keys that begin with a prefix. */
export function overlaps({ smallestKey, largestKey }: TableMeta, prefix = ""): boolean {
  return smallestKey.slice(0, prefix.length) <= prefix && largestKey >= prefix;
}

/** Removes downloaded segments in time slices. There may be thousands, and on a busy disk each takes milliseconds. */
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

/** Removes table files, except those that a resumable scratch directory preserves. Missing files are ignored. */
export function removeTables(
  { disk, directory }: Pick<Scratch, "disk" | "directory">,
  tables: readonly TableMeta[],
): void {
  for (const { number } of tables) {
    // If a removal fails, the next `openScratch` cleans up.
    if (!staysInScratch(number)) removeQuietly(disk, `${directory}/${tableFileName(number)}`);
  }
}

/** A download in progress. It records each table in `tables`, so that a failure can remove them. */
interface Download extends FetchOptions {
  readonly tables: FetchedTable[];
}

async function fetchLog(segment: Segment, options: Download): Promise<SegmentMetadata> {
  const { scratch, tables } = options;
  const name = segmentName(segment);
  const bytes = await fetchObject(name, options);
  const number = scratch.reserve(1);
  const path = await writeTableFile(scratch, number, bytes);
  const given = { number, seed: segmentSeed(segment), keys: scratch.disk.keys };
  let meta: TableMeta;
  try {
    meta = withFile(scratch.disk, path, (file) => readTableMeta(file, given));
  } catch (error) {
    scratch.disk.remove(path);
    throw error;
  }
  const table: FetchedTable = { tree: 0, level: 0, meta };
  tables.push(table);
  using reader = openTable(scratch, table);
  const slices = options.clock && new Slices(options.clock);
  for (const _ of reader.verifyBlocks()) await slices?.next();
  const entry = reader.get(archiveSpace, versionMax) ?? reader.get(catalogMetadataKey, versionMax);
  if (entry === undefined) throw new ArchiveError("object_damaged", `${name} has no metadata`);
  const metadata = entry.source.subarray(entry.valueStart, entry.valueEnd);
  // The checksums have passed, so the JSON needs no validation.
  return JSON.parse(new TextDecoder().decode(metadata)) as SegmentMetadata;
}

function fetchTable(folder: string, table: ArchivedTable, options: Download): Promise<void> {
  return observed(options.store, folder + table.name, () => downloadTable(folder, table, options));
}

async function downloadTable(
  folder: string,
  { name, tree, level, crc32: wanted, meta: written }: ArchivedTable,
  options: Download,
): Promise<void> {
  const { scratch, tables, clock } = options;
  const meta = { ...written, number: scratch.numberOf(folder + name) };
  const path = `${scratch.directory}/${tableFileName(meta.number)}`;
  // An interrupted restore may have downloaded the table already.
  const existing = staysInScratch(meta.number) && scratch.disk.exists(path)
    ? readScratchFile(scratch, path)
    : undefined;
  if (existing === undefined || await checksumOf(existing, clock) !== wanted) {
    const bytes = await fetchObject(folder + name, options);
    const found = await checksumOf(bytes, clock);
    if (found !== wanted) {
      const message = `Cannot use ${folder}${name}: its checksum is ${found}, want ${wanted}`;
      throw new ArchiveError("object_damaged", message);
    }
    await writeTableFile(scratch, meta.number, bytes);
  } else {
    options.onBytes?.(existing.length);
  }
  const table: FetchedTable = { tree, level, meta };
  tables.push(table);
  // Opening the table checks it against the manifest's metadata.
  openTable(scratch, table).close();
}

/** Computes a CRC-32, yielding the thread between chunks. */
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

async function writeTableFile(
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

/** Opens a table, and sets its `keyId`. */
function openTable({ disk, directory }: Scratch, table: FetchedTable): SstableReader {
  const { meta } = table;
  const path = `${directory}/${tableFileName(meta.number)}`;
  const reader = SstableReader.open({ disk, path, meta, cache: new BlockCache(0) });
  table.keyId = reader.keyId;
  return reader;
}

/** Groups tables into sorted runs: one for each level of each tree. */
function runsOf(tables: readonly FetchedTable[]): TableMeta[][] {
  // The tables of level 0 overlap, so each is a run of its own.
  const runName = ({ tree, level, meta }: FetchedTable): string =>
    level === 0 ? `${tree} 0 ${meta.number}` : `${tree} ${level}`;
  return [...Map.groupBy(tables, runName).values()].map((run) =>
    run.map(({ meta }) => meta).sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1)
  );
}
