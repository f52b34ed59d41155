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
 * In memory the separators lie in one buffer, without the prefix that all share. A string for each would take five
 * times the space, and V8 lets garbage grow in proportion to its heap.
 *
 * Invariant: separators rise: key ascending, then version descending.
 *
 * @module
 */
import { versionMax } from "../model/cursor.ts";
import type { ByteReader, ByteWriter } from "../env/mod.ts";
import { invariant, latin1Decode, MalformedBytesError } from "../env/mod.ts";
import { treeKeySizeBytesMax } from "./block_builder.ts";
import { type BlockHandle, blockTrailerSizeBytes, largeBlockBytes } from "./physical_block.ts";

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
    // A seek for a key between two blocks reads the first, unless its separator is its last key.
    const isTight = isExact || block.sizeBytes > largeBlockBytes;
    const key = isTight ? last.key : separatorBetween(last.key, nextKey);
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

/** The last separator while an index is decoded. */
const separator = new Uint8Array(treeKeySizeBytesMax);

/** Blocks per abbreviated separator, and its length in digits of base 257. */
const abbreviationInterval = 16;
const abbreviationLength = 6;

/** The index in memory. */
export class TableIndex {
  readonly blockCount: number;
  /** The end of the data blocks. */
  readonly dataEnd: number;
  readonly hasLargeBlocks: boolean = false;
  readonly #prefix: string;
  readonly #suffixes: Uint8Array;
  /** By block, and one more for the end. */
  readonly #suffixStarts: Uint32Array;
  readonly #offsets: Uint32Array | Float64Array;
  /** The blocks whose separator has a version other than 0, and these versions. */
  readonly #versionedBlocks: Uint32Array;
  readonly #versions: Float64Array;
  /** The start of every 16th suffix as a number. In a large tree, CPU cache misses dominate a search. */
  readonly #abbreviations: Float64Array;

  /** Reads an index, and keeps none of the reader's bytes. @throws {MalformedBytesError} */
  constructor(reader: ByteReader) {
    const count = this.blockCount = reader.varint();
    if (count === 0) throw new MalformedBytesError("A table has no block");
    const start = reader.position;
    const { prefixSize, keyBytes, versionedCount, dataEnd } = checkEntries(reader, count);
    reader.position = start;
    this.dataEnd = dataEnd;
    this.#prefix = latin1Decode(separator, 0, prefixSize);
    const suffixes = this.#suffixes = new Uint8Array(keyBytes - count * prefixSize);
    this.#suffixStarts = new Uint32Array(count + 1);
    this.#offsets = dataEnd < 2 ** 32 ? new Uint32Array(count + 1) : new Float64Array(count + 1);
    this.#versionedBlocks = new Uint32Array(versionedCount);
    this.#versions = new Float64Array(versionedCount);
    for (let block = 0, end = 0, versioned = 0; block < count; block++) {
      const shared = reader.varint();
      const keySize = shared + reader.varint();
      for (let at = shared; at < keySize; at++) separator[at] = reader.u8();
      for (let at = prefixSize; at < keySize; at++) suffixes[end++] = separator[at];
      this.#suffixStarts[block + 1] = end;
      const version = reader.u64();
      const sizeBytes = reader.varint();
      this.#offsets[block + 1] = this.#offsets[block] + sizeBytes;
      this.hasLargeBlocks ||= sizeBytes > largeBlockBytes;
      if (version === 0) continue;
      this.#versionedBlocks[versioned] = block;
      this.#versions[versioned++] = version;
    }
    this.#abbreviations = new Float64Array(Math.floor(count / abbreviationInterval))
      .map((_, slot) => abbreviate(this.#keyOf((slot + 1) * abbreviationInterval - 1), prefixSize));
  }

  /** The memory that the index takes. */
  get sizeBytes(): number {
    return this.#prefix.length + this.#suffixes.length + this.#suffixStarts.byteLength +
      this.#offsets.byteLength + this.#versionedBlocks.byteLength + this.#versions.byteLength +
      this.#abbreviations.byteLength;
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
    return Math.min(firstAtOrAbove(this.#offsets, offset), this.blockCount);
  }

  /** Returns a range that holds all keys of a block. @param smallestKey Of the table. */
  rangeOf(block: number, smallestKey: string): { start: string; end: string } {
    const start = block === 0 ? smallestKey : this.#startAfter(block - 1);
    return { start, end: `${this.#keyOf(block)}\0` };
  }

  /** Tells whether all entries after a block are at or after a key. Reads nothing from the disk. */
  endsAt(block: number, key: string): boolean {
    if (this.#compare(key, block) <= 0) return true;
    return key.endsWith("\0") && this.#startAfter(block) === key;
  }

  /** Returns the smallest key that an entry after a block can have. */
  #startAfter(block: number): string {
    // The next possible key has a zero byte more at its end.
    return this.#keyOf(block) + (this.#versionOf(block) === 0 ? "\0" : "");
  }

  /** Tells whether (key, version) is at or before the separator of a block. */
  isWithin(block: number, key: string, version: number): boolean {
    return this.#precedes(this.#compare(key, block), block, version);
  }

  /**
   * Returns the only block that can hold (key, version). If it does not, the first entry after
   * is in that block or starts the next one. Returns the block count if all entries are before.
   */
  find(key: string, version: number): number {
    const side = this.#comparePrefix(key);
    if (side !== 0) return side < 0 ? 0 : this.blockCount;
    const abbreviations = this.#abbreviations;
    const abbreviation = abbreviate(key, this.#prefix.length);
    const first = firstAtOrAbove(abbreviations, abbreviation);
    const isTied = first < abbreviations.length && abbreviations[first] === abbreviation;
    const last = isTied ? firstAtOrAbove(abbreviations, abbreviation + 1) : first;
    let low = first * abbreviationInterval;
    let high = Math.min((last + 1) * abbreviationInterval - 1, this.blockCount);
    const suffixes = this.#suffixes;
    const starts = this.#suffixStarts;
    const keyStart = this.#prefix.length;
    const keySize = key.length - keyStart;
    // The bytes that the key shares with the separators around the interval. All between them have the lesser number.
    let lowShared = 0;
    let highShared = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const start = starts[middle];
      const size = starts[middle + 1] - start;
      const limit = size < keySize ? size : keySize;
      let shared = lowShared < highShared ? lowShared : highShared;
      let order = 0;
      for (; shared < limit; shared++) {
        order = key.charCodeAt(keyStart + shared) - suffixes[start + shared];
        if (order !== 0) break;
      }
      if (this.#precedes(order || keySize - size, middle, version)) {
        high = middle;
        highShared = shared;
      } else {
        low = middle + 1;
        lowShared = shared;
      }
    }
    return low;
  }

  #precedes(keyOrder: number, block: number, version: number): boolean {
    return keyOrder < 0 || (keyOrder === 0 && version >= this.#versionOf(block));
  }

  /** Returns a negative number if a key is before that of a separator, and 0 if they are equal. */
  #compare(key: string, block: number): number {
    return this.#comparePrefix(key) || this.#compareSuffix(key, block);
  }

  #comparePrefix(key: string): number {
    if (key.startsWith(this.#prefix)) return 0;
    return key < this.#prefix ? -1 : 1;
  }

  #compareSuffix(key: string, block: number): number {
    const suffixes = this.#suffixes;
    const end = this.#suffixStarts[block + 1];
    let at = this.#suffixStarts[block];
    let keyAt = this.#prefix.length;
    for (; at < end && keyAt < key.length; at++, keyAt++) {
      const difference = key.charCodeAt(keyAt) - suffixes[at];
      if (difference !== 0) return difference;
    }
    return (key.length - keyAt) - (end - at);
  }

  #keyOf(block: number): string {
    const starts = this.#suffixStarts;
    return this.#prefix + latin1Decode(this.#suffixes, starts[block], starts[block + 1]);
  }

  #versionOf(block: number): number {
    const place = firstAtOrAbove(this.#versionedBlocks, block);
    return this.#versionedBlocks[place] === block ? this.#versions[place] : 0;
  }
}

/** Maps the characters from `start` on to an integer. A larger key never gets a smaller one. */
function abbreviate(key: string, start: number): number {
  let value = 0;
  for (let at = start, digit = 0; at < start + abbreviationLength; at++) {
    // The bound of a scan may have a character above all bytes.
    if (digit < 256) digit = at < key.length ? Math.min(key.charCodeAt(at), 256) : 0;
    value = 257 * value + digit;
  }
  return value;
}

/** Validates and measures the entries. Leaves the last key in `separator`. @throws {MalformedBytesError} */
function checkEntries(
  reader: ByteReader,
  count: number,
): { prefixSize: number; keyBytes: number; versionedCount: number; dataEnd: number } {
  const totals = { prefixSize: 0, keyBytes: 0, versionedCount: 0, dataEnd: 0 };
  let lastSize = 0;
  let lastVersion = 0;
  for (let block = 0; block < count; block++) {
    const shared = reader.varint();
    const keySize = shared + reader.varint();
    if (shared > lastSize || keySize > treeKeySizeBytesMax) {
      throw new MalformedBytesError(`Separator ${block} shares ${shared} of ${lastSize} bytes`);
    }
    let order = 0;
    for (let at = shared; at < keySize; at++) {
      const byte = reader.u8();
      if (order === 0 && at < lastSize) order = byte - separator[at];
      separator[at] = byte;
    }
    const version = reader.u64();
    if (block > 0 && (order || keySize - lastSize || lastVersion - version) <= 0) {
      throw new MalformedBytesError(`Separator ${block} is out of order`);
    }
    const sizeBytes = reader.varint();
    if (sizeBytes <= blockTrailerSizeBytes) {
      throw new MalformedBytesError(`Block ${block} has ${sizeBytes} bytes`);
    }
    totals.prefixSize = block === 0 ? keySize : Math.min(totals.prefixSize, shared);
    totals.keyBytes += keySize;
    totals.dataEnd += sizeBytes;
    if (version !== 0) totals.versionedCount++;
    lastSize = keySize;
    lastVersion = version;
  }
  reader.expectEnd();
  return totals;
}

/** Returns the place of the first number at or above another; the length if there is none. */
function firstAtOrAbove(sorted: Uint32Array | Float64Array, least: number): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle] < least) low = middle + 1;
    else high = middle;
  }
  return low;
}
