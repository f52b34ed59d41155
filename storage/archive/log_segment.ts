/**
 * Writes a log segment: one sstable with every write in a range of versions.
 *
 * Writes have the same form as in a tree. One extra entry holds the segment's metadata as JSON, so even the segment of
 * an idle cluster is a valid table. Its checksums are seeded with its name, so a renamed segment is detected as corrupt.
 *
 * @module
 */
import { EntryKind } from "../model/cursor.ts";
import { type RunCursor, RunMerge } from "../merge/run_merge.ts";
import { type Clock, DiskError, type SliceOptions, Slices, withFile } from "../env/mod.ts";
import { attempt } from "../model/errors.ts";
import { archiveSpace, type RetentionRule } from "../model/key_space.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { tableFileName } from "../sstable/table_footer.ts";
import { treeOptionsDefault } from "../model/options.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { seedOf, type Segment, segmentName } from "./segment.ts";
import type { Scratch } from "./scratch.ts";
import type { ContentEntry } from "../mvcc/range_content.ts";

/** A value or a tombstone, as a tree stores it. */
export type SegmentWrite = ContentEntry;

/** What a restore needs besides the writes. On disk. */
export interface SegmentMetadata {
  readonly clusterId: string;
  /** The retention rules at the end of the segment. */
  readonly rules: readonly RetentionRule[];
  /** The catalog changes in its version range, if there are any. */
  readonly changes?: CatalogChanges;
}

/**
 * The key of the metadata entry if it has catalog changes. A release without catalogs then finds no metadata and
 * refuses the segment, instead of restoring dropped keys.
 */
export const catalogMetadataKey = `${archiveSpace}2`;

/** Options for writing a log segment. */
export interface LogSegmentOptions {
  readonly scratch: Scratch;
  readonly clock: Clock;
  readonly metadata: SegmentMetadata;
}

/** The numbers of writes that are sorted, and that are added to the table, before the thread may be yielded. */
const sortBatchSize = 1_024;
const addBatchSize = 128;

/** Archived tables are only read sequentially and are billed by size, so they have large compressed blocks. */
export const archivedTableOptions = {
  ...treeOptionsDefault.table,
  blockSizeBytes: 65_536,
  // There are no point lookups, so the Bloom filter is as small as possible.
  filterBitsPerKey: 1,
  compression: "zstd",
} as const;

/** Returns the checksum seed of a log segment. It is the same in a pending log and in a long-term backup. */
export function segmentSeed(segment: Segment): number {
  return seedOf(segmentName({ ...segment, pendingLog: undefined }));
}

/**
 * Builds a log segment in a scratch file, and returns its content.
 *
 * @param fill Adds the writes. Keys must ascend, and the versions of one key descend.
 * @throws {StorageError} `disk_full`, `io`.
 */
export async function buildLogSegment(
  segment: Segment,
  { scratch, clock, metadata }: LogSegmentOptions,
  fill: (writer: SstableWriter) => Promise<void>,
): Promise<Uint8Array> {
  const { disk, directory } = scratch;
  const path = `${directory}/${tableFileName(scratch.reserve(1))}`;
  const writer = new SstableWriter({
    disk,
    isTemporary: true,
    path,
    tableNumber: segmentSeed(segment),
    options: archivedTableOptions,
  });
  try {
    const value = new TextEncoder().encode(JSON.stringify(metadata));
    const key = metadata.changes === undefined ? archiveSpace : catalogMetadataKey;
    writer.add(key, segment.to, EntryKind.value, value, 0, value.length);
    await fill(writer);
    await writer.finish({ pause: () => clock.yield() });
  } catch (error) {
    writer.abandon();
    throw error;
  }
  return attempt(() => {
    const bytes = readScratchFile(scratch, path);
    disk.remove(path);
    return bytes;
  });
}

/**
 * Returns the content of a log segment. It works in time slices, so that requests are not delayed.
 *
 * @param writes All writes in the segment's range, in any order. Duplicates are removed.
 * @throws {StorageError} `disk_full`, `io`.
 */
export function writeLogSegment(
  segment: Segment,
  writes: readonly SegmentWrite[],
  options: LogSegmentOptions & SliceOptions,
): Promise<Uint8Array> {
  const slices = new Slices(options.clock, options);
  return buildLogSegment(segment, options, async (writer) => {
    for (const _ of addSorted(writer, writes)) await slices.next();
  });
}

/** Sorts writes in small batches, and merges those into the table. One large sort would block the thread. */
function* addSorted(writer: SstableWriter, writes: readonly SegmentWrite[]): Generator<void> {
  const runs: SortedWrites[] = [];
  for (let start = 0; start < writes.length; start += sortBatchSize) {
    runs.push(new SortedWrites(writes.slice(start, start + sortBatchSize)));
    yield;
  }
  const merge = new RunMerge(runs);
  let last: SegmentWrite | undefined;
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    const { write } = merge.cursor;
    const { key, version, kind, value } = write;
    if (key === last?.key && version === last.version) continue;
    writer.add(key, version, kind, value, 0, value.length);
    last = write;
    if (count % addBatchSize === 0) yield;
  }
}

/** A sorted batch of writes, as an input of `RunMerge`. */
class SortedWrites implements RunCursor {
  readonly #writes: readonly SegmentWrite[];
  #at = 0;

  /** @param writes At least one; sorted in place. */
  constructor(writes: SegmentWrite[]) {
    this.#writes = writes.sort((left, right) =>
      left.key === right.key ? right.version - left.version : left.key < right.key ? -1 : 1
    );
  }

  get write(): SegmentWrite {
    return this.#writes[this.#at];
  }

  get isValid(): boolean {
    return this.#at < this.#writes.length;
  }

  get key(): string {
    return this.write.key;
  }

  get version(): number {
    return this.write.version;
  }

  next(): void {
    this.#at++;
  }
}

/** Reads a file of the scratch folder. @throws {DiskError} */
export function readScratchFile({ disk }: Scratch, path: string): Uint8Array {
  return withFile(disk, path, (file) => {
    const bytes = new Uint8Array(file.sizeBytes());
    const count = file.readSync(bytes, 0);
    if (count === bytes.length) return bytes;
    throw new DiskError("io", `Cannot read ${path}: it ends at ${count} of ${bytes.length} bytes`);
  });
}
