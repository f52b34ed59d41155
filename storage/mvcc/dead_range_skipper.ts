/**
 * Connects one scan to the cache of dead ranges: records the runs of dead keys that the scan steps
 * over, and finds the cached ranges that it can skip.
 *
 * A recorded run must stay dead for all later reads. So it ends at any key with an entry that is newer
 * than the scan, and it excludes the keys written since the scan began, which the scan may have missed.
 *
 * Skipping changes where a cursor pauses, but never the values that it returns.
 *
 * @module
 */
import { buggify } from "../env/mod.ts";
import type { DeadRange, DeadRanges, ReadPoint } from "./dead_ranges.ts";

/** Returns the keys in a range written since some earlier time, or undefined if that is unknown. */
export type WrittenKeys = (start: string, end: string) => readonly string[] | undefined;

/** Describes the scan of a {@linkcode DeadRangeSkipper}. */
export interface SkippingScan extends ReadPoint {
  /** The version of the newest drop that applies to the scan. */
  readonly droppedVersion: number;
  readonly isReverse: boolean;
  /** Covers every write that was not committed when the scan began. */
  readonly writtenKeys: WrittenKeys;
}

/** Thresholds, in dead keys. */
interface Thresholds {
  /** The interval between cache lookups. A few steps cost less than a seek. */
  readonly lookup: number;
  /** The shortest run worth caching. */
  readonly run: number;
  /** The interval at which a long run is recorded, so that a scan that times out keeps its progress. */
  readonly record: number;
}

const thresholdsDefault: Thresholds = { lookup: 8, run: 32, record: 512 };
const thresholdsSmall: Thresholds = { lookup: 1, run: 1, record: 3 };

/** Follows a scan, which must report every key that it reaches to `pass` or `endRun`. */
export class DeadRangeSkipper {
  readonly #ranges: DeadRanges;
  readonly #scan: SkippingScan;
  readonly #epoch: number;
  #thresholds: Thresholds | undefined;
  #tier = 0;
  /** The key that ended the last run. */
  #excludedKey: string | undefined;
  /** Where the unrecorded part of the run begins: its start, or its end in a reverse scan. */
  #origin: string | undefined;
  /** The last key of the unrecorded part, and the number of its keys. */
  #lastKey = "";
  #keyCount = 0;
  #isWorthCaching = false;

  constructor(ranges: DeadRanges, scan: SkippingScan) {
    this.#ranges = ranges;
    this.#scan = scan;
    this.#epoch = ranges.epoch;
  }

  /** Reports a key without a visible value. Returns a range around it that the scan must skip, if any. */
  pass(key: string): DeadRange | undefined {
    if (key === this.#excludedKey) return undefined;
    this.#thresholds ??= buggify("dead_range_short") ? thresholdsSmall : thresholdsDefault;
    const { lookup, run, record } = this.#thresholds;
    const { isReverse } = this.#scan;
    this.#origin ??= isReverse ? `${key}\0` : key;
    this.#lastKey = key;
    if (++this.#keyCount >= run) this.#isWorthCaching = true;
    if (this.#keyCount % lookup !== 0) return undefined;
    const range = this.#find(key);
    if (range !== undefined || this.#keyCount >= record) this.#record();
    if (range !== undefined) {
      this.#origin = isReverse ? range.start : range.end;
      this.#isWorthCaching = true;
    }
    return range;
  }

  /** Reports a key that is visible or has a newer entry, or without a key, the end of the scan. */
  endRun(key?: string): void {
    this.#excludedKey = key;
    if (this.#origin === undefined) return;
    if (this.#isWorthCaching && this.#keyCount > 0) this.#record();
    this.#origin = undefined;
    this.#keyCount = 0;
    this.#isWorthCaching = false;
    this.#tier = 0;
  }

  #find(key: string): DeadRange | undefined {
    const { tiers, epoch } = this.#ranges;
    if (epoch !== this.#epoch) return undefined;
    const { version, expiryVersion } = this.#scan;
    for (;; this.#tier++) {
      const range = tiers[this.#tier].find(key);
      if (range === undefined) return undefined;
      if (range.version <= version && range.expiryVersion <= expiryVersion) return range;
      if (this.#tier === tiers.length - 1) break;
    }
    // The range that this scan proves instead will serve newer scans too.
    tiers[this.#tier].remove(key);
    return undefined;
  }

  #record(): void {
    const { isReverse, writtenKeys, expiryVersion, droppedVersion } = this.#scan;
    const reached = isReverse ? this.#lastKey : `${this.#lastKey}\0`;
    const origin = this.#origin ?? reached;
    const [start, end] = isReverse ? [reached, origin] : [origin, reached];
    const keyCount = this.#keyCount;
    this.#origin = reached;
    this.#keyCount = 0;
    if (start >= end || this.#ranges.epoch !== this.#epoch) return;
    const written = writtenKeys(start, end);
    if (written === undefined) return;
    // An uncommitted drop can be newer than every entry, and other readers do not see it yet.
    const version = Math.max(this.#scan.version, droppedVersion);
    const tier = this.#ranges.tiers[this.#tier];
    tier.add({ start, end, version, expiryVersion, keyCount });
    for (const key of written) tier.exclude(key);
  }
}
