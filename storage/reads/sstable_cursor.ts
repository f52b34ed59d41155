/**
 * A cursor over one sstable, or over a deeper level: its tables are in key order and share no key,
 * so their blocks form one sorted sequence.
 *
 * It extends the cursor of a block: a copy of seven fields per entry would slow every scan.
 *
 * @module
 */
import { partitionPoint } from "../env/mod.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { largeBlockBytes } from "../sstable/physical_block.ts";
import type { ReadAheadBuffer } from "../cache/read_ahead_buffer.ts";
import type { SstableReader } from "./sstable_reader.ts";

/** Blocks of some tables, by table number. */
export type LeftOutBlocks = ReadonlyMap<number, ReadonlySet<number>>;

/** A cursor over sorted tables. Its methods throw StorageError `corruption`, `io`. */
export class SstableCursor extends BlockCursor {
  readonly #tables: readonly SstableReader[];
  readonly #fillCache: boolean;
  readonly #leftOut: LeftOutBlocks | undefined;
  readonly #end: string | undefined;
  readonly #takesOutlines: boolean;
  readonly #buffer: ReadAheadBuffer | undefined;
  /** The table and the block of the current entry. */
  #slot = -1;
  #blockIndex = -1;

  /**
   * @param tables In key order, without a common key; open while the cursor is in use.
   * @param options `fillCache` keeps the blocks in the cache; true by default. On the way forward, blocks of
   * `leftOut` are passed over unread, and those with keys from `end` on need not be read. Uncached blocks
   * reuse `buffer`: a value is then valid only until the cursor moves, and the cursor is unusable after an error.
   * With `takesOutlines`, a large value may be shortened (`block_outline.ts`).
   */
  constructor(
    tables: readonly SstableReader[],
    options: {
      fillCache?: boolean;
      leftOut?: LeftOutBlocks;
      end?: string;
      buffer?: ReadAheadBuffer;
      takesOutlines?: boolean;
    } = {},
  ) {
    super();
    this.#tables = tables;
    this.#fillCache = options.fillCache ?? true;
    this.#leftOut = options.leftOut;
    this.#end = options.end;
    this.#buffer = options.buffer;
    this.#takesOutlines = options.takesOutlines ?? false;
  }

  get loadedBytes(): number {
    return this.source.length > largeBlockBytes ? this.source.length : 0;
  }

  /** The bytes that the current entry takes in its file. Not for a cursor that takes outlines. */
  get storedBytes(): number {
    return this.shareOf(this.#tables[this.#slot].handleOf(this.#blockIndex).sizeBytes);
  }

  override unload(): void {
    super.unload();
    this.#slot = this.#blockIndex = -1;
  }

  override seek(key: string, version: number): void {
    const slot = findTable(this.#tables, key);
    if (!this.#useBlock(slot, this.#tables[slot]?.index.find(key, version) ?? 0)) return;
    super.seek(key, version);
    // Between the last entry of a block and its separator: the next block starts after both.
    if (!this.isValid) this.#enterNextBlock();
  }

  override seekBefore(key: string, version: number): void {
    const slot = findTable(this.#tables, key);
    if (slot === this.#tables.length) return this.seekToLast();
    const { index } = this.#tables[slot];
    this.#useBlock(slot, Math.min(index.find(key, version), index.blockCount - 1));
    super.seekBefore(key, version);
    if (!this.isValid) this.#enterPreviousBlock();
  }

  override seekToFirst(): void {
    if (this.#useBlock(0, 0)) super.seekToFirst();
  }

  override seekToLast(): void {
    if (this.#useBlock(this.#tables.length, -1)) super.seekToLast();
  }

  override next(): void {
    super.next();
    if (!this.isValid) this.#enterNextBlock();
  }

  override previous(): void {
    super.previous();
    if (!this.isValid) this.#enterPreviousBlock();
  }

  #enterNextBlock(): void {
    const isOver = this.#end !== undefined &&
      this.#tables[this.#slot].index.endsAt(this.#blockIndex, this.#end);
    if (isOver) return;
    if (this.#useBlock(this.#slot, this.#blockIndex + 1)) super.seekToFirst();
  }

  #enterPreviousBlock(): void {
    if (this.#useBlock(this.#slot, this.#blockIndex - 1)) super.seekToLast();
  }

  /**
   * Loads a block. Block -1 is the last one of the table before, and the block after the last one
   * is the first one of the next table. Returns false beyond both ends.
   */
  #useBlock(slot: number, block: number): boolean {
    this.isValid = false;
    if (block < 0) {
      const before = this.#tables[slot - 1];
      return before !== undefined && this.#useBlock(slot - 1, before.blockCount - 1);
    }
    const table = this.#tables[slot];
    if (table === undefined) return false;
    const leftOut = this.#leftOut?.get(table.meta.number);
    while (leftOut?.has(block)) block++;
    if (block === table.blockCount) return this.#useBlock(slot + 1, 0);
    if (slot !== this.#slot || block !== this.#blockIndex) {
      this.setBlock(
        this.#takesOutlines
          ? table.loadOrOutline(block, this.#fillCache, this.#buffer)
          : table.loadBlock(block, this.#fillCache, this.#buffer),
      );
      this.#slot = slot;
      this.#blockIndex = block;
    }
    return true;
  }
}

/**
 * Returns the first table that ends at or after a key, or the table count if there is none.
 *
 * @param tables In key order, without a common key.
 */
export function findTable(tables: readonly SstableReader[], key: string): number {
  return partitionPoint(tables, ({ meta }) => meta.largestKey < key);
}
