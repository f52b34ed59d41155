/**
 * Reads and searches one data block. `block_builder.ts` has the format.
 *
 * A forward scan allocates one string per entry: a scratch buffer holds the key, and the cursor's
 * fields hold the rest. A search bisects the restarts, then goes through one run, and compares bytes
 * without a string. A step back decodes the whole run, because a key depends on the keys before it.
 *
 * Invariants:
 *
 *  1. Reads stay within the entries, whatever the bytes say.
 *  2. The scratch buffer holds the key of the current entry, except after a step back.
 *
 * @module
 */
import { getU32, invariant, latin1Decode, latin1Encode } from "../env/mod.ts";
import { type Cursor, EntryKind, type ValueSink } from "../model/cursor.ts";
import type { StorageError } from "../model/errors.ts";
import { treeKeySizeBytesMax } from "./block_builder.ts";
import { corruptionAt } from "./physical_block.ts";

// Three sizes of one byte, then version and kind.
const entrySizeBytesMin = 3 + 8;

// Memory of a block beside its bytes.
const blockOverheadBytes = 256;
const restartOverheadBytes = 16;

const noBytes = new Uint8Array(0);

const scratchSizeBytes = 256;
const scratchPoolSizeBytes = 16_384;
/** New cursors take their scratch buffers from here: allocating one costs as much as a seek. */
let scratchPool = noBytes;
let scratchPoolEnd = 0;

/** A block in memory, shared by any number of cursors. */
export class Block {
  readonly bytes: Uint8Array;
  /** The end of the entries and the start of the restart offsets. */
  readonly entriesEnd: number;
  /** The offset of each restart. */
  readonly restarts: readonly number[];
  readonly place: { readonly path: string; readonly offset: number };

  /**
   * @param payload Kept.
   * @param place The place in a file, for error texts.
   * @throws {StorageError} `corruption` if the restart offsets do not fit.
   */
  constructor(payload: Uint8Array, place: { path: string; offset: number }) {
    this.bytes = payload;
    this.place = place;
    const sizeBytes = payload.length;
    const count = sizeBytes < 4 ? 0 : getU32(this.bytes, sizeBytes - 4);
    this.entriesEnd = sizeBytes - 4 - 4 * count;
    if (count < 1 || this.entriesEnd < entrySizeBytesMin) {
      throw this.corruption(0, `${count} restarts in ${sizeBytes} bytes`);
    }
    const restarts: number[] = [];
    for (let index = 0; index < count; index++) {
      const restart = getU32(this.bytes, this.entriesEnd + 4 * index);
      const isInPlace = index === 0 ? restart === 0 : restart > restarts[index - 1];
      if (!isInPlace || restart > this.entriesEnd - entrySizeBytesMin) {
        throw this.corruption(0, `restart ${index} is at ${restart}`);
      }
      restarts.push(restart);
    }
    this.restarts = restarts;
  }

  /** The memory that the block takes. */
  get chargeBytes(): number {
    return this.bytes.byteLength + blockOverheadBytes + this.restarts.length * restartOverheadBytes;
  }

  /** Returns the last restart before an offset, or -1. */
  restartBefore(position: number): number {
    let low = 0;
    let high = this.restarts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.restarts[middle] < position) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Returns the error for a malformed entry. */
  corruption(position: number, state: string): StorageError {
    const { path, offset } = this.place;
    return corruptionAt(path, offset, `the entry at ${position} is malformed: ${state}`);
  }
}

/** A cursor over one block. */
export class BlockCursor implements Cursor {
  isValid = false;
  key = "";
  version = 0;
  kind: EntryKind = EntryKind.tombstone;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;

  #block: Block | undefined = undefined;
  #entriesEnd = 0;
  /** The offset of the current entry. */
  #position = 0;
  #scratch = newScratch();
  /** The size of the key in the scratch buffer. */
  #scratchKeySize = 0;
  #isScratchStale = false;
  // Results of #readHeader.
  #shared = 0;
  #suffixStart = 0;
  #at = 0;
  // The run decoded by the last step back. The index is -1 if the cursor has left it.
  #runIndex = -1;
  readonly #runPositions: number[] = [];
  readonly #runKeys: string[] = [];

  /** Changes to another block, without an entry. */
  setBlock(block: Block): void {
    this.#block = block;
    this.#entriesEnd = block.entriesEnd;
    this.source = block.bytes;
    this.isValid = false;
    this.#runIndex = -1;
  }

  /** Returns the current entry's part of a block that is stored in so many bytes, but no more than its own size. */
  shareOf(storedBytes: number): number {
    return (this.valueEnd - this.#position) * Math.min(1, storedBytes / this.#entriesEnd);
  }

  /** Releases the block. `setBlock` must precede the next move. */
  unload(): void {
    this.#block = undefined;
    this.source = noBytes;
    this.isValid = false;
  }

  seekToFirst(): void {
    this.seekToRestart(0);
  }

  /** Moves to the entry at a restart offset. */
  seekToRestart(restart: number): void {
    this.#forgetRun();
    this.#scratchKeySize = 0;
    this.#decode(restart);
  }

  seekToLast(): void {
    this.#forgetRun();
    this.#enterRunBefore(this.#entriesEnd);
  }

  seek(key: string, version: number): void {
    this.#search(key, version);
  }

  /** Changes to a block and seeks. Tries the next entry first: reads through an index often follow the keys. */
  seekIn(block: Block, key: string, version: number): void {
    if (block === this.#block && this.isValid && this.key < key) {
      this.next();
      if (this.isValid && this.key === key && this.version <= version) return;
    }
    this.setBlock(block);
    this.#search(key, version);
  }

  seekBefore(key: string, version: number): void {
    this.#search(key, version);
    this.#enterRunBefore(this.isValid ? this.#position : this.#entriesEnd);
  }

  next(): void {
    invariant(this.isValid, "A cursor steps from an entry");
    if (this.#isScratchStale) this.#restoreScratch();
    this.#runIndex = -1;
    if (this.valueEnd >= this.#entriesEnd) this.isValid = false;
    else this.#decode(this.valueEnd);
  }

  drain(sink: ValueSink, end: string, version: number): void {
    const bytes = this.source;
    const start = this.#position;
    let taken = start;
    // A key that shares the first character at which the current key differs from `end` is before `end` too.
    let commonSize = 0;
    while (commonSize < end.length && this.key[commonSize] === end[commonSize]) commonSize++;
    while (this.valueEnd < this.#entriesEnd && commonSize < end.length) {
      this.#readHeader(this.valueEnd);
      const keyStart = this.#suffixStart - this.#shared;
      const size = this.valueStart - keyStart;
      let shared = this.#shared;
      const sharedMax = Math.min(size, this.#scratchKeySize);
      while (shared < sharedMax && bytes[keyStart + shared] === this.#scratch[shared]) shared++;
      const isNewKeyInRange = shared < size && shared > commonSize;
      if (!isNewKeyInRange || this.kind !== EntryKind.value || this.version > version) break;
      if (!sink.take(this, size)) break;
      this.#takeSuffix();
      taken = this.#position;
    }
    this.#readHeader(taken);
    if (taken !== start) this.key = latin1Decode(this.#scratch, 0, this.#scratchKeySize);
  }

  previous(): void {
    invariant(this.isValid, "A cursor steps from an entry");
    if (this.#runIndex > 0) this.#standInRun(this.#runIndex - 1);
    else this.#enterRunBefore(this.#position);
  }

  #search(key: string, version: number): void {
    const { restarts } = this.#blockInUse();
    this.#forgetRun();
    let low = 0;
    let high = restarts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#isBefore(restarts[middle], key, version)) low = middle + 1;
      else high = middle;
    }
    this.#scanTo(key, version, restarts[low === 0 ? 0 : low - 1]);
  }

  /** Tells whether the entry at a restart is before (key, version). */
  #isBefore(restart: number, key: string, version: number): boolean {
    this.#readHeader(restart);
    if (this.#shared !== 0) throw this.#malformed(restart, "a restart shares its key");
    const bytes = this.source;
    const start = this.#suffixStart;
    const size = this.valueStart - start;
    const limit = size < key.length ? size : key.length;
    for (let at = 0; at < limit; at++) {
      const difference = bytes[start + at] - key.charCodeAt(at);
      if (difference !== 0) return difference < 0;
    }
    return size < key.length || (size === key.length && this.version > version);
  }

  /** Reads the entry at an offset. The scratch buffer holds the previous key. */
  #decode(position: number): void {
    this.#readHeader(position);
    const size = this.#takeSuffix();
    // Another version of the same key has no suffix, so the string stays. At a restart only the
    // empty key has no suffix.
    if (size !== this.key.length || this.valueStart !== this.#suffixStart) {
      this.key = latin1Decode(this.#scratch, 0, size);
    }
    this.isValid = true;
  }

  /**
   * Moves to the first entry at or after (key, version), from a restart before it.
   *
   * `matched` is the length of the prefix that the previous entry has in common with the key. An
   * entry that shares more than that with the previous one differs from the key at the same
   * character. So it is before the key too, and needs no comparison.
   */
  #scanTo(key: string, version: number, start: number): void {
    const bytes = this.source;
    const keySize = key.length;
    let matched = 0;
    this.#scratchKeySize = 0;
    for (let position = start; position < this.#entriesEnd; position = this.valueEnd) {
      this.#readHeader(position);
      const shared = this.#shared;
      const size = this.#takeSuffix();
      if (shared > matched) continue;
      const suffixStart = this.#suffixStart - shared;
      const limit = size < keySize ? size : keySize;
      matched = shared;
      while (matched < limit && bytes[suffixStart + matched] === key.charCodeAt(matched)) matched++;
      if (matched === size) {
        if (size < keySize || this.version > version) continue;
        this.key = key;
        this.isValid = true;
        return;
      }
      if (matched < keySize && bytes[suffixStart + matched] < key.charCodeAt(matched)) continue;
      this.key = latin1Decode(this.#scratch, 0, size);
      this.isValid = true;
      return;
    }
    this.isValid = false;
  }

  /** Reads sizes, version and kind of the entry at an offset. */
  #readHeader(position: number): void {
    const bytes = this.source;
    const limit = this.#entriesEnd;
    if (limit - position < entrySizeBytesMin) throw this.#malformed(position, "it ends too early");
    this.#at = position;
    const shared = this.#varint(bytes, position);
    const unshared = this.#varint(bytes, position);
    const valueSize = this.#varint(bytes, position);
    const at = this.#at;
    const suffixStart = at + 8;
    const valueStart = suffixStart + unshared;
    const valueEnd = valueStart + valueSize;
    if (valueEnd > limit) throw this.#malformed(position, `it ends at ${valueEnd} of ${limit}`);
    const high = bytes[at + 4] | (bytes[at + 5] << 8) | (bytes[at + 6] << 16);
    const kind = bytes[at + 7];
    if (high >= 0x200000 || kind > EntryKind.value) {
      throw this.#malformed(position, `kind ${kind}, version above ${high} * 2^32`);
    }
    const low = bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
    this.version = high * 0x100000000 + (low >>> 0);
    this.kind = kind as EntryKind;
    this.valueStart = valueStart;
    this.valueEnd = valueEnd;
    this.#position = position;
    this.#shared = shared;
    this.#suffixStart = suffixStart;
  }

  /** Completes the key of the current entry in the scratch buffer and returns its size. */
  #takeSuffix(): number {
    const shared = this.#shared;
    const start = this.#suffixStart;
    const end = this.valueStart;
    const size = shared + end - start;
    if (shared > this.#scratchKeySize || size > treeKeySizeBytesMax) {
      throw this.#malformed(this.#position, `${shared} shared of ${this.#scratchKeySize} bytes`);
    }
    if (size > this.#scratch.length) this.#growScratch(size);
    const scratch = this.#scratch;
    const bytes = this.source;
    for (let from = start, to = shared; from < end; from++, to++) scratch[to] = bytes[from];
    this.#scratchKeySize = size;
    return size;
  }

  #varint(bytes: Uint8Array, position: number): number {
    const first = bytes[this.#at++];
    if (first < 0x80) return first;
    let value = first & 0x7f;
    // `2 ** shift` would cost more than the rest of the header, and make every position a float.
    for (let factor = 0x80; factor <= 0x1000_0000; factor *= 0x80) {
      if (this.#at >= this.#entriesEnd) break;
      const byte = bytes[this.#at++];
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
    }
    throw this.#malformed(position, "a size varint is unterminated");
  }

  /** Decodes the run before or around the offset `end`. Moves to its last entry before `end`. */
  #enterRunBefore(end: number): void {
    const block = this.#blockInUse();
    const restart = block.restartBefore(end);
    this.#runIndex = -1;
    if (restart < 0) {
      this.isValid = false;
      return;
    }
    this.#runPositions.length = 0;
    this.#runKeys.length = 0;
    this.#scratchKeySize = 0;
    this.isValid = false;
    for (let position = block.restarts[restart]; position < end; position = this.valueEnd) {
      this.#decode(position);
      this.#runPositions.push(position);
      this.#runKeys.push(this.key);
    }
    this.#standInRun(this.#runKeys.length - 1);
  }

  #standInRun(index: number): void {
    this.#readHeader(this.#runPositions[index]);
    this.key = this.#runKeys[index];
    this.#runIndex = index;
    this.#isScratchStale = true;
    this.isValid = true;
  }

  #forgetRun(): void {
    this.#runIndex = -1;
    this.#isScratchStale = false;
    this.isValid = false;
  }

  #restoreScratch(): void {
    if (this.key.length > this.#scratch.length) this.#growScratch(this.key.length);
    latin1Encode(this.key, this.#scratch, 0);
    this.#scratchKeySize = this.key.length;
    this.#isScratchStale = false;
  }

  #growScratch(size: number): void {
    const grown = new Uint8Array(Math.max(size, this.#scratch.length * 2));
    grown.set(this.#scratch.subarray(0, this.#scratchKeySize));
    this.#scratch = grown;
  }

  #blockInUse(): Block {
    invariant(this.#block !== undefined, "A cursor searches in a block");
    return this.#block;
  }

  #malformed(position: number, state: string): StorageError {
    return this.#blockInUse().corruption(position, state);
  }
}

function newScratch(): Uint8Array {
  if (scratchPoolEnd === scratchPool.length) {
    scratchPool = new Uint8Array(scratchPoolSizeBytes);
    scratchPoolEnd = 0;
  }
  return scratchPool.subarray(scratchPoolEnd, scratchPoolEnd += scratchSizeBytes);
}
