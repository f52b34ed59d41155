/**
 * Merges downloaded segments into one stream, sorted by key and then by descending version. Restores, standbys,
 * incremental backups and log consolidation all read segments this way.
 *
 * Each step of a route contributes only its entries with `after < version ≤ to`. Segments may therefore overlap, or
 * extend beyond the target. A write that several of them contain is returned once.
 *
 * The inputs are sorted runs of tables, each with one table open at a time. If there are more than 64, the smallest are
 * first merged in the scratch directory, which bounds memory and open files for a route of any length.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import { totalSizeBytes } from "../merge/picker.ts";
import { RunMerge } from "../merge/run_merge.ts";
import { type Cursor, versionMax } from "../model/cursor.ts";
import { type Clock, type SliceOptions, Slices } from "../env/mod.ts";
import { carriedKeys, lockSpace, requestKeys, requestMemoryMicros } from "../model/key_space.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import { hiddenThrough, hidesAll } from "../mvcc/drops.ts";
import { type TreeOptions, treeOptionsDefault } from "../model/options.ts";
import { type FetchedSegment, removeTables } from "./fetched_segment.ts";
import { RunWriter } from "./run_writer.ts";
import type { Scratch } from "./scratch.ts";
import type { Bounds } from "../reads/range_size.ts";

/** A downloaded segment, and the versions (after, to] that are read from it. */
export interface MergeStep {
  readonly fetched: Pick<FetchedSegment, "runs">;
  readonly after: number;
  readonly to: number;
}

/** Options of a merge. */
export interface MergeOptions extends SliceOptions {
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** Whether to return only the newest entry of each key, which may be a tombstone, or every write. */
  readonly keeps: "newest" | "all";
  /** Dropped prefixes. Tables that they hide entirely are skipped, and other hidden entries have `isDropped` set. */
  readonly drops?: readonly Drop[];
  /** The tree keys to read. By default, user keys and the records of links and leases. */
  readonly range?: Bounds;
  /** Receives the size of the keys and values merged since the last call, for progress reports. */
  onMerged?(sizeBytes: number): void;
  /** Receives each table that the merge skips or has read to its end, so that the caller can free its space. */
  onConsumed?(table: TableMeta): void;
}

/** The maximum number of runs in one merge. */
export const runCountMax = 64;

/** How background work on an archive shares a node's thread with requests. */
export const jobSlices = { threadShare: 0.25, isUnlimitedWhenQuiet: true } as const;

/** The number of entries between two checks of whether to yield the thread. */
export const entriesPerStep = 128;

/** The merged bytes between two progress reports. */
const reportedSizeBytes = 262_144;

/** Sorted tables that do not overlap, and the versions (after, to] that are read from them. */
interface Run {
  readonly tables: readonly TableMeta[];
  readonly after: number;
  readonly to: number;
}

/** An iterator over the entries of several segments. */
export class SegmentMerge {
  /** Points to the current entry; undefined at the end. The caller must not move it. */
  cursor: Cursor | undefined;
  readonly #merge: RunMerge;
  readonly #cursors: readonly SegmentRun[];
  readonly #keepsNewest: boolean;
  readonly #drops: readonly Drop[];
  readonly #onClose: () => void;
  readonly #onMerged: MergeOptions["onMerged"];
  #unreportedBytes = 0;

  private constructor(
    runs: readonly Run[],
    { scratch, keeps, drops = [], range = carriedKeys, onMerged, onConsumed }: MergeOptions,
    onClose: () => void,
  ) {
    const cursors: SegmentRun[] = [];
    try {
      for (const run of runs) {
        const cursor = new SegmentRun(run, { scratch, range, onConsumed });
        cursors.push(cursor);
        cursor.start();
      }
    } catch (error) {
      for (const cursor of cursors) cursor.close();
      throw error;
    }
    this.#cursors = cursors;
    this.#merge = new RunMerge(cursors);
    this.#keepsNewest = keeps === "newest";
    this.#drops = drops;
    this.#onClose = onClose;
    this.#onMerged = onMerged;
    this.cursor = this.#merge.cursor;
  }

  /**
   * Opens a merge, which the caller must close.
   *
   * @param steps In the order of the route.
   * @throws {StorageError} `corruption`, `disk_full` or `io` in the scratch directory, as does `next`.
   */
  static async open(steps: readonly MergeStep[], options: MergeOptions): Promise<SegmentMerge> {
    const { scratch, drops = [], range = carriedKeys } = options;
    const isRelevant = (after: number, to: number) => (meta: TableMeta) =>
      meta.newestVersion > after && meta.oldestVersion <= to &&
      meta.largestKey >= range.start && meta.smallestKey < range.end &&
      !hidesAll(drops, meta, versionMax);
    const runs: Run[] = steps.toReversed().flatMap(({ fetched, after, to }) =>
      fetched.runs.map((tables) => ({ tables: tables.filter(isRelevant(after, to)), after, to }))
    ).filter(({ tables }) => tables.length > 0);
    for (const { fetched, after, to } of steps) {
      for (const meta of fetched.runs.flat()) {
        if (!isRelevant(after, to)(meta)) options.onConsumed?.(meta);
      }
    }
    const intermediate: TableMeta[] = [];
    const removeIntermediate = () => removeTables(scratch, intermediate);
    try {
      while (runs.length > runCountMax) {
        // The smallest first, so that few bytes are written twice.
        runs.sort((left, right) => totalSizeBytes(left.tables) - totalSizeBytes(right.tables));
        const smallest = runs.splice(0, Math.min(runCountMax, runs.length - runCountMax + 1));
        const tables = await new SegmentMerge(smallest, options, () => {}).write(
          options,
          treeOptionsDefault,
        );
        intermediate.push(...tables);
        if (tables.length > 0) runs.push({ tables, after: -1, to: versionMax });
      }
      return new SegmentMerge(runs, options, removeIntermediate);
    } catch (error) {
      removeIntermediate();
      throw error;
    }
  }

  /** Writes all entries as one run in the scratch folder, and closes the merge. */
  async write(options: MergeOptions, treeOptions: TreeOptions): Promise<readonly TableMeta[]> {
    const { scratch } = options;
    const nextNumber = () => scratch.reserve(1);
    const writer = new RunWriter(scratch, { nextNumber, options: treeOptions });
    return await writer.write(() => copyEntries(this, writer, options)).finally(() => this.close());
  }

  /** True if a drop hides the current entry. `next` does not skip those, because millions in a row would block it. */
  get isDropped(): boolean {
    const { cursor } = this;
    return this.#drops.length > 0 && cursor !== undefined &&
      cursor.version <= hiddenThrough(this.#drops, cursor.key, versionMax);
  }

  /** Advances past the current entry and its duplicates, or with `keeps: "newest"` to the next key. */
  next(): void {
    const merge = this.#merge;
    let { cursor } = merge;
    if (cursor === undefined) return;
    const { key, version } = cursor;
    do {
      this.#unreportedBytes += key.length + cursor.valueEnd - cursor.valueStart;
      merge.next();
      cursor = merge.cursor;
    } while (
      cursor !== undefined && (this.#keepsNewest || cursor.version === version) &&
      cursor.key === key
    );
    this.cursor = cursor;
    if (cursor !== undefined && this.#unreportedBytes < reportedSizeBytes) return;
    this.#onMerged?.(this.#unreportedBytes);
    this.#unreportedBytes = 0;
  }

  /** Closes all files. It may be called twice. */
  close(): void {
    for (const cursor of this.#cursors) cursor.close();
    this.#onClose();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/**
 * Opens a merge of the idempotency records along a route that have not expired at its end. They sort after all other
 * entries, and an ordinary merge leaves them out. A record holds the result of a client's request for ten minutes, and
 * is archived so that a promoted standby can respond to a retry without applying the request twice.
 */
export function mergeIdempotencyRecords(
  steps: readonly MergeStep[],
  options: Omit<MergeOptions, "keeps" | "range" | "drops">,
): Promise<SegmentMerge> {
  const expired = (steps.at(-1)?.to ?? 0) - requestMemoryMicros - 1;
  const recent = steps.map((step) => ({ ...step, after: Math.max(step.after, expired) }));
  return SegmentMerge.open(recent, { ...options, keeps: "all", range: requestKeys });
}

/** Copies the entries that no drop hides, in time slices. */
export async function copyEntries(
  merge: SegmentMerge,
  writer: RunWriter,
  options: Pick<MergeOptions, "clock"> & SliceOptions,
): Promise<void> {
  const slices = new Slices(options.clock, options);
  for (let count = 1; merge.cursor !== undefined; merge.next(), count++) {
    if (count % entriesPerStep === 0) await slices.next();
    if (merge.isDropped) continue;
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    if (writer.isFullBefore(key)) await writer.endTable();
    writer.add(key, version, kind, source, valueStart, valueEnd);
  }
}

/** A forward cursor over the entries of one run that lie in its version range and in the merge's key range. */
class SegmentRun extends BlockCursor {
  readonly #run: Run;
  readonly #scratch: Scratch;
  readonly #range: Bounds;
  readonly #onConsumed: MergeOptions["onConsumed"];
  /** The index of the open table within the run. */
  #tableIndex = -1;
  #reader: SstableReader | undefined;
  #blockIndex = 0;

  constructor(
    run: Run,
    { scratch, range, onConsumed }: Pick<MergeOptions, "scratch" | "onConsumed"> & {
      range: Bounds;
    },
  ) {
    super();
    this.#run = run;
    this.#scratch = scratch;
    this.#range = range;
    this.#onConsumed = onConsumed;
  }

  /** Moves to the first matching entry. */
  start(): void {
    const reader = this.#openNext();
    if (reader === undefined) return;
    const { start } = this.#range;
    const { index } = reader;
    this.#blockIndex = Math.min(index.find(start, versionMax), index.blockCount - 1);
    this.setBlock(reader.loadBlock(this.#blockIndex, false));
    super.seek(start, versionMax);
    this.#skipUnwanted();
  }

  override next(): void {
    super.next();
    this.#skipUnwanted();
  }

  close(): void {
    this.isValid = false;
    this.#reader?.close();
    this.#reader = undefined;
  }

  /** Skips to the next matching entry, unless the cursor is on one. Transaction locks are never restored. */
  #skipUnwanted(): void {
    const { after, to } = this.#run;
    const { end } = this.#range;
    for (;;) {
      if (!this.isValid) {
        if (!this.#enterNextBlock()) return;
      } else if (this.key >= end) {
        return this.close();
      } else if (this.version > after && this.version <= to && this.key[0] !== lockSpace) {
        return;
      } else {
        super.next();
      }
    }
  }

  #enterNextBlock(): boolean {
    let reader = this.#reader;
    if (reader !== undefined && ++this.#blockIndex === reader.index.blockCount) {
      this.#blockIndex = 0;
      reader = this.#openNext();
    }
    if (reader === undefined) return false;
    this.setBlock(reader.loadBlock(this.#blockIndex, false));
    super.seekToFirst();
    return true;
  }

  #openNext(): SstableReader | undefined {
    this.close();
    if (this.#tableIndex >= 0) this.#onConsumed?.(this.#run.tables[this.#tableIndex]);
    const meta = this.#run.tables[++this.#tableIndex];
    if (meta === undefined) return undefined;
    const { disk, directory } = this.#scratch;
    const path = `${directory}/${tableFileName(meta.number)}`;
    return this.#reader = SstableReader.open({ disk, path, meta, cache: new BlockCache(0) });
  }
}
