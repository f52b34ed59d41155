/**
 * A bounded cache of key ranges in which a scan found only deleted, expired or dropped keys.
 *
 * Table metadata cannot provide this: whether a value is dead depends on tombstones in other tables.
 * So the first scan proves it (`dead_range_skipper.ts`) and later scans seek over the range. The
 * cache describes logical content, which flushes and compactions do not change.
 *
 * Invariant: a read at or after both versions of a cached range finds no value in it. Writing a value
 * splits the range around its key, and any other change that can reveal a value clears the cache.
 *
 * @module
 */
import { partitionPoint, sumBy } from "../env/mod.ts";

/** The versions that determine what a read sees. */
export interface ReadPoint {
  /** Newer entries are invisible. */
  readonly version: number;
  /** Values that expire at or before this version are invisible. */
  readonly expiryVersion: number;
}

/** A range without visible values from a read point on. */
export interface DeadRange extends ReadPoint {
  readonly start: string;
  readonly end: string;
  /** The estimated number of dead keys. Affects only eviction. */
  readonly keyCount: number;
}

interface CachedRange extends DeadRange {
  /** The eviction threshold when a scan last used the range. */
  credit: number;
}

/** About 3,000 ranges with short keys in the first tier. */
const tierSizesBytes: readonly number[] = [524_288, 65_536, 65_536, 65_536];
const rangeOverheadBytes = 128;

/** The memory that the caches of all trees on a thread share. */
export class DeadRangeBudget {
  readonly #capacityBytes: number;
  readonly #sizesBytes = new Map<DeadRangeSet, number>();
  #usedBytes = 0;

  constructor(capacityBytes: number = 8 * 1_048_576) {
    this.#capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  report(set: DeadRangeSet, sizeBytes: number): void {
    this.#usedBytes += sizeBytes - (this.#sizesBytes.get(set) ?? 0);
    if (sizeBytes === 0) this.#sizesBytes.delete(set);
    else this.#sizesBytes.set(set, sizeBytes);
  }

  /** Shrinks the sets that exceed an equal share. That visits all of them, so it frees more than is necessary. */
  enforce(): void {
    if (this.#usedBytes <= this.#capacityBytes) return;
    const keptBytes = this.#capacityBytes * 7 / 8;
    while (this.#usedBytes > keptBytes) {
      const shareBytes = keptBytes / this.#sizesBytes.size;
      for (const [set, sizeBytes] of this.#sizesBytes) if (sizeBytes > shareBytes) set.evict();
    }
  }
}

/** The dead ranges of one tree. */
export class DeadRanges {
  /**
   * Scans of a queue keep extending its dead range and raising the range's version. A scan that is too
   * old for the range in one tier uses the next tier, so snapshot reads and current reads both skip.
   */
  readonly tiers: readonly DeadRangeSet[];
  /** Incremented by `clear`. Cursors from an earlier epoch must neither use nor add ranges. */
  epoch = 0;

  constructor(budget?: DeadRangeBudget) {
    this.tiers = tierSizesBytes.map((size) => new DeadRangeSet(size, budget));
  }

  /** Removes a key that has received a value. */
  exclude(key: string): void {
    for (let tier = 0; tier < this.tiers.length; tier++) this.tiers[tier].exclude(key);
  }

  clear(): void {
    this.epoch++;
    for (const tier of this.tiers) tier.clear();
  }
}

/** Disjoint dead ranges in key order. */
export class DeadRangeSet {
  readonly #sizeBytesMax: number;
  readonly #budget: DeadRangeBudget | undefined;
  #ranges: CachedRange[] = [];
  #sizeBytes = 0;
  /** The highest priority evicted so far. It rises, so unused ranges age out (GreedyDual). */
  #threshold = 0;

  constructor(sizeBytesMax: number, budget?: DeadRangeBudget) {
    this.#budget = budget;
    this.#sizeBytesMax = sizeBytesMax;
  }

  /** Returns the range that contains a key, and marks it as used. */
  find(key: string): DeadRange | undefined {
    const slot = this.#slotOf(key);
    if (slot < 0) return undefined;
    this.#ranges[slot].credit = this.#threshold;
    return this.#ranges[slot];
  }

  /** Adds a range and merges it with those that it touches, unless one already contains it. */
  add({ start, end, version, expiryVersion, keyCount }: DeadRange): void {
    const ranges = this.#ranges;
    let first = this.#countStartingBy(start);
    if (first > 0 && ranges[first - 1].end >= end) return;
    if (first > 0 && ranges[first - 1].end >= start) first--;
    const touched = ranges.slice(first, this.#countStartingBy(end));
    for (const other of touched) {
      if (other.start < start) start = other.start;
      if (other.end > end) end = other.end;
      version = Math.max(version, other.version);
      expiryVersion = Math.max(expiryVersion, other.expiryVersion);
      keyCount += other.keyCount;
    }
    const credit = this.#threshold;
    this.#splice(first, touched.length, [{ start, end, version, expiryVersion, keyCount, credit }]);
  }

  /** Splits the range that contains a key, if any, around that key. */
  exclude(key: string): void {
    const slot = this.#slotOf(key);
    if (slot < 0) return;
    const range = this.#ranges[slot];
    const countBefore = range.keyCount * fractionBefore(key, range);
    const parts = [
      { ...range, end: key, keyCount: countBefore },
      { ...range, start: `${key}\0`, keyCount: range.keyCount - countBefore },
    ];
    this.#splice(slot, 1, parts.filter(({ start, end }) => start < end));
  }

  /** Removes the range that contains a key, if any. */
  remove(key: string): void {
    const slot = this.#slotOf(key);
    if (slot >= 0) this.#splice(slot, 1, []);
  }

  clear(): void {
    this.#ranges = [];
    this.#sizeBytes = 0;
    this.#budget?.report(this, 0);
  }

  /** Returns the slot of the range that contains a key, or -1. */
  #slotOf(key: string): number {
    const slot = this.#countStartingBy(key) - 1;
    return slot >= 0 && key < this.#ranges[slot].end ? slot : -1;
  }

  /** Counts the ranges that start at or before a key. */
  #countStartingBy(key: string): number {
    return partitionPoint(this.#ranges, ({ start }) => start <= key);
  }

  #splice(slot: number, count: number, added: readonly CachedRange[]): void {
    this.#sizeBytes += sizeOf(added) - sizeOf(this.#ranges.splice(slot, count, ...added));
    while (this.#sizeBytes > this.#sizeBytesMax) this.evict();
    this.#budget?.report(this, this.#sizeBytes);
    this.#budget?.enforce();
  }

  /** Evicts the quarter of the ranges that saves the least work. */
  evict(): void {
    const priorities = new Float64Array(this.#ranges.map(priorityOf)).sort();
    const last = priorities.length >> 2;
    const limit = priorities[last];
    let tieCount = last + 1 - priorities.indexOf(limit);
    this.#ranges = this.#ranges.filter((range) =>
      priorityOf(range) === limit ? tieCount-- <= 0 : priorityOf(range) > limit
    );
    this.#sizeBytes = sizeOf(this.#ranges);
    this.#budget?.report(this, this.#sizeBytes);
    this.#threshold = Math.max(this.#threshold, limit);
  }
}

function priorityOf({ credit, keyCount }: CachedRange): number {
  return credit + keyCount;
}

function sizeOf(ranges: readonly DeadRange[]): number {
  return sumBy(ranges, ({ start, end }) => rangeOverheadBytes + start.length + end.length);
}

/** Estimates the fraction of a range that precedes one of its keys, by linear interpolation. */
function fractionBefore(key: string, { start, end }: DeadRange): number {
  let shared = 0;
  while (start.charCodeAt(shared) === end.charCodeAt(shared)) shared++;
  const low = numberAt(start, shared);
  return (numberAt(key, shared) - low) / (numberAt(end, shared) - low + 1);
}

/** Reads six bytes of a key as a big-endian number, padded with zeros. */
function numberAt(key: string, offset: number): number {
  let number = 0;
  for (let at = offset; at < offset + 6; at++) {
    number = number * 256 + (at < key.length ? key.charCodeAt(at) : 0);
  }
  return number;
}
