/**
 * The key cache of one table: a hash table from the keys of its most used blocks to their newest entries.
 *
 * A hit replaces the Bloom filter and the searches in the table's index and in the block. A miss proves nothing. It
 * has a copy of each key, because a block stores only the part that differs from the key before.
 *
 * ```
 * slot   := hash | offset of the record, or 0 if the slot is empty        32-bit words; collisions probe linearly
 * record := block number << 9 | kind << 8 | key size
 *           value start << 16 | value end
 *           version, low and high word
 *           key, padded to a word
 * ```
 *
 * @module
 */
import { latin1Encode } from "../env/mod.ts";
import type { EntryKind, FoundEntry } from "../model/cursor.ts";
import { type Block, BlockCursor } from "../sstable/block_reader.ts";
import { hashOfKey } from "../sstable/bloom_filter.ts";

type KeyedEntry = FoundEntry & { readonly key: string };

/** Growing to this many keys takes a few milliseconds. */
const keyCountMax = 262_144;
const keySizeBytesMax = 0xff;
const valueEndMax = 0xffff;
/** A key that finds no slot within so many is not cached, so chosen keys cannot slow a lookup down. */
const probeCountMax = 32;
const slotCountMin = 256;
const wordSizeBytes = 4;
const headWordCount = 4;

/** Finds keys in the blocks that were added to it, and keeps those blocks in memory. */
export class KeyCache {
  readonly #sources: Uint8Array[] = [];
  #slots = new Int32Array(2);
  #words = new Int32Array(headWordCount);
  /** The memory of `#words`. */
  #bytes = new Uint8Array(0);
  #wordCount = 1;
  #keyCount = 0;
  /** Set once it could not grow, so that no further block is decoded in vain. */
  #isCapped = false;

  /** Its memory, without the blocks. */
  get sizeBytes(): number {
    return this.#keyCount === 0 ? 0 : this.#slots.byteLength + this.#words.byteLength;
  }

  /** Returns the newest entry of a key in the table; undefined if it is not cached. @param hash Of `hashOfKey`. */
  find(key: string, hash: number): FoundEntry | undefined {
    const words = this.#words;
    const bytes = this.#bytes;
    const record = this.#recordOf(hash);
    const head = words[record];
    if (record === 0 || (head & keySizeBytesMax) !== key.length) return undefined;
    const keyStart = (record + headWordCount) * wordSizeBytes;
    for (let at = 0; at < key.length; at++) {
      if (bytes[keyStart + at] !== key.charCodeAt(at)) return undefined;
    }
    return {
      version: words[record + 3] * 2 ** 32 + (words[record + 2] >>> 0),
      kind: (head >> 8 & 1) as EntryKind,
      source: this.#sources[head >> 9],
      valueStart: words[record + 1] >>> 16,
      valueEnd: words[record + 1] & valueEndMax,
    };
  }

  /** Loads the slot of a hash into the CPU's cache. The result only keeps the compiler from removing the load. */
  touchSlot(hash: number): number {
    return this.#slots[hash << 1 & this.#slots.length - 1];
  }

  /** As `touchSlot`, for the record. */
  touchRecord(hash: number): number {
    const record = this.#recordOf(hash);
    return this.#words[record] ^ this.#words[Math.min(record + 7, this.#words.length - 1)];
  }

  /**
   * Adds the keys of a block, unless it has to grow by more than `spareBytes`: then it takes no more blocks.
   *
   * @throws {StorageError} `corruption`.
   */
  add(block: Block, spareBytes: number): void {
    if (this.#isCapped || this.#keyCount >= keyCountMax) return;
    const entries = newestEntriesOf(block);
    const wordCount = entries.reduce((sum, { key }) => sum + recordWordCount(key), this.#wordCount);
    if (entries.length === 0) return;
    this.#isCapped = !this.#reserve(this.#keyCount + entries.length, { wordCount, spareBytes });
    if (this.#isCapped) return;
    const number = this.#sources.push(block.bytes) - 1;
    const words = this.#words;
    for (const { key, version, kind, valueStart, valueEnd } of entries) {
      const record = this.#wordCount;
      words[record] = number << 9 | kind << 8 | key.length;
      words[record + 1] = valueStart << 16 | valueEnd;
      words[record + 2] = version | 0;
      words[record + 3] = Math.floor(version / 2 ** 32);
      latin1Encode(key, this.#bytes, (record + headWordCount) * wordSizeBytes);
      this.#wordCount += recordWordCount(key);
      insert(this.#slots, hashOfKey(key), record);
    }
    this.#keyCount += entries.length;
  }

  /** Returns the first record with a hash, or 0. Of two keys with one hash, the second is never found. */
  #recordOf(hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = hash << 1 & mask;
    for (let count = 0; count < probeCountMax; count++, slot = slot + 2 & mask) {
      if (slots[slot] === hash || slots[slot + 1] === 0) return slots[slot + 1];
    }
    return 0;
  }

  /** Grows the arrays for so many keys and words in all. Returns false if they may not grow that much. */
  #reserve(
    keyCount: number,
    { wordCount, spareBytes }: { readonly wordCount: number; readonly spareBytes: number },
  ): boolean {
    const slots = this.#slots;
    const words = this.#words;
    // At most two thirds of the slots are in use.
    const slotsLength = 2 * Math.max(slotCountMin, 2 ** Math.ceil(Math.log2(1.5 * keyCount)));
    const wordsLength = wordCount <= words.length ? words.length : Math.ceil(1.5 * wordCount);
    if ((slotsLength + wordsLength) * wordSizeBytes - this.sizeBytes > spareBytes) return false;
    if (wordsLength > words.length) {
      this.#words = new Int32Array(wordsLength);
      this.#words.set(words);
      this.#bytes = new Uint8Array(this.#words.buffer);
    }
    if (slotsLength > slots.length) {
      this.#slots = new Int32Array(slotsLength);
      for (let slot = 0; slot < slots.length; slot += 2) {
        if (slots[slot + 1] !== 0) insert(this.#slots, slots[slot], slots[slot + 1]);
      }
    }
    return true;
  }
}

/** Returns the entries that fit a record. Omits the first key, whose newer entries may be in the block before. */
function newestEntriesOf(block: Block): KeyedEntry[] {
  const entries: KeyedEntry[] = [];
  const cursor = new BlockCursor();
  cursor.setBlock(block);
  cursor.seekToFirst();
  for (let previous = cursor.key; cursor.isValid; previous = cursor.key, cursor.next()) {
    const { key, version, kind, source, valueStart, valueEnd } = cursor;
    if (key === previous || key.length > keySizeBytesMax || valueEnd > valueEndMax) continue;
    entries.push({ key, version, kind, source, valueStart, valueEnd });
  }
  return entries;
}

function recordWordCount(key: string): number {
  return headWordCount + Math.ceil(key.length / wordSizeBytes);
}

function insert(slots: Int32Array, hash: number, record: number): void {
  const mask = slots.length - 1;
  let slot = hash << 1 & mask;
  for (let count = 0; count < probeCountMax; count++, slot = slot + 2 & mask) {
    if (slots[slot + 1] !== 0) continue;
    slots[slot] = hash;
    slots[slot + 1] = record;
    return;
  }
}
