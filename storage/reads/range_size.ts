/**
 * The size of a range of a tree as it is now, in a time that does not grow with the range.
 *
 * A small range is counted exactly. Of a larger one, each run of tables has the blocks at both ends read, and two
 * between them, which stand for the others. Memtables are probed likewise. A tombstone takes back one entry.
 *
 * A rough size reads no large block, and takes each for one value.
 *
 * Dropped entries are not counted: by narrowing a range, the next owner of a prefix could find their keys and indexed
 * values. Their bytes count if they share a table with others.
 *
 * Limits of the estimate: a key with values in several runs counts in each, and expired values count until VACUUM
 * takes them.
 *
 * Source: MyRocks, whose estimates have forgotten the memtable, counted deletes, and missed ranges inside one block.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import { EntryKind, versionMax } from "../model/cursor.ts";
import { type Block, BlockCursor } from "../sstable/block_reader.ts";
import type { Memtable } from "../memtable/memtable.ts";
import { hiddenThrough } from "../mvcc/drops.ts";
import { mapReads } from "./read_ahead.ts";
import type { SstableReader } from "./sstable_reader.ts";
import type { VisibleCursor } from "./visible_cursor.ts";

/** The size of a range. */
export interface RangeSize {
  /** Live keys. */
  readonly count: number;
  /** Bytes in tables and memtables, about. */
  readonly sizeBytes: number;
}

/** Tree keys from `start` up to before `end`. */
export interface Bounds {
  readonly start: string;
  readonly end: string;
}

/** A range to measure. */
export interface MeasuredRange extends Bounds {
  /** Set by callers that need only an estimate, and must not read many large values for it. */
  readonly isRough?: boolean;
}

/** The part of a block in a range, and the bytes of the whole block. */
type BlockSize = RangeSize & { readonly storedBytes: number };

/** A range with up to so many live keys is counted exactly, unless far more dead ones lie between them. */
export const exactCountMax = 100;
/** Dead keys in a row at which the exact count gives up. */
export const passedCountMax = 256;

const probedBlockCount = 2;
/** The sizes of cached blocks that lay wholly in a range. A planner asks for the same ones again and again. */
const wholeSizes = new WeakMap<Block, BlockSize & { readonly drops: readonly Drop[] }>();
/** Places of keys in tables. Quotas ask for the same ones again and again. */
const offsets = new WeakMap<SstableReader, Map<string, number>>();
const offsetCountMax = 1_024;

/**
 * Returns the size of a range.
 *
 * @param parts.live Returns a new cursor over the range. It is closed here.
 * @param parts.runs Returns the runs of tables that reach into the range.
 * @throws {StorageError} `corruption`, `io`.
 */
export function rangeSize(range: MeasuredRange, parts: {
  live(): VisibleCursor;
  readonly memtables: readonly Memtable[];
  readonly drops: readonly Drop[];
  runs(): readonly (readonly SstableReader[])[];
}): RangeSize {
  const { memtables, drops, runs } = parts;
  const first = { count: 0, sizeBytes: 0 };
  const isCounted = range.isRough !== true ||
    !runs().some((tables) => tables.some((table) => beginsWithLargeBlocks(table, range)));
  if (isCounted) {
    const live = parts.live();
    try {
      for (; live.isValid && first.count < exactCountMax; live.next()) {
        first.count++;
        first.sizeBytes += live.key.length + live.valueEnd - live.valueStart;
      }
      if (!live.isValid && !live.isPaused) return first;
    } finally {
      live.close();
    }
  }
  const droppedThrough = (key: string): number => hiddenThrough(drops, key, versionMax);
  const { count, sizeBytes } = sumOfSizes([
    ...memtables.map((memtable) => memtable.sizeBetween(range.start, range.end, droppedThrough)),
    ...mapReads(runs(), (tables) => sizeInRun(tables, range, drops)),
  ]);
  return { count: Math.max(first.count, Math.round(count)), sizeBytes: Math.round(sizeBytes) };
}

/** Tells whether the exact count of a range could read a large block. */
function beginsWithLargeBlocks(table: SstableReader, range: Bounds): boolean {
  if (!table.index.hasLargeBlocks) return false;
  const { first, count } = table.index.blocksIn(range);
  for (let block = first; block < first + Math.min(count, exactCountMax); block++) {
    if (table.isLarge(block)) return true;
  }
  return false;
}

/**
 * Returns the bytes that a range takes in a table, dead entries too. The index tells them, but for the blocks at both
 * ends: a small range must not pay for its neighbours. Those are read once.
 *
 * @throws {StorageError} `corruption`, `io`.
 */
export function bytesInTable(table: SstableReader, { start, end }: Bounds): number {
  return offsetOf(table, end) - offsetOf(table, start);
}

/** Returns the bytes of a table before a key. */
export function offsetOf(table: SstableReader, key: string): number {
  const { meta } = table;
  if (key <= meta.smallestKey) return 0;
  if (key > meta.largestKey) return table.dataEnd;
  let known = offsets.get(table);
  if (known === undefined || known.size > offsetCountMax) offsets.set(table, known = new Map());
  let offset = known.get(key);
  if (offset === undefined) {
    const { index } = table;
    const block = index.find(key, versionMax);
    const before = sizeInBlock(table, block, { range: { start: "", end: key }, drops: [] });
    known.set(key, offset = index.handleOf(block).offset + before.sizeBytes);
  }
  return offset;
}

/** Returns the sum of sizes. */
export function sumOfSizes(sizes: readonly RangeSize[]): RangeSize {
  const sum = { count: 0, sizeBytes: 0 };
  for (const { count, sizeBytes } of sizes) {
    sum.count += count;
    sum.sizeBytes += sizeBytes;
  }
  return sum;
}

function sizeInRun(
  tables: readonly SstableReader[],
  range: MeasuredRange,
  drops: readonly Drop[],
): RangeSize {
  let blockCount = 0;
  let storedBytes = 0;
  const pieces = tables.map((table) => {
    const { first, count, sizeBytes } = table.blocksIn(range);
    storedBytes += sizeBytes;
    blockCount += count;
    return { table, endBlock: first + count, endPlace: blockCount };
  });
  const read = (place: number): BlockSize => {
    const { table, endBlock, endPlace } = pieces.find((piece) => place < piece.endPlace) ??
      pieces[0];
    const block = endBlock + place - endPlace;
    if (range.isRough === true && table.isLarge(block)) {
      const { sizeBytes } = table.handleOf(block);
      return { count: 1, sizeBytes, storedBytes: sizeBytes };
    }
    const isInner = place > 0 && place < blockCount - 1;
    return sizeInBlock(table, block, { range: isInner ? undefined : range, drops });
  };
  if (blockCount <= 2 + probedBlockCount) {
    return sumOfSizes(mapReads([...Array(blockCount).keys()], read));
  }
  const innerCount = blockCount - 2;
  const probedPlaces = Array.from(
    { length: probedBlockCount },
    (_, place) => 1 + Math.floor(innerCount * (place + 0.5) / probedBlockCount),
  );
  const sizes = mapReads([0, blockCount - 1, ...probedPlaces], read);
  const ends = sizes.slice(0, 2);
  const probed = sumOfSizes(sizes.slice(2));
  return sumOfSizes([...ends, {
    count: probed.count * innerCount / probedBlockCount,
    sizeBytes: storedBytes - ends[0].storedBytes - ends[1].storedBytes,
  }]);
}

/** @param options.range Undefined for the whole block. */
function sizeInBlock(
  table: SstableReader,
  block: number,
  { range, drops }: { readonly range: Bounds | undefined; readonly drops: readonly Drop[] },
): BlockSize {
  const loaded = table.loadBlock(block, true);
  const known = range === undefined ? wholeSizes.get(loaded) : undefined;
  if (known?.drops === drops) return known;
  const { start = "", end = "\uffff" } = range ?? {};
  const cursor = new BlockCursor();
  cursor.setBlock(loaded);
  let count = 0;
  let firstAt: number | undefined;
  let lastAt = 0;
  for (cursor.seek(start, versionMax); cursor.isValid && cursor.key < end;) {
    const { key } = cursor;
    firstAt ??= cursor.valueStart;
    const dropped = hiddenThrough(drops, key, versionMax);
    if (cursor.kind === EntryKind.value && cursor.version > dropped) count++;
    let oldestKind: EntryKind | undefined;
    for (; cursor.isValid && cursor.key === key; cursor.next()) {
      oldestKind = cursor.version > dropped ? cursor.kind : undefined;
      lastAt = cursor.valueEnd;
    }
    // It hides a value of an older run.
    if (oldestKind === EntryKind.tombstone) count--;
  }
  const storedBytes = table.index.handleOf(block).sizeBytes;
  const share = (lastAt - (firstAt ?? 0)) / loaded.entriesEnd;
  const size = { count, sizeBytes: share * storedBytes, storedBytes };
  if (range === undefined) wholeSizes.set(loaded, { ...size, drops });
  return size;
}
