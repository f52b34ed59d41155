/**
 * The entries of a memtable: rows of typed columns, with their values in large buffers (slabs).
 *
 * An object with a `Uint8Array` per entry would take several hundred bytes and burden the garbage
 * collector. A row takes 33 bytes and no collection.
 *
 * Invariants:
 *
 *  1. `newer` is the inverse of `older`. `older` leads from the newest row of a key to its oldest.
 *  2. The used bytes of a slab never change.
 *
 * @module
 */
import { partitionPoint } from "../env/mod.ts";
import type { EntryKind } from "../model/cursor.ts";

/** No row. */
export const none = -1;

const rowCountStart = 64;
const slabSizeBytesStart = 4_096;
const slabSizeBytesMax = 1_048_576;
/** A search follows this many links before it uses a list of the chain's rows. */
const walkedCountMax = 16;

/** Rows in order of arrival. */
export class EntryColumns {
  versions: Float64Array = new Float64Array(rowCountStart);
  /** The row of the next older version of the key. */
  older: Int32Array = new Int32Array(rowCountStart);
  /** The row of the next newer version of the key. The newest row has `~oldest`, which is negative. */
  newer: Int32Array = new Int32Array(rowCountStart);
  kinds: Uint8Array = new Uint8Array(rowCountStart);
  /** The start of the value in its slab. */
  offsets: Uint32Array = new Uint32Array(rowCountStart);
  /** The size of the value. */
  sizes: Uint32Array = new Uint32Array(rowCountStart);
  /** The number of rows. */
  count = 0;
  /** The bytes of all values. */
  valueBytes = 0;

  #slabNumbers = new Uint32Array(rowCountStart);
  readonly #slabs: Uint8Array[] = [new Uint8Array(slabSizeBytesStart)];
  #openSlab = 0;
  #openSlabFill = 0;
  /** By oldest row, the rows of each long chain in which an old version was searched, oldest first. */
  readonly #listedChains = new Map<number, number[]>();

  /** Adds a row without links and returns it. */
  add(version: number, kind: EntryKind, source: Uint8Array, start: number, end: number): number {
    const row = this.count;
    if (row === this.versions.length) this.#grow();
    this.count = row + 1;
    this.versions[row] = version;
    this.older[row] = none;
    this.newer[row] = ~row;
    this.#fill(row, kind, source, start, end);
    return row;
  }

  /** Replaces kind and value of a row. The bytes of the old value stay in their slab. */
  replace(row: number, kind: EntryKind, source: Uint8Array, start: number, end: number): void {
    this.valueBytes -= this.sizes[row];
    this.#fill(row, kind, source, start, end);
  }

  /** Links a row as the next newer version of `head`. */
  link(row: number, head: number): void {
    this.older[row] = head;
    this.newer[row] = this.newer[head];
    this.newer[head] = row;
  }

  /** Returns the slab with the value of a row. */
  slabOf(row: number): Uint8Array {
    return this.#slabs[this.#slabNumbers[row]];
  }

  /** Returns the newest row of a chain at or below `version`, or `none`. */
  newestAtOrBelow(head: number, version: number): number {
    let row = head;
    for (let count = 0; row !== none && this.versions[row] > version; count++) {
      if (count === walkedCountMax) return this.#searchChain(head, version);
      row = this.older[row];
    }
    return row;
  }

  /** Returns the oldest row of a chain above `version`, or `none`. */
  oldestAbove(head: number, version: number): number {
    const below = this.newestAtOrBelow(head, version);
    if (below === none) return this.oldest(head);
    return below === head ? none : this.newer[below];
  }

  /** Returns the oldest row of a chain. */
  oldest(head: number): number {
    return ~this.newer[head];
  }

  /** A binary search. The list catches up with the chain here, so that writes pay nothing for it. */
  #searchChain(head: number, version: number): number {
    const rows = this.#listedChains.getOrInsertComputed(this.oldest(head), (oldest) => [oldest]);
    for (let row = rows[rows.length - 1]; row !== head;) rows.push(row = this.newer[row]);
    const count = partitionPoint(rows, (row) => this.versions[row] <= version);
    return count === 0 ? none : rows[count - 1];
  }

  #fill(row: number, kind: EntryKind, source: Uint8Array, start: number, end: number): void {
    const sizeBytes = end - start;
    this.kinds[row] = kind;
    this.sizes[row] = sizeBytes;
    this.valueBytes += sizeBytes;
    if (sizeBytes > this.#slabs[this.#openSlab].length - this.#openSlabFill) {
      if (sizeBytes > slabSizeBytesMax / 4) return this.#fillOwnSlab(row, source, start, end);
      this.#openNextSlab(sizeBytes);
    }
    const slab = this.#slabs[this.#openSlab];
    const offset = this.#openSlabFill;
    this.#slabNumbers[row] = this.#openSlab;
    this.offsets[row] = offset;
    this.#openSlabFill = offset + sizeBytes;
    if (sizeBytes > 48) return slab.set(source.subarray(start, end), offset);
    // A loop copies short values faster than `set`, which needs a view.
    for (let index = 0; index < sizeBytes; index++) slab[offset + index] = source[start + index];
  }

  /** Gives a large value a slab of its own: it would waste too much of the open one. */
  #fillOwnSlab(row: number, source: Uint8Array, start: number, end: number): void {
    this.#slabNumbers[row] = this.#slabs.length;
    this.offsets[row] = 0;
    this.#slabs.push(source.slice(start, end));
  }

  /** Opens a slab of twice the size, so that a memtable with few entries stays small. */
  #openNextSlab(sizeBytes: number): void {
    const doubled = Math.min(this.#slabs[this.#openSlab].length * 2, slabSizeBytesMax);
    this.#openSlab = this.#slabs.length;
    this.#openSlabFill = 0;
    this.#slabs.push(new Uint8Array(Math.max(doubled, sizeBytes)));
  }

  #grow(): void {
    const capacity = this.versions.length * 2;
    this.versions = grown(this.versions, new Float64Array(capacity));
    this.older = grown(this.older, new Int32Array(capacity));
    this.newer = grown(this.newer, new Int32Array(capacity));
    this.kinds = grown(this.kinds, new Uint8Array(capacity));
    this.offsets = grown(this.offsets, new Uint32Array(capacity));
    this.sizes = grown(this.sizes, new Uint32Array(capacity));
    this.#slabNumbers = grown(this.#slabNumbers, new Uint32Array(capacity));
  }
}

function grown<Column extends { set(source: ArrayLike<number>): void } & ArrayLike<number>>(
  source: Column,
  target: Column,
): Column {
  target.set(source);
  return target;
}
