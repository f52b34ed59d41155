/**
 * The index of an sstable: locates the data block of a key and version.
 *
 * ```
 * index := count varint | entry * count
 * entry := shared varint | unshared varint | key suffix | version u64 | block size varint
 * ```
 *
 * Blocks follow each other from offset 0, so their sizes give the offsets. Each block has a
 * **separator** (key, version): at or after its last entry, and before the first entry of the next
 * block. Between two keys the separator is a short prefix with version 0, which is after every
 * version. Otherwise it is the last entry itself.
 *
 * In memory each separator has a **mark**, a number made of its first bytes after the prefix that all
 * share. A search goes through the marks, which lie side by side, and looks at few strings.
 *
 * Invariant: separators rise: key ascending, then version descending.
 *
 * @module
 */
import { versionMax } from "../cursor.ts";
import type { ByteReader, ByteWriter } from "../env/mod.ts";
import { invariant, latin1Decode, MalformedBytesError } from "../env/mod.ts";
import { treeKeySizeBytesMax } from "./block_builder.ts";
import { type BlockHandle, blockTrailerSizeBytes } from "./physical_block.ts";

/** Builds the index from the blocks of a table, in order. */
export class TableIndexBuilder {
  readonly #keys: string[] = [];
  readonly #versions: number[] = [];
  readonly #sizesBytes: number[] = [];
  #sizeBytesEstimate = 5;

  /** The approximate size of the finished index. */
  get sizeBytesEstimate(): number {
    return this.#sizeBytesEstimate;
  }

  get blockCount(): number {
    return this.#keys.length;
  }

  /**
   * Adds a block with its last entry.
   *
   * @param block `nextKey` is the first key of the next block; undefined for the last block.
   */
  add(
    last: { key: string; version: number },
    block: { sizeBytes: number; nextKey: string | undefined },
  ): void {
    const { nextKey } = block;
    const isExact = nextKey === undefined || nextKey === last.key;
    const key = isExact ? last.key : separatorBetween(last.key, nextKey);
    invariant(isExact || (last.key <= key && key < nextKey), "A separator separates");
    this.#keys.push(key);
    this.#versions.push(isExact ? last.version : 0);
    this.#sizesBytes.push(block.sizeBytes);
    this.#sizeBytesEstimate += key.length + 14;
  }

  /** Appends the bytes of the index. */
  finish(out: ByteWriter): void {
    out.varint(this.#keys.length);
    let previous = "";
    for (const [index, key] of this.#keys.entries()) {
      const shared = sharedLength(previous, key);
      out.varint(shared);
      out.varint(key.length - shared);
      out.latin1(key.slice(shared));
      out.u64(this.#versions[index]);
      out.varint(this.#sizesBytes[index]);
      previous = key;
    }
  }
}

/** Returns a short key at or after `left` and before `right`. */
function separatorBetween(left: string, right: string): string {
  const shared = sharedLength(left, right);
  return shared < left.length && shared + 1 < right.length ? right.slice(0, shared + 1) : left;
}

function sharedLength(left: string, right: string): number {
  const limit = Math.min(left.length, right.length);
  let shared = 0;
  while (shared < limit && left.charCodeAt(shared) === right.charCodeAt(shared)) shared++;
  return shared;
}

/** Blocks in a row. */
export interface BlockSpan {
  readonly first: number;
  readonly count: number;
  readonly sizeBytes: number;
}

/** The index in memory. */
export class TableIndex {
  readonly #separators = { keys: [] as string[], versions: [] as number[] };
  readonly #offsets: number[] = [0];
  readonly #prefix: string;
  readonly #marks: Float64Array;

  /** Reads an index. @throws {MalformedBytesError} */
  constructor(reader: ByteReader) {
    const count = reader.varint();
    const scratch = new Uint8Array(treeKeySizeBytesMax);
    let keySize = 0;
    let offset = 0;
    for (let index = 0; index < count; index++) {
      const shared = reader.varint();
      const suffix = reader.bytes(reader.varint());
      if (shared > keySize || shared + suffix.length > treeKeySizeBytesMax) {
        throw new MalformedBytesError(`Separator ${index} shares ${shared} of ${keySize} bytes`);
      }
      scratch.set(suffix, shared);
      keySize = shared + suffix.length;
      const key = latin1Decode(scratch, 0, keySize);
      const version = reader.u64();
      if (index > 0 && this.isWithin(index - 1, key, version)) {
        throw new MalformedBytesError(`Separator ${index} is out of order`);
      }
      this.#separators.keys.push(key);
      this.#separators.versions.push(version);
      const sizeBytes = reader.varint();
      if (sizeBytes <= blockTrailerSizeBytes) {
        throw new MalformedBytesError(`Block ${index} has ${sizeBytes} bytes`);
      }
      offset += sizeBytes;
      this.#offsets.push(offset);
    }
    if (count === 0) throw new MalformedBytesError("A table has no block");
    reader.expectEnd();
    const { keys } = this.#separators;
    this.#prefix = keys[0].slice(0, sharedLength(keys[0], keys[count - 1]));
    this.#marks = Float64Array.from(keys, (key) => markOf(key, this.#prefix.length));
  }

  get blockCount(): number {
    return this.#separators.keys.length;
  }

  /** The end of the data blocks. */
  get dataEnd(): number {
    return this.#offsets[this.blockCount];
  }

  /** Returns the blocks that may have keys of a range which reaches into the table, and their bytes in the file. */
  blocksIn({ start, end }: { readonly start: string; readonly end: string }): BlockSpan {
    const first = this.find(start, versionMax);
    const last = Math.min(this.find(end, versionMax), this.blockCount - 1);
    const sizeBytes = this.#offsets[last + 1] - this.#offsets[first];
    return { first, count: last + 1 - first, sizeBytes };
  }

  /** Returns the place of a block in the file. */
  handleOf(block: number): BlockHandle {
    const offset = this.#offsets[block];
    return { offset, sizeBytes: this.#offsets[block + 1] - offset };
  }

  /** Returns the first block that begins at or after an offset; the block count if there is none. */
  firstFrom(offset: number): number {
    let low = 0;
    let high = this.blockCount;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (this.#offsets[middle] < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns a range that holds all keys of a block. @param smallestKey Of the table. */
  rangeOf(block: number, smallestKey: string): { start: string; end: string } {
    const start = block === 0 ? smallestKey : this.#startAfter(block - 1);
    return { start, end: `${this.#separators.keys[block]}\0` };
  }

  /** Tells whether all entries after a block are at or after a key. Reads nothing from the disk. */
  endsAt(block: number, key: string): boolean {
    return this.#startAfter(block) >= key;
  }

  /** Returns the smallest key that an entry after a block can have. */
  #startAfter(block: number): string {
    const { keys, versions } = this.#separators;
    // The next possible key has a zero byte more at its end.
    return versions[block] === 0 ? `${keys[block]}\0` : keys[block];
  }

  /** Tells whether (key, version) is at or before the separator of a block. */
  isWithin(block: number, key: string, version: number): boolean {
    const { keys, versions } = this.#separators;
    return key < keys[block] || (key === keys[block] && version >= versions[block]);
  }

  /**
   * Returns the only block that can hold (key, version). If it does not, the first entry after
   * is in that block or starts the next one. Returns the block count if all entries are before.
   */
  find(key: string, version: number): number {
    let low = 0;
    let high = this.blockCount;
    if (key.startsWith(this.#prefix)) {
      const mark = markOf(key, this.#prefix.length);
      low = firstAtOrAbove(this.#marks, mark);
      high = firstAtOrAbove(this.#marks, mark + 1);
    }
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.isWithin(middle, key, version)) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

const markSizeBytes = 6;

/** Returns the bytes of a key from a position on as a number. A larger key has no smaller one. */
function markOf(key: string, start: number): number {
  let mark = 0;
  for (let at = start; at < start + markSizeBytes; at++) {
    mark = mark * 256 + (at < key.length ? key.charCodeAt(at) : 0);
  }
  return mark;
}

/** Returns the place of the first number at or above another; the length if there is none. */
function firstAtOrAbove(sorted: Float64Array, least: number): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle] < least) low = middle + 1;
    else high = middle;
  }
  return low;
}
