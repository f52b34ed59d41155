/**
 * VACUUM's rule: decides for each entry of a merge whether it is dropped.
 *
 * In the spaces of change records, requests and expiries, all entries at or below the horizon of
 * the space are dropped. An entry of expiries has the version in its key. An unknown space is kept:
 * a later version of this program may have written it.
 *
 * A user key has a horizon and a number n of versions to keep: that of its retention rule, or 1. Its entries
 * come newest first. The newest entry at or below the horizon is its **base**. A lock is read at the newest
 * version only: all its entries are below its horizon. An entry of an index has the horizon of its user key, and n is 1.
 *
 *  - An entry is dropped if a drop at or below the horizon hides it, whatever n is. That drop hides the older ones too.
 *  - An entry after the base is dropped if n newer entries are kept.
 *  - The base itself is dropped only if it is a tombstone, all entries after it are dropped
 *    too, and no deeper level may hold the key.
 *  - A base that has expired at the horizon counts as a tombstone, if n is 1. Rules that keep more
 *    versions keep it as one of them.
 *
 * The rule counts the entries of this merge only. So it may keep more than n versions, and never
 * fewer. A newer entry of the key may be in a table above. Then a base that seems to have expired was
 * replaced, and hidden anyway.
 *
 * Invariants:
 *
 *  1. A read at the horizon of its key or above returns the same before and after.
 *  2. Of the n newest entries of a key only a tombstone without entries after it is dropped, or the
 *     only one if it has expired, or those that a drop hides.
 *
 * @module
 */
import { EntryKind, versionMax } from "../model/cursor.ts";
import type { Horizons } from "../model/key_space.ts";
import {
  changeSpace,
  claimSpace,
  expirySpace,
  indexSpace,
  keyOfOwner,
  linkSpace,
  lockSpace,
  requestSpace,
  userSpace,
} from "../model/key_space.ts";
import { dropsOf, hiddenThrough } from "./drops.ts";
import { dueOf } from "./expiry.ts";
import { floorOf, ruleOf } from "./retention.ts";

/** A range of tree keys that includes both ends. */
export interface KeyRange {
  readonly smallestKey: string;
  readonly largestKey: string;
}

/** Decides about the entries of one merge, in cursor order. */
export class Collector {
  readonly #horizons: Horizons;
  readonly #deeperRanges: readonly KeyRange[];
  #deeperSlot = 0;
  /** The current user key, its horizon, and the number of its versions to keep. */
  #key: string | undefined;
  #horizon = 0;
  #keptCount = 1;
  /** The version up to which drops hide its entries at its horizon; 0 if none does. */
  #hiddenVersion = 0;
  /** The entries of the key before the current one. */
  #newerCount = 0;
  /** True after the base of the key. */
  #hasBase = false;

  /** @param options `deeperRanges` are those of the tables below the level of the result. */
  constructor(options: { horizons: Horizons; deeperRanges: readonly KeyRange[] }) {
    this.#horizons = options.horizons;
    this.#deeperRanges = joined(options.deeperRanges);
  }

  /**
   * Tells whether an entry is dropped. Called once per entry.
   *
   * @param expiry The version at which it expires; `Infinity` if it does not.
   */
  drops(key: string, version: number, kind: EntryKind, expiry: number): boolean {
    switch (key[0]) {
      case userSpace:
      case indexSpace:
      case claimSpace:
      case linkSpace:
      case lockSpace:
        return this.#dropsUser(key, version, kind === EntryKind.tombstone ? version : expiry);
      case changeSpace:
        return version <= this.#horizons.changeVersion;
      case requestSpace:
        return version <= this.#horizons.requestVersion;
      case expirySpace:
        return dueOf(key) <= this.#horizons.expiryVersion;
      default:
        return false;
    }
  }

  /** @param end The version from which on readers find no value in the entry. */
  #dropsUser(key: string, version: number, end: number): boolean {
    if (key !== this.#key) this.#begin(key);
    if (this.#hiddenVersion > 0 && version <= this.#hiddenVersion) return true;
    const newerCount = this.#newerCount++;
    if (this.#hasBase) return newerCount >= this.#keptCount;
    if (version > this.#horizon) return false;
    this.#hasBase = true;
    if (end > this.#horizon) return false;
    // The entries after this one have one newer entry more.
    const isAllBehindGone = newerCount + 1 >= this.#keptCount;
    const isKeptAsValue = end > version && this.#keptCount > 1;
    return isAllBehindGone && !isKeptAsValue && !this.#isDeeper(key);
  }

  #begin(key: string): void {
    const isEntry = key[0] === indexSpace;
    const { rules, floors, userVersion } = this.#horizons;
    const owner = isEntry && (rules.length > 0 || floors !== undefined) ? keyOfOwner(key) : key;
    const rule = ruleOf(this.#horizons, owner);
    this.#key = key;
    this.#horizon = Math.max(rule?.version ?? userVersion, floorOf(this.#horizons, owner));
    if (key[0] === lockSpace) this.#horizon = versionMax;
    this.#keptCount = isEntry ? 1 : Math.max(1, rule?.versionCount ?? 1);
    this.#hiddenVersion = hiddenThrough(dropsOf(this.#horizons), key, this.#horizon);
    this.#newerCount = 0;
    this.#hasBase = false;
  }

  /** Tells whether a deeper table may hold a key. Keys rise, and so do the ranges. */
  #isDeeper(key: string): boolean {
    const ranges = this.#deeperRanges;
    while (this.#deeperSlot < ranges.length && ranges[this.#deeperSlot].largestKey < key) {
      this.#deeperSlot++;
    }
    return this.#deeperSlot < ranges.length && ranges[this.#deeperSlot].smallestKey <= key;
  }
}

/** Sorts ranges and joins those that overlap. */
function joined(ranges: readonly KeyRange[]): KeyRange[] {
  const sorted = [...ranges].sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1);
  const result: KeyRange[] = [];
  for (const range of sorted) {
    const last = result.at(-1);
    if (last === undefined || last.largestKey < range.smallestKey) {
      result.push(range);
    } else if (last.largestKey < range.largestKey) {
      result[result.length - 1] = { smallestKey: last.smallestKey, largestKey: range.largestKey };
    }
  }
  return result;
}
