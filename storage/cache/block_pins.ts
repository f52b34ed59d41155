/**
 * Non-blocking reads on top of the synchronous engine.
 *
 * A function without side effects runs in cache-only mode. If it needs a block from a slow disk (`read_policy.ts`),
 * the table throws {@linkcode blockMiss}. The block is loaded asynchronously and the function runs again. Loaded
 * blocks are pinned until the request releases them, so it makes progress even if the cache admits nothing.
 *
 * Invariants:
 *
 *  1. Cache-only mode never lasts across an `await`. One flag per thread therefore serves all trees.
 *  2. A miss is not a `StorageError`, and never leaves the function that set the mode.
 *  3. Pins affect only where bytes come from. They keep no version readable.
 *
 * @module
 */
import { StorageError } from "../model/errors.ts";
import { type BlockLoads, metadataBlock, type PinnedBlock } from "./block_loads.ts";
import type { BlockHandle } from "../sstable/physical_block.ts";

/** Thrown in cache-only mode, and returned by an attempt that has to wait for the disk. */
export const blockMiss: unique symbol = Symbol("blockMiss");

/** The part of an open table that pins use. */
export interface PinnableTable {
  readonly blockCount: number;
  readonly hasMetadata: boolean;
  handleOf(block: number): BlockHandle;
  readonly loads: BlockLoads;
  /** Returns true if loading the block would gain nothing. */
  isResident(block: number): boolean;
}

/** Receives the block that a read in cache-only mode has missed. */
export interface MissHandler {
  /**
   * If present, a point lookup sets this and reports its key as deleted, which is much cheaper than throwing. The
   * owner must then discard the outcome of the read.
   */
  hasMissed?: boolean;
  /** Set to also receive blocks that are found because some request has pinned them. */
  readonly holdsShared?: boolean;
  add(table: PinnableTable, block: number): void;
}

/** Cache-only mode is on while there is a handler. Whoever sets one restores the previous one in `finally`. */
export const cacheOnly: { handler: MissHandler | undefined } = { handler: undefined };

/** Compactions can replace the tables between attempts. After this many waits, reads are synchronous. */
const roundCountMax = 32;

const sizeBytesMaxDefault = 8 * 1_048_576;

/** The blocks that one request keeps in memory. All reads on the thread find them until `release`. */
export class BlockPins implements MissHandler, Disposable {
  readonly #sizeBytesMax: number;
  readonly #held = new Set<PinnedBlock>();
  #loading: Promise<void>[] = [];
  #sizeBytes = 0;
  #releaseCount = 0;

  constructor(sizeBytesMax: number = sizeBytesMaxDefault) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  /** The stored size of the pinned blocks. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** True once the byte budget is used up. Attempts then read synchronously. */
  get isFull(): boolean {
    return this.#sizeBytes >= this.#sizeBytesMax;
  }

  /** Runs a function in cache-only mode. A miss starts the load of its block. */
  attempt<Result>(read: () => Result): Result | typeof blockMiss {
    const outer = cacheOnly.handler;
    cacheOnly.handler = this.isFull ? undefined : this;
    try {
      return read();
    } catch (error) {
      if (error !== blockMiss) throw error;
      return blockMiss;
    } finally {
      cacheOnly.handler = outer;
    }
  }

  /** Waits for the loads started so far. A disk error is left to the read that needs the block. */
  loaded(): Promise<void> {
    if (this.#loading.length !== 1) this.#loading = [Promise.all(this.#loading).then(() => {})];
    return this.#loading[0];
  }

  /** Repeats an attempt until it misses nothing. The tree may change between attempts. */
  run<Result>(read: () => Result): Result | Promise<Result> {
    const result = this.attempt(read);
    return result === blockMiss ? this.#retry(read) : result;
  }

  /**
   * Loads in parallel the blocks that `read` needs for each item, within the byte budget. This is a hint, so it
   * ignores storage errors. Returns undefined if there is nothing to wait for.
   */
  prefetch<Item>(items: Iterable<Item>, read: (item: Item) => unknown): Promise<void> | undefined {
    const missed = this.#missedOf(items, read);
    return missed.length === 0 ? undefined : this.#prefetchAgain(missed, read);
  }

  /**
   * Pins consecutive blocks of an open table, except cached ones. Adjacent missing blocks take one read. If the index
   * is evicted, pins that instead.
   */
  add(table: PinnableTable, first: number, count = 1): void {
    if (first !== metadataBlock && !table.hasMetadata) return this.add(table, metadataBlock);
    const { loads } = table;
    const end = Math.min(first + count, table.blockCount);
    for (let block = first; block < end;) {
      const start = block;
      while (block < end && loads.get(block) === undefined && !table.isResident(block)) block++;
      for (const pin of block > start ? loads.start(table, start, block) : [loads.get(block++)]) {
        if (pin === undefined || this.#held.has(pin)) continue;
        pin.holderCount++;
        this.#held.add(pin);
        this.#sizeBytes += table.handleOf(pin.block).sizeBytes;
        if (pin.loading !== undefined) this.#loading.push(pin.loading);
      }
    }
  }

  /** Unpins all blocks and cancels prefetches. The object can be used again. */
  release(): void {
    this.#releaseCount++;
    if (this.#held.size === 0) return;
    for (const pin of this.#held) pin.loads.unpin(pin);
    this.#held.clear();
    this.#loading = [];
    this.#sizeBytes = 0;
  }

  [Symbol.dispose](): void {
    this.release();
  }

  async #retry<Result>(read: () => Result): Promise<Result> {
    const releaseCount = this.#releaseCount;
    for (let round = 1;; round++) {
      await this.loaded();
      if (round === roundCountMax || releaseCount !== this.#releaseCount) return read();
      const result = this.attempt(read);
      if (result !== blockMiss) return result;
    }
  }

  async #prefetchAgain<Item>(missed: Item[], read: (item: Item) => unknown): Promise<void> {
    const releaseCount = this.#releaseCount;
    for (let round = 1; missed.length > 0; round++) {
      await this.loaded();
      if (round === roundCountMax || releaseCount !== this.#releaseCount) return;
      missed = this.#missedOf(missed, read);
    }
  }

  #missedOf<Item>(items: Iterable<Item>, read: (item: Item) => unknown): Item[] {
    const missed: Item[] = [];
    for (const item of items) {
      if (this.isFull) break;
      try {
        if (this.attempt(() => read(item)) === blockMiss) missed.push(item);
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
      }
    }
    return missed;
  }
}
