/**
 * The memtable: the newest writes, sorted in memory.
 *
 * A write goes to the node log first and to the memtable second. A read checks the memtable first.
 * A full memtable is frozen and replaced by an empty one, and `flush_job.ts` writes it to a level-0
 * sstable.
 *
 * Keys are sorted in leaves. Each key points to its newest entry. Entries are rows of typed
 * columns, linked from newer to older:
 *
 * ```
 * leaf   keys   ["apple", "pear"]        leaves are linked both ways
 *        heads  [   7   ,   2   ]
 *                   │
 * row    7: version 90, older 3 ──▶ row 3: version 40, older none
 *        slab 1, offset 512, size 100     slabs hold the values' bytes, many to a slab
 * ```
 *
 * Invariants:
 *
 *  1. The versions of a key arrive in rising order, so a chain is sorted newest first.
 *  2. The bytes of a value never change, so views of them stay valid.
 *  3. A frozen memtable never changes: its owner stops writing.
 *
 * The memtable may change under an open cursor. The cursor returns each entry that was there at its
 * start exactly once, and may or may not return newer ones.
 *
 * @module
 */
import { type Cursor, EntryKind, type FoundEntry, type ValueSink } from "../model/cursor.ts";
import { invariant } from "../env/mod.ts";
import type { Drop } from "../model/catalog.ts";
import { changeSpace } from "../model/key_space.ts";
import type { KeySpan } from "../mvcc/drops.ts";
import type { ContentEntry } from "../mvcc/range_content.ts";
import { EntryColumns, none } from "./entry_columns.ts";
import { type KeyLeaf, KeyTree } from "./key_tree.ts";

// Memory of an entry beside its key and value: a row of 33 bytes in columns that are three quarters
// full on average, the header of the string, and two slots of a leaf.
const entryOverheadBytes = 96;

/** Leaves that stand for all others in the size of a range, beside those at its ends. */
const probedLeafCount = 16;

/** Keys that `recentEntries` examines in one step. */
const recentKeysPerStep = 4_096;

const noBytes = new Uint8Array(0);

/** Sorted writes in memory. */
export class Memtable {
  readonly #tree = new KeyTree();
  readonly #rows = new EntryColumns();
  #keyBytes = 0;
  #liveBytes = 0;

  /** The number of entries, tombstones included. */
  get entryCount(): number {
    return this.#rows.count;
  }

  /** The approximate memory of all entries. */
  get sizeBytes(): number {
    return this.#rows.count * entryOverheadBytes + this.#keyBytes + this.#rows.valueBytes;
  }

  /** The bytes of the keys and values of all entries. */
  get payloadBytes(): number {
    return this.#keyBytes + this.#rows.valueBytes;
  }

  /** The part of the payload that is neither a tombstone nor superseded within this memtable. */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  /** Copies an entry from [start, end) of `source`. It replaces one of the same key and version. */
  put(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    const tree = this.#tree;
    const rows = this.#rows;
    // Every log entry adds a change record, right after the previous one.
    const isNew = !(key[0] === changeSpace ? tree.findInSeries(key) : tree.find(key));
    if (isNew) tree.insertFound(key, rows.add(version, kind, source, start, end));
    const leaf = tree.foundLeaf;
    if (version > leaf.newestVersion) leaf.newestVersion = version;
    if (kind === EntryKind.value) this.#liveBytes += key.length + end - start;
    if (isNew) {
      this.#keyBytes += key.length;
      return;
    }
    const slot = tree.foundSlot;
    const head = leaf.heads[slot];
    // A message closure would be allocated for every entry.
    if (!(version >= rows.versions[head])) {
      invariant(false, `Versions of a key rise: ${rows.versions[head]}, then ${version}`);
    }
    if (rows.kinds[head] === EntryKind.value) this.#liveBytes -= key.length + rows.sizes[head];
    if (version === rows.versions[head]) {
      rows.replace(head, kind, source, start, end);
      return;
    }
    const row = rows.add(version, kind, source, start, end);
    rows.link(row, head);
    leaf.heads[slot] = row;
    this.#keyBytes += key.length;
  }

  /** Returns the newest entry of the key at or below `version`, a tombstone included. */
  get(key: string, version: number): FoundEntry | undefined {
    return this.#tree.find(key) ? this.#foundAt(version) : undefined;
  }

  /** As `get`, and faster if keys are asked for in their order. */
  getNearby(key: string, version: number): FoundEntry | undefined {
    return this.#tree.findNearby(key) ? this.#foundAt(version) : undefined;
  }

  #foundAt(version: number): FoundEntry | undefined {
    const tree = this.#tree;
    const rows = this.#rows;
    const row = rows.newestAtOrBelow(tree.foundLeaf.heads[tree.foundSlot], version);
    if (row === none) return undefined;
    const valueStart = rows.offsets[row];
    return {
      version: rows.versions[row],
      kind: rows.kinds[row] as EntryKind,
      source: rows.slabOf(row),
      valueStart,
      valueEnd: valueStart + rows.sizes[row],
    };
  }

  /** Returns the span of the leaf that has a key. If a drop is not older than that leaf, adds the neighbours that it hides. */
  spanAround(key: string, { prefix, version }: Drop): KeySpan {
    this.#tree.find(key);
    let first = this.#tree.foundLeaf;
    let last = first;
    const isOld = (leaf: KeyLeaf | undefined): leaf is KeyLeaf =>
      leaf !== undefined && leaf.newestVersion <= version;
    const newestVersion = Math.max(version, first.newestVersion);
    if (newestVersion === version) {
      while (first.keys[0].startsWith(prefix) && isOld(first.previous)) first = first.previous;
      while (isOld(last.next) && last.next.keys[0].startsWith(prefix)) last = last.next;
    }
    return {
      smallestKey: first.keys[0],
      largestKey: last.keys[last.keys.length - 1],
      newestVersion,
    };
  }

  /**
   * Estimates the keys that a range gains by this memtable, which may be negative, and their bytes.
   *
   * @param droppedThrough Returns the version up to which the entries of a key are not counted.
   */
  sizeBetween(
    start: string,
    end: string,
    droppedThrough?: (key: string) => number,
  ): { count: number; sizeBytes: number } {
    const rows = this.#rows;
    const leaves = this.#tree.leavesBetween(start, end);
    const size = { count: 0, sizeBytes: 0 };
    const add = ({ keys, heads }: KeyLeaf, weight: number) => {
      for (let slot = 0; slot < keys.length; slot++) {
        if (keys[slot] < start || keys[slot] >= end) continue;
        const head = heads[slot];
        const dropped = droppedThrough?.(keys[slot]) ?? 0;
        const kindOf = (row: number) => rows.versions[row] > dropped ? rows.kinds[row] : undefined;
        if (kindOf(head) === EntryKind.value) size.count += weight;
        // It hides a value that is older than the memtable.
        if (kindOf(rows.oldest(head)) === EntryKind.tombstone) size.count -= weight;
        size.sizeBytes += weight * (keys[slot].length + rows.sizes[head]);
      }
    };
    for (const leaf of new Set([...leaves.slice(0, 1), ...leaves.slice(-1)])) add(leaf, 1);
    const innerCount = leaves.length - 2;
    const weight = Math.max(1, innerCount / probedLeafCount);
    for (let place = weight / 2; place < innerCount; place += weight) {
      add(leaves[1 + Math.floor(place)], weight);
    }
    return size;
  }

  /** Returns the bytes of keys and values of all entries in a range, old versions too. Looks at each of them. */
  bytesBetween(start: string, end: string): number {
    const { older, sizes } = this.#rows;
    let sizeBytes = 0;
    for (const { keys, heads } of this.#tree.leavesBetween(start, end)) {
      for (let slot = 0; slot < keys.length; slot++) {
        const key = keys[slot];
        if (key < start || key >= end) continue;
        for (let row = heads[slot]; row !== none; row = older[row]) {
          sizeBytes += key.length + sizes[row];
        }
      }
    }
    return sizeBytes;
  }

  /** Returns the keys in a range that have received an entry since `entryCount` had a given value. */
  keysWrittenSince(entryCount: number, { start, end }: { start: string; end: string }): string[] {
    const written: string[] = [];
    if (entryCount === this.entryCount) return written;
    for (const { keys, heads } of this.#tree.leavesBetween(start, end)) {
      for (let slot = 0; slot < keys.length; slot++) {
        const key = keys[slot];
        if (heads[slot] >= entryCount && key >= start && key < end) written.push(key);
      }
    }
    return written;
  }

  /** Yields the entries of a range with versions in (after, through]. The memtable may change between two steps. */
  *recentEntries(
    { start, end, after, through }: Readonly<
      { start: string; end: string; after: number; through: number }
    >,
  ): Generator<ContentEntry[], void, undefined> {
    const rows = this.#rows;
    for (let from: string | undefined = start; from !== undefined && from < end;) {
      const found: ContentEntry[] = [];
      const { versions, older, offsets, sizes, kinds } = rows;
      this.#tree.find(from);
      let leaf: KeyLeaf | undefined = this.#tree.foundLeaf;
      let slot = this.#tree.foundSlot;
      for (
        let count = 0;
        leaf !== undefined && count < recentKeysPerStep;
        leaf = leaf.next, slot = 0
      ) {
        if (leaf.newestVersion <= after) continue;
        const { keys, heads } = leaf;
        for (count += keys.length; slot < keys.length; slot++) {
          if (keys[slot] >= end) break;
          const newest = rows.newestAtOrBelow(heads[slot], through);
          for (let row = newest; row !== none && versions[row] > after; row = older[row]) {
            const value = rows.slabOf(row).subarray(offsets[row], offsets[row] + sizes[row]);
            found.push({
              key: keys[slot],
              version: versions[row],
              kind: kinds[row] as EntryKind,
              value,
            });
          }
        }
      }
      from = leaf?.keys[0];
      yield found;
    }
  }

  /** Returns a copy without some of the entries. */
  without(isDropped: (key: string, version: number) => boolean): Memtable {
    const copy = new Memtable();
    const cursor = this.cursor();
    // From the end to the start the versions of a key rise, as `put` needs them.
    for (cursor.seekToLast(); cursor.isValid; cursor.previous()) {
      if (isDropped(cursor.key, cursor.version)) continue;
      const { key, kind, source, valueStart, valueEnd } = cursor;
      copy.put(key, cursor.version, kind, source, valueStart, valueEnd);
    }
    return copy;
  }

  /**
   * Returns a cursor without an entry.
   *
   * @param part Limits it to the entries that arrived while `entryCount` was in [from, to). It can then only walk
   * forward from the first.
   */
  cursor(part?: { readonly from?: number; readonly to?: number }): Cursor {
    return part === undefined
      ? new MemtableCursor(this.#tree, this.#rows)
      : new PartCursor(this.#tree, this.#rows, part);
  }
}

class MemtableCursor implements Cursor {
  isValid = false;
  key = "";
  version = 0;
  kind: EntryKind = 0;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  readonly #tree: KeyTree;
  readonly #rows: EntryColumns;
  #leaf: KeyLeaf;
  #slot = 0;
  #row: number = none;
  /** The tree's count of changes when leaf and slot were found. */
  #changeCount = 0;

  constructor(tree: KeyTree, rows: EntryColumns) {
    this.#tree = tree;
    this.#rows = rows;
    this.#leaf = tree.firstLeaf;
  }

  get row(): number {
    return this.#row;
  }

  seek(key: string, version: number): void {
    const isThere = this.#locate(key);
    if (isThere) {
      const row = this.#rows.newestAtOrBelow(this.#leaf.heads[this.#slot], version);
      if (row !== none) return this.#show(row);
      this.#slot++;
    }
    this.#showNewestHere();
  }

  seekBefore(key: string, version: number): void {
    const isThere = this.#locate(key);
    if (isThere) {
      const row = this.#rows.oldestAbove(this.#leaf.heads[this.#slot], version);
      if (row !== none) return this.#show(row);
    }
    this.#slot--;
    this.#showOldestHere();
  }

  seekToFirst(): void {
    this.#changeCount = this.#tree.changeCount;
    this.#leaf = this.#tree.firstLeaf;
    this.#slot = 0;
    this.#showNewestHere();
  }

  seekToLast(): void {
    this.#changeCount = this.#tree.changeCount;
    this.#leaf = this.#tree.lastLeaf;
    this.#slot = this.#leaf.keys.length - 1;
    this.#showOldestHere();
  }

  next(): void {
    const older = this.#rows.older[this.#row];
    if (older !== none) return this.#showVersion(older);
    this.#showNextKey();
  }

  nextKey(): void {
    this.#showNextKey();
  }

  #showNextKey(): void {
    if (this.#changeCount !== this.#tree.changeCount) this.#locate(this.key);
    this.#slot++;
    this.#showNewestHere();
  }

  drain(sink: ValueSink, end: string, version: number): void {
    const { keys, heads } = this.#leaf;
    if (this.#changeCount !== this.#tree.changeCount || keys[keys.length - 1] >= end) return;
    let taken = this.#row;
    for (let slot = this.#slot + 1; slot < keys.length; this.#slot = slot++) {
      this.#showVersion(heads[slot]);
      if (this.kind !== EntryKind.value || this.version > version) break;
      if (!sink.take(this, keys[slot].length)) break;
      taken = this.#row;
    }
    this.#show(taken);
  }

  previous(): void {
    const newer = this.#rows.newer[this.#row];
    if (newer >= 0) return this.#showVersion(newer);
    if (this.#changeCount !== this.#tree.changeCount) this.#locate(this.key);
    this.#slot--;
    this.#showOldestHere();
  }

  #locate(key: string): boolean {
    const isThere = this.#tree.find(key);
    this.#leaf = this.#tree.foundLeaf;
    this.#slot = this.#tree.foundSlot;
    this.#changeCount = this.#tree.changeCount;
    return isThere;
  }

  #showNewestHere(): void {
    if (this.#slot >= this.#leaf.keys.length) {
      const next = this.#leaf.next;
      this.isValid = next !== undefined;
      if (next === undefined) return;
      this.#leaf = next;
      this.#slot = 0;
    }
    this.#show(this.#leaf.heads[this.#slot]);
  }

  #showOldestHere(): void {
    if (this.#slot < 0) {
      const previous = this.#leaf.previous;
      this.isValid = previous !== undefined;
      if (previous === undefined) return;
      this.#leaf = previous;
      this.#slot = previous.keys.length - 1;
    }
    this.#show(this.#rows.oldest(this.#leaf.heads[this.#slot]));
  }

  #show(row: number): void {
    this.key = this.#leaf.keys[this.#slot];
    this.isValid = true;
    this.#showVersion(row);
  }

  #showVersion(row: number): void {
    const rows = this.#rows;
    this.#row = row;
    this.version = rows.versions[row];
    this.kind = rows.kinds[row] as EntryKind;
    this.source = rows.slabOf(row);
    this.valueStart = rows.offsets[row];
    this.valueEnd = this.valueStart + rows.sizes[row];
  }
}

class PartCursor extends MemtableCursor {
  readonly #from: number;
  readonly #to: number;

  constructor(tree: KeyTree, rows: EntryColumns, { from = 0, to = Infinity }) {
    super(tree, rows);
    this.#from = from;
    this.#to = to;
  }

  override seekToFirst(): void {
    super.seekToFirst();
    this.#skipOthers();
  }

  override next(): void {
    super.next();
    this.#skipOthers();
  }

  override nextKey(): void {
    super.nextKey();
    this.#skipOthers();
  }

  #skipOthers(): void {
    while (this.isValid && (this.row < this.#from || this.row >= this.#to)) super.next();
  }
}
