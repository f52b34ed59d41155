/**
 * Keeps the blocks that a read has missed in memory, so that it makes progress even if the cache admits nothing.
 *
 * Pins affect only where bytes come from. They keep no version readable.
 *
 * @module
 */
import { metadataBlock, type PinnableTable, type PinnedBlock } from "./block_loads.ts";
import { attemptRead, type MissHandler, type OrMiss } from "./block_miss.ts";

const sizeBytesMaxDefault = 8 * 1_048_576;

/** The blocks that one request keeps in memory. All reads on the thread find them until `release`. */
export class BlockPins implements MissHandler, Disposable {
  readonly holdsShared: boolean;
  /** Tells a waiting retry that its blocks are gone. */
  releaseCount = 0;
  readonly #sizeBytesMax: number;
  /** Created by the first miss: most reads have none. */
  #held: Set<PinnedBlock> | undefined;
  #loading: Promise<void>[] = [];
  #sizeBytes = 0;

  /** @param options `holdsShared` suits reads that are repeated later, when others may have released the blocks. */
  constructor(sizeBytesMax: number = sizeBytesMaxDefault, { holdsShared = false } = {}) {
    this.holdsShared = holdsShared;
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
  attempt<Result>(read: () => Result): OrMiss<Result> {
    return attemptRead(this.isFull ? undefined : this, read);
  }

  /** Waits for the loads started so far. A disk error is left to the read that needs the block. */
  loaded(): Promise<void> {
    if (this.#loading.length !== 1) this.#loading = [Promise.all(this.#loading).then(() => {})];
    return this.#loading[0];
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
        if (pin === undefined || this.#held?.has(pin)) continue;
        pin.holderCount++;
        (this.#held ??= new Set()).add(pin);
        this.#sizeBytes += pin.handle.sizeBytes;
        if (pin.loading === undefined) continue;
        // The first push would reserve 17 elements.
        if (this.#loading.length === 0) this.#loading = [pin.loading];
        else this.#loading.push(pin.loading);
      }
    }
  }

  /** Unpins all blocks and cancels prefetches. The object can be used again. */
  release(): void {
    this.releaseCount++;
    if (this.#held === undefined) return;
    for (const pin of this.#held) pin.loads.unpin(pin);
    this.#held = undefined;
    this.#loading = [];
    this.#sizeBytes = 0;
  }

  [Symbol.dispose](): void {
    this.release();
  }
}
