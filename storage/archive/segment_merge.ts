/**
 * The merge of fetched pieces: the entries of user keys and of links in key order, the newest of each key first.
 *
 * An entry of a step counts only if `after < version ≤ to` of that step. So pieces may overlap, come twice, and
 * have more than their names say; the same write from two of them comes once.
 *
 * Each run has one table open at a time. More than 64 runs are first merged into fewer, in the scratch folder:
 * so memory and open files are bounded, however long the way is.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import { RunMerge } from "../merge/run_merge.ts";
import { type Cursor, versionMax } from "../model/cursor.ts";
import { type Clock, Slices } from "../env/mod.ts";
import { carriedKeys, lockSpace } from "../model/key_space.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import { hiddenThrough, hidesAll } from "../mvcc/drops.ts";
import { type TreeOptions, treeOptionsDefault } from "../model/options.ts";
import { type FetchedSegment, removeTables } from "./fetched_segment.ts";
import { RunWriter } from "./run_writer.ts";
import type { Scratch } from "./scratch.ts";

/** A fetched piece, and the versions that are taken from it: those in (after, to]. */
export interface MergeStep {
  readonly fetched: Pick<FetchedSegment, "runs">;
  readonly after: number;
  readonly to: number;
}

/** A range of tree keys that excludes its end. */
export interface TreeKeyRange {
  readonly start: string;
  readonly end: string;
}

/** Options of a merge. */
export interface MergeOptions {
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** The part of the time that the merge may take from other work; all by default. */
  readonly threadShare?: number;
  /** The newest entry of each key, also if it is a tombstone; or every write. */
  readonly keeps: "newest" | "all";
  /** Entries that these hide may be left out. For those that are not, `isDropped` is true. */
  readonly drops?: readonly Drop[];
  /** All user keys and entries of links by default. */
  readonly range?: TreeKeyRange;
  readonly signal?: AbortSignal;
}

/** Runs that are merged at once. */
export const runCountMax = 64;

/** The part of the time that jobs on an archive take from requests. */
export const jobThreadShare = 0.25;

/** Entries between two looks at the clock. */
export const entriesPerStep = 128;

/** Sorted tables without a common key, and what counts of them. */
interface Run {
  readonly tables: readonly TableMeta[];
  readonly after: number;
  readonly to: number;
}

/** The entries of some pieces as one sequence. */
export class SegmentMerge {
  /** Points to the current entry; undefined at the end. The caller must not move it. */
  cursor: Cursor | undefined;
  readonly #merge: RunMerge;
  readonly #cursors: readonly SegmentRun[];
  readonly #keepsNewest: boolean;
  readonly #drops: readonly Drop[];
  readonly #onClose: () => void;

  private constructor(
    runs: readonly Run[],
    { scratch, keeps, drops = [], range = carriedKeys }: MergeOptions,
    onClose: () => void,
  ) {
    const cursors: SegmentRun[] = [];
    try {
      for (const run of runs) {
        const cursor = new SegmentRun(run, { scratch, range });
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
    this.cursor = this.#merge.cursor;
  }

  /**
   * Begins a merge. It must be closed.
   *
   * @param steps In the order of the route.
   * @throws {StorageError} `corruption`, `disk_full`, `io` of the scratch folder: so does `next`.
   */
  static async open(steps: readonly MergeStep[], options: MergeOptions): Promise<SegmentMerge> {
    const { scratch, drops = [], range = carriedKeys } = options;
    const counts = (after: number, to: number) => (meta: TableMeta) =>
      meta.newestVersion > after && meta.oldestVersion <= to &&
      meta.largestKey >= range.start && meta.smallestKey < range.end &&
      !hidesAll(drops, meta, versionMax);
    const runs: Run[] = steps.toReversed().flatMap(({ fetched, after, to }) =>
      fetched.runs.map((tables) => ({ tables: tables.filter(counts(after, to)), after, to }))
    ).filter(({ tables }) => tables.length > 0);
    const made: TableMeta[] = [];
    const removeMade = () => removeTables(scratch, made);
    try {
      while (runs.length > runCountMax) {
        // The smallest first, so that few bytes are written twice.
        runs.sort((left, right) => sizeBytesOf(left) - sizeBytesOf(right));
        const few = runs.splice(0, Math.min(runCountMax, runs.length - runCountMax + 1));
        const tables = await SegmentMerge.#join(few, options);
        made.push(...tables);
        if (tables.length > 0) runs.push({ tables, after: -1, to: versionMax });
      }
      return new SegmentMerge(runs, options, removeMade);
    } catch (error) {
      removeMade();
      throw error;
    }
  }

  /** Merges some runs into one, in the scratch folder. */
  static async #join(runs: readonly Run[], options: MergeOptions): Promise<readonly TableMeta[]> {
    return await new SegmentMerge(runs, options, () => {}).write(options, treeOptionsDefault);
  }

  /** Writes all entries as one run in the scratch folder, and closes the merge. */
  async write(options: MergeOptions, treeOptions: TreeOptions): Promise<readonly TableMeta[]> {
    const { scratch } = options;
    const nextNumber = () => scratch.reserve(1);
    const writer = new RunWriter(scratch, { nextNumber, options: treeOptions });
    try {
      await copyEntries(this, writer, options);
      return await writer.finish();
    } catch (error) {
      await writer.abandon();
      throw error;
    } finally {
      this.close();
    }
  }

  /** True if a drop hides the current entry. The caller passes it: there may be millions in a row. */
  get isDropped(): boolean {
    const { cursor } = this;
    return this.#drops.length > 0 && cursor !== undefined &&
      cursor.version <= hiddenThrough(this.#drops, cursor.key, versionMax);
  }

  /** Goes to the next entry that counts. Only if `cursor` is defined. */
  next(): void {
    const merge = this.#merge;
    let { cursor } = merge;
    if (cursor === undefined) return;
    const { key, version } = cursor;
    do {
      merge.next();
      cursor = merge.cursor;
    } while (
      cursor !== undefined && (this.#keepsNewest || cursor.version === version) &&
      cursor.key === key
    );
    this.cursor = cursor;
  }

  /** Closes all files. Harmless the second time. */
  close(): void {
    for (const cursor of this.#cursors) cursor.close();
    this.#onClose();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** Copies the entries of a merge that no drop hides. Lets others work in between. */
export async function copyEntries(
  merge: SegmentMerge,
  writer: RunWriter,
  options: Pick<MergeOptions, "clock" | "threadShare" | "signal">,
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

function sizeBytesOf({ tables }: Run): number {
  return tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
}

/** The entries of a run that count, on the way forward. Has one table open at a time. */
class SegmentRun extends BlockCursor {
  readonly #run: Run;
  readonly #scratch: Scratch;
  readonly #range: TreeKeyRange;
  /** The open table, and the block of the current entry. */
  #slot = -1;
  #reader: SstableReader | undefined;
  #blockIndex = 0;

  constructor(run: Run, { scratch, range }: { scratch: Scratch; range: TreeKeyRange }) {
    super();
    this.#run = run;
    this.#scratch = scratch;
    this.#range = range;
  }

  /** Goes to the first entry that counts. */
  start(): void {
    const reader = this.#openNext();
    if (reader === undefined) return;
    const { start } = this.#range;
    const { index } = reader;
    this.#blockIndex = Math.min(index.find(start, versionMax), index.blockCount - 1);
    this.setBlock(reader.loadBlock(this.#blockIndex, false));
    super.seek(start, versionMax);
    this.#settle();
  }

  override next(): void {
    super.next();
    this.#settle();
  }

  close(): void {
    this.isValid = false;
    this.#reader?.close();
    this.#reader = undefined;
  }

  /** Goes on to an entry that counts, if the cursor is not on one. */
  #settle(): void {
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
    const meta = this.#run.tables[++this.#slot];
    if (meta === undefined) return undefined;
    const { disk, directory } = this.#scratch;
    const path = `${directory}/${tableFileName(meta.number)}`;
    return this.#reader = SstableReader.open({ disk, path, meta, cache: new BlockCache(0) });
  }
}
