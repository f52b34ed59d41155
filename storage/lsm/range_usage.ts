/**
 * The bytes of a range that a read can still reach, as they are stored.
 *
 * An entry is _live_ while it is the current value of its key, and _retained_ from then until its horizon passes. Any
 * other entry counts for nothing, whether or not VACUUM has removed it.
 *
 * Memtables and small ranges are read completely. In larger ranges, entries at evenly spaced offsets stand for the
 * others. That estimate is exact if all entries are in the same state.
 *
 * @module
 */
import { type Slices, sumBy } from "../env/mod.ts";
import { type Cursor, EntryKind, versionMax } from "../model/cursor.ts";
import { type Horizons, indexSpace, keyOfOwner } from "../model/key_space.ts";
import { dropsOf, dropsOver } from "../mvcc/drops.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import { horizonOf, ruleOf } from "../mvcc/retention.ts";
import { CursorMover } from "../reads/cursor_mover.ts";
import { MergeCursor } from "../reads/merge_cursor.ts";
import { type Bounds, offsetOf } from "../reads/range_size.ts";
import { readWithoutBlocking } from "../reads/read_ahead.ts";
import { ReadTask } from "../reads/read_task.ts";
import { SstableCursor } from "../reads/sstable_cursor.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { runsInside, type TableRun } from "./engine_reads.ts";
import type { Tree } from "./tree.ts";

/** The readable bytes of some ranges, and when they change without a write. */
export interface RangeUsage {
  readonly liveBytes: number;
  readonly retainedBytes: number;
  /** The version at which the first live entry expires; `Infinity` if none does. */
  readonly expiryVersion: number;
  /** The horizon that releases the first retained entry; `Infinity` if none will. */
  readonly releaseVersion: number;
  /** True if a part is in memtables, and may shrink when it is flushed and compressed. */
  readonly isInMemory: boolean;
  /** The work of the measurement, in entries read. */
  readonly cost: number;
}

/** What to measure, and as of when. */
export interface UsageRequest {
  /** Of user keys or index entries. */
  readonly ranges: readonly Bounds[];
  /** Entries up to this version do not count. */
  readonly after?: number;
  /** Values that expire by this version are not live. */
  readonly version: number;
  /** May be ahead of the applied ones, which an idle tree does not advance. */
  readonly horizons: Horizons;
  /** A range that stores this much gets a larger sample. */
  readonly preciseFromBytes: number;
  readonly slices: Slices;
}

type Entry = Pick<Cursor, "key" | "version" | "kind" | "source" | "valueStart" | "valueEnd">;

const roughSampleCount = 64;
const preciseSampleCountMin = 128;
const preciseSampleCountMax = 2_048;
/** Bounds the reads of a larger sample, if blocks are large. */
const sampledBytesMax = 32 * 1_048_576;
/** With fewer steps of a sample in the limit, chance alone could exceed it. */
const stepsPerLimitMin = 16;
/** A sampled entry costs as much as reading this many blocks in order. */
const blocksPerSample = 2;
const costPerSample = 64;
const bytesPerCost = 512;
const costPerStep = 64;

/** Measures ranges. @throws {StorageError} `corruption`, `io`, `closed`. */
export async function rangeUsage(tree: Tree, request: UsageRequest): Promise<RangeUsage> {
  const tally = new Tally(request, tree.options.table.expiryFlag);
  for (const range of request.ranges) {
    tree.lifecycle.check();
    using set = tree.files.current.hold();
    const runs = runsInside(set, range);
    const scan = new RangeScan(tree, { range, runs, tally, slices: request.slices });
    const spans = await readWithoutBlocking(() =>
      runs.flatMap(({ tables }) => tables.map((table) => table.blocksIn(range)))
    );
    const blockCount = sumBy(spans, ({ count }) => count);
    const sizeBytes = sumBy(spans, (span) => span.sizeBytes);
    const affordedCount = Math.ceil(blockCount * sampledBytesMax / Math.max(1, sizeBytes));
    const sampleCount = sizeBytes < request.preciseFromBytes
      ? roughSampleCount
      : Math.min(preciseSampleCountMax, Math.max(preciseSampleCountMin, affordedCount));
    const isSmall = blockCount <= blocksPerSample * sampleCount;
    await scan.read(isSmall ? runs : []);
    if (!isSmall) await scan.sample(sampleCount, request.preciseFromBytes / stepsPerLimitMin);
  }
  return tally;
}

/** Reads one range of a fixed set of memtables and tables. */
class RangeScan {
  readonly #tree: Tree;
  readonly #memory: readonly Cursor[];
  readonly #lastVersion: number;
  readonly #range: Bounds;
  readonly #runs: readonly TableRun[];
  readonly #tally: Tally;
  readonly #slices: Slices;

  constructor(
    tree: Tree,
    parts: { range: Bounds; runs: readonly TableRun[]; tally: Tally; slices: Slices },
  ) {
    this.#tree = tree;
    this.#memory = tree.memtables.cursors();
    this.#lastVersion = tree.memtables.applied.lastVersion;
    this.#range = parts.range;
    this.#runs = parts.runs;
    this.#tally = parts.tally;
    this.#slices = parts.slices;
  }

  /** Counts every entry in the memtables and in some runs. */
  async read(runs: readonly TableRun[]): Promise<void> {
    const { start, end } = this.#range;
    const tally = this.#tally;
    const stored = runs.map(({ tables }) => new SstableCursor(tables, { end, fillCache: false }));
    const cursor = new MergeCursor([...this.#memory, ...stored]);
    const task = new ReadTask({ slices: this.#slices, check: () => this.#tree.lifecycle.check() });
    using mover = new CursorMover(cursor, task, { start, end });
    let [lastKey, newerCount, nextVersion] = ["", 0, Infinity];
    let pausedCost = tally.cost;
    for (const _ of mover.seek(start, versionMax)) await task.pause();
    while (cursor.isValid && cursor.key < end) {
      if (cursor.version <= this.#lastVersion) {
        if (cursor.key !== lastKey) [lastKey, newerCount, nextVersion] = [cursor.key, 0, Infinity];
        const table: SstableCursor | undefined = stored[cursor.rank - this.#memory.length];
        const sizeBytes = table?.storedBytes ??
          cursor.key.length + cursor.valueEnd - cursor.valueStart;
        const isCounted = tally.add(cursor, sizeBytes, { nextVersion, newerCount: newerCount++ });
        tally.isInMemory ||= isCounted && table === undefined;
        nextVersion = cursor.version;
      }
      tally.cost += 1 + (cursor.valueEnd - cursor.valueStart) / bytesPerCost;
      for (const _ of mover.next()) await task.pause();
      if (tally.cost - pausedCost < costPerStep) continue;
      pausedCost = tally.cost;
      await this.#pause();
    }
  }

  /** Estimates the entries in the tables from a sample. With larger steps than `stepBytesMax`, it takes a lower bound. */
  async sample(count: number, stepBytesMax: number): Promise<void> {
    const { liveBytes, retainedBytes } = this.#tally;
    const parts: { table: SstableReader; run: number; start: number; end: number }[] = [];
    for (const [run, { tables }] of this.#runs.entries()) {
      for (const table of tables) {
        const [start, end] = await readWithoutBlocking(() =>
          [this.#range.start, this.#range.end].map((key) => offsetOf(table, key))
        );
        parts.push({ table, run, start, end });
      }
    }
    const stepBytes = sumBy(parts, ({ start, end }) => end - start) / count;
    let [passedBytes, drawnCount] = [0, 0];
    for (const { table, run, start, end } of parts) {
      for (; drawnCount < count; drawnCount++) {
        // An irregular place within each step, so that a periodic layout does not bias the sample.
        const place = (drawnCount + (drawnCount + 1) * Math.SQRT2 % 1) * stepBytes;
        const offset = start + place - passedBytes;
        if (offset >= end) break;
        const entry = await readWithoutBlocking(() => this.#entryAt(table, offset));
        if (entry === undefined) continue;
        this.#tally.add(entry, stepBytes, await this.#newerThan(entry, run));
        this.#tally.cost += costPerSample + (entry.valueEnd - entry.valueStart) / bytesPerCost;
        await this.#pause();
      }
      passedBytes += end - start;
    }
    if (stepBytes <= stepBytesMax) return;
    // Two standard deviations, which are 0 if all entries are in the same state.
    const marginOf = (sizeBytes: number): number => {
      const othersBytes = Math.max(0, Math.round(count - sizeBytes / stepBytes)) * stepBytes;
      return Math.min(sizeBytes, 2 * Math.sqrt(sizeBytes * othersBytes / count));
    };
    this.#tally.liveBytes -= marginOf(this.#tally.liveBytes - liveBytes);
    this.#tally.retainedBytes -= marginOf(this.#tally.retainedBytes - retainedBytes);
  }

  /** Returns the entry of the range that is nearest to an offset, within that block. */
  #entryAt(table: SstableReader, offset: number): Entry | undefined {
    const block = table.index.firstFrom(Math.floor(offset) + 1) - 1;
    const handle = table.handleOf(block);
    const loaded = table.loadBlock(block, false);
    const position = (offset - handle.offset) / handle.sizeBytes * loaded.entriesEnd;
    const cursor = new BlockCursor();
    cursor.setBlock(loaded);
    let entry: Entry | undefined;
    cursor.seek(this.#range.start, versionMax);
    for (; cursor.isValid && cursor.key < this.#range.end; cursor.next()) {
      const { key, version, kind, source, valueStart, valueEnd } = cursor;
      entry = { key, version, kind, source, valueStart, valueEnd };
      if (valueEnd > position) break;
    }
    return entry;
  }

  /** Finds the later versions of an entry, as far as its retention rule counts them. */
  async #newerThan({ key, version }: Entry, run: number): Promise<Newer> {
    const stored = this.#runs.slice(0, run + 1)
      .map(({ tables }) => new SstableCursor(tables, { fillCache: false, takesOutlines: true }));
    const cursor = new MergeCursor([...this.#memory, ...stored]);
    const task = new ReadTask({ slices: this.#slices });
    using mover = new CursorMover(cursor, task);
    const countMax = Math.max(1, this.#tally.keptCountOf(key));
    let [nextVersion, newerCount] = [Infinity, 0];
    for (const _ of mover.seekBefore(key, version)) await task.pause();
    while (cursor.isValid && cursor.key === key && cursor.version <= this.#lastVersion) {
      nextVersion = Math.min(nextVersion, cursor.version);
      if (++newerCount === countMax) break;
      for (const _ of mover.previous()) await task.pause();
    }
    return { nextVersion, newerCount };
  }

  async #pause(): Promise<void> {
    await this.#slices.next();
    this.#tree.lifecycle.check();
  }
}

/** The later entries of a key. */
interface Newer {
  /** The oldest of them; `Infinity` if there is none. */
  readonly nextVersion: number;
  readonly newerCount: number;
}

class Tally implements RangeUsage {
  liveBytes = 0;
  retainedBytes = 0;
  expiryVersion = Infinity;
  releaseVersion = Infinity;
  isInMemory = false;
  cost = 0;
  readonly #request: UsageRequest;
  readonly #expiryFlag: number | undefined;

  constructor(request: UsageRequest, expiryFlag: number | undefined) {
    this.#request = request;
    this.#expiryFlag = expiryFlag;
  }

  /** Returns the number of versions that a rule keeps of a key beyond its horizon. */
  keptCountOf(key: string): number {
    return key[0] === indexSpace ? 0 : ruleOf(this.#request.horizons, key)?.versionCount ?? 0;
  }

  /** Returns false for an entry that nobody can read. */
  add(entry: Entry, sizeBytes: number, { nextVersion, newerCount }: Newer): boolean {
    const { key, version, kind, source, valueStart, valueEnd } = entry;
    const { horizons, after = -1 } = this.#request;
    if (version <= after) return false;
    const expiry = expiryOf(key, kind, source, valueStart, valueEnd, this.#expiryFlag);
    const dropVersion = dropsOver(dropsOf(horizons), key)
      .findLast((drop) => drop.version >= version)?.version ?? Infinity;
    const removal = kind === EntryKind.tombstone ? version : Math.min(nextVersion, dropVersion);
    if (removal === Infinity && expiry > this.#request.version) {
      this.liveBytes += sizeBytes;
      this.expiryVersion = Math.min(this.expiryVersion, expiry);
      return true;
    }
    const horizon = horizonOf(horizons, horizons.rules.length > 0 ? keyOfOwner(key) : key);
    const end = Math.min(removal, expiry);
    const keptCount = this.keptCountOf(key);
    const isKeptByCount = keptCount > 1 && newerCount < keptCount;
    const releaseVersion = isKeptByCount ? dropVersion : end;
    if (releaseVersion <= horizon) return false;
    this.retainedBytes += sizeBytes;
    this.releaseVersion = Math.min(this.releaseVersion, releaseVersion);
    return true;
  }
}
