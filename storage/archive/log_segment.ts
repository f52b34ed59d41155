/**
 * A piece of the log: one sstable with every write in a span of versions.
 *
 * A write stands in it as in the tree: key, version, and value or tombstone. One more entry, under a tag of
 * its own, says what else is to know; so no piece is empty. Its checksums begin with the name of the piece:
 * one that was swapped, or is another cluster's, fails at its first block.
 *
 * @module
 */
import { EntryKind } from "../model/cursor.ts";
import { type RunCursor, RunMerge } from "../merge/run_merge.ts";
import { type Clock, DiskError, Slices, withFile } from "../env/mod.ts";
import { attempt } from "../model/errors.ts";
import { archiveSpace, type RetentionRule } from "../model/key_space.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { tableFileName } from "../sstable/table_footer.ts";
import { type Compression, treeOptionsDefault } from "../model/options.ts";
import type { CatalogChanges } from "./catalog_changes.ts";
import { seedOf, type Segment, segmentName } from "./segment.ts";
import type { Scratch } from "./scratch.ts";
import type { ContentEntry } from "../mvcc/range_content.ts";

/** A write of a user key or of an entry of links, as it stands in the tree. */
export type SegmentWrite = ContentEntry;

/** The facts that a piece of the log has besides its writes. */
export interface SegmentMetadata {
  readonly clusterId: string;
  /** The retention rules as of the end of the piece. */
  readonly rules: readonly RetentionRule[];
  /** Those of its span; left out if there is none. */
  readonly changes?: CatalogChanges;
}

/** The key of a note with changes. An older program finds no note then, and restores nothing from the piece. */
export const catalogMetadataKey = `${archiveSpace}2`;

/** Options of a piece that is written. */
export interface LogSegmentOptions {
  readonly scratch: Scratch;
  readonly metadata: SegmentMetadata;
  /** zstd by default. */
  readonly compression?: Compression;
}

/** Writes that are sorted in one step, and that are added in one. */
const sortedCount = 1_024;
const addedCount = 128;

/** The table options of all that goes into an archive: read from start to end, and paid for by the byte. */
export const archivedTableOptions = {
  ...treeOptionsDefault.table,
  blockSizeBytes: 65_536,
  // Nobody looks for single keys.
  filterBitsPerKey: 1,
  compression: "zstd",
} as const;

/** Returns the seed of a log piece's checksums. A copy that is kept has that of the original. */
export function segmentSeed(segment: Segment): number {
  return seedOf(segmentName({ ...segment, pendingLog: undefined }));
}

/** Writes a piece of the log from its writes in order. Ends with `finish` or `abandon`. */
export class LogSegmentWriter {
  readonly #scratch: Scratch;
  readonly #path: string;
  readonly #writer: SstableWriter;

  /** @throws {StorageError} `disk_full`, `io`: so do the calls. */
  constructor(segment: Segment, { scratch, metadata, compression = "zstd" }: LogSegmentOptions) {
    const { disk, directory } = scratch;
    this.#scratch = scratch;
    this.#path = `${directory}/${tableFileName(scratch.reserve(1))}`;
    this.#writer = new SstableWriter({
      disk,
      isTemporary: true,
      path: this.#path,
      tableNumber: segmentSeed(segment),
      options: { ...archivedTableOptions, compression },
    });
    const value = new TextEncoder().encode(JSON.stringify(metadata));
    const key = metadata.changes === undefined ? archiveSpace : catalogMetadataKey;
    this.#writer.add(key, segment.to, EntryKind.value, value, 0, value.length);
  }

  /** Adds a write: key ascending, then version descending. */
  add(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    this.#writer.add(key, version, kind, source, start, end);
  }

  /** Returns the bytes of the piece. Nothing is left in the scratch folder. */
  async finish(options: { pause?: () => Promise<void> } = {}): Promise<Uint8Array> {
    const { disk } = this.#scratch;
    await this.#writer.finish(options);
    return attempt(() => {
      const bytes = readScratchFile(this.#scratch, this.#path);
      disk.remove(this.#path);
      return bytes;
    });
  }

  /** Gives the piece up, after a failure. */
  abandon(): void {
    this.#writer.abandon();
  }
}

/**
 * Returns the bytes of a piece of the log. Lets requests in between.
 *
 * @param writes Every write of a user key in the span of the piece, in any order. One may come twice.
 * @param options `threadShare` is the part of the time that it may take; all by default.
 * @throws {StorageError} `disk_full`, `io`.
 */
export async function writeLogSegment(
  segment: Segment,
  writes: readonly SegmentWrite[],
  options: LogSegmentOptions & { readonly clock: Clock; readonly threadShare?: number },
): Promise<Uint8Array> {
  const { clock } = options;
  const slices = new Slices(clock, options);
  const writer = new LogSegmentWriter(segment, options);
  try {
    for (const _ of addSorted(writer, writes)) await slices.next();
    return await writer.finish({ pause: () => clock.yield() });
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

/** Adds writes in order, each once. One step takes less than a millisecond. */
function* addSorted(writer: LogSegmentWriter, writes: readonly SegmentWrite[]): Generator<void> {
  const runs: SortedWrites[] = [];
  for (let start = 0; start < writes.length; start += sortedCount) {
    runs.push(new SortedWrites(writes.slice(start, start + sortedCount)));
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
    if (count % addedCount === 0) yield;
  }
}

/** Some writes in order, as a run of a merge. */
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
