/**
 * A sorted map from keys to numbers: the index of the memtable.
 *
 * Leaves hold up to 64 sorted keys each and are linked both ways. One sorted array of separators
 * leads to the leaf of a key. Keys are never removed.
 *
 * Most keys arrive in rising order. So a key after the last one goes to the end of the last leaf
 * without a search, and a full last leaf is followed by an empty one instead of being split.
 *
 * `find` runs once per read and write. It stores its result in `foundLeaf` and `foundSlot`, which
 * saves an object.
 *
 * @module
 */
import { invariant } from "../env/mod.ts";

const leafKeyCountMax = 64;

/** Sorted keys, each with its number. */
export class KeyLeaf {
  readonly keys: string[] = [];
  readonly heads: number[] = [];
  /** No key of it has a newer entry. The memtable raises it. */
  newestVersion = 0;
  next: KeyLeaf | undefined;
  previous: KeyLeaf | undefined;
}

/** A sorted map from string to number. */
export class KeyTree {
  readonly firstLeaf: KeyLeaf = new KeyLeaf();
  lastLeaf: KeyLeaf = this.firstLeaf;
  /** The number of added keys. A slot that was found at another count may have moved. */
  changeCount = 0;
  /** The leaf of the last `find`. */
  foundLeaf: KeyLeaf = this.firstLeaf;
  /** The first slot of that leaf at or after the key. May be the leaf's length. */
  foundSlot = 0;

  readonly #leaves: KeyLeaf[] = [this.firstLeaf];
  /** `separators[i]` is above the keys of `leaves[i]` and not above those of `leaves[i + 1]`. */
  readonly #separators: string[] = [];
  /** The largest key. */
  #lastKey: string | undefined;

  /** The place that the last `findInSeries` found. */
  #seriesLeaf: KeyLeaf = this.firstLeaf;
  #seriesSlot = 0;

  /** As `find`, but needs no search if the key directly follows the one of the last call. */
  findInSeries(key: string): boolean {
    const leaf = this.#seriesLeaf;
    const { keys, next } = leaf;
    const slot = this.#seriesSlot + 1;
    // The first key of a leaf is its separator.
    const after = slot < keys.length ? keys[slot] : next?.keys[0];
    const isNext = slot <= keys.length && keys[slot - 1] < key && after !== undefined &&
      key < after;
    if (isNext) {
      this.foundLeaf = leaf;
      this.foundSlot = slot;
    }
    const isThere = !isNext && this.find(key);
    this.#seriesLeaf = this.foundLeaf;
    this.#seriesSlot = this.foundSlot;
    return isThere;
  }

  /** Searches a key. Returns false if it is missing. */
  find(key: string): boolean {
    if (this.#lastKey === undefined || key > this.#lastKey) {
      this.foundLeaf = this.lastLeaf;
      this.foundSlot = this.lastLeaf.keys.length;
      return false;
    }
    const leaf = this.#leaves[upperBound(this.#separators, key)];
    const slot = lowerBound(leaf.keys, key);
    this.foundLeaf = leaf;
    this.foundSlot = slot;
    return slot < leaf.keys.length && leaf.keys[slot] === key;
  }

  /** As `find`, but first tries the place of the last search and the next one. */
  findNearby(key: string): boolean {
    const { keys } = this.foundLeaf;
    const slot = this.foundSlot;
    if (slot + 1 < keys.length && keys[slot + 1] === key) {
      this.foundSlot++;
      return true;
    }
    const isInGap = slot > 0 && slot < keys.length && key < keys[slot] && key > keys[slot - 1];
    return !isInGap && this.find(key);
  }

  /** Returns the leaves that may have keys from `start` up to before `end`, in order. */
  leavesBetween(start: string, end: string): readonly KeyLeaf[] {
    const separators = this.#separators;
    return this.#leaves.slice(upperBound(separators, start), lowerBound(separators, end) + 1);
  }

  /** Adds the missing key of the last `find`. */
  insertFound(key: string, head: number): void {
    this.changeCount++;
    const isLast = this.foundLeaf === this.lastLeaf &&
      this.foundSlot === this.foundLeaf.keys.length;
    if (isLast) this.#lastKey = key;
    if (this.foundLeaf.keys.length === leafKeyCountMax) this.#splitFound(key, isLast);
    insertAt(this.foundLeaf.keys, this.foundSlot, key);
    insertAt(this.foundLeaf.heads, this.foundSlot, head);
  }

  /** Splits the found leaf: half of its keys move, or none if the new key is the last. */
  #splitFound(key: string, isLast: boolean): void {
    const leaf = this.foundLeaf;
    const right = new KeyLeaf();
    const kept = isLast ? leafKeyCountMax : leafKeyCountMax / 2;
    const separator = isLast ? key : leaf.keys[kept];
    const place = upperBound(this.#separators, separator);
    invariant(this.#leaves[place] === leaf, "A separator leads to the leaf that was split");
    this.#separators.splice(place, 0, separator);
    this.#leaves.splice(place + 1, 0, right);
    right.keys.push(...leaf.keys.splice(kept));
    right.heads.push(...leaf.heads.splice(kept));
    if (!isLast) right.newestVersion = leaf.newestVersion;
    right.previous = leaf;
    right.next = leaf.next;
    if (right.next !== undefined) right.next.previous = right;
    else this.lastLeaf = right;
    leaf.next = right;
    if (this.foundSlot > kept || isLast) {
      this.foundLeaf = right;
      this.foundSlot -= kept;
    }
  }
}

/** Returns the first slot with a key at or above `key`. */
function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle] < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the first slot with a key above `key`. */
function upperBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle] <= key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Inserts an item. `splice` would allocate an array for its result. */
function insertAt<Item>(items: Item[], slot: number, item: Item): void {
  items.push(item);
  for (let index = items.length - 1; index > slot; index--) items[index] = items[index - 1];
  items[slot] = item;
}
