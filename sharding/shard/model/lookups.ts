/**
 * Non-blocking point lookups during a scan, such as the rows of index entries or the values of change records.
 *
 * Cached lookups run once, synchronously. A miss also prefetches a growing batch of the upcoming lookups, so that
 * they wait for the disk in parallel.
 *
 * @module
 */
import { blockMiss, BlockPins } from "../../../storage/mod.ts";
import type { StoreCursor } from "./replica_store.ts";

/** An entry that a cursor has shown. */
export type CursorEntry = Pick<
  StoreCursor,
  "key" | "version" | "source" | "valueStart" | "valueEnd"
>;

const batchCountMin = 16;
const batchCountMax = 128;
const batchGrowthFactor = 4;
const batchSizeBytesMax = 1_048_576;
/** Compactions can replace the tables between attempts. After this many misses, a lookup reads synchronously. */
const missCountMax = 32;

/** The lookups of one scan. */
export class Lookups implements Disposable {
  readonly #current = new BlockPins();
  readonly #batch = new BlockPins(batchSizeBytesMax);
  #batchCount = batchCountMin;
  /** The lookups that the batch still covers. */
  #coveredCount = 0;
  #missCount = 0;

  /** Runs a lookup, which must have no effect before its last read. After a miss, await `load` and repeat it. */
  attempt<Result>(lookUp: () => Result): Result | typeof blockMiss {
    const result = this.#missCount < missCountMax ? this.#current.attempt(lookUp) : lookUp();
    if (result === blockMiss) {
      this.#missCount++;
    } else {
      this.#missCount = 0;
      if (this.#coveredCount > 0) this.#coveredCount--;
      this.#current.release();
    }
    return result;
  }

  /**
   * Waits for the missed block, and prefetches for the first upcoming items.
   *
   * @param read Reads what the lookup of an item will need. It must tolerate any change to the tree.
   */
  async load<Item>(upcoming: Iterable<Item>, read: (item: Item) => unknown): Promise<void> {
    if (this.#missCount === 1 && (this.#coveredCount === 0 || this.#batch.isFull)) {
      const items = Iterator.from(upcoming).take(this.#batchCount).toArray();
      this.#coveredCount = items.length;
      this.#batchCount = Math.min(batchGrowthFactor * this.#batchCount, batchCountMax);
      this.#batch.release();
      await this.#batch.prefetch(items, read);
    }
    await this.loaded();
  }

  /** Waits for the missed block only. */
  loaded(): Promise<void> {
    return this.#current.loaded();
  }

  /** Unpins all blocks. */
  [Symbol.dispose](): void {
    this.#current.release();
    this.#batch.release();
  }
}

/** A cursor that can show its upcoming entries. */
export class PeekingCursor implements StoreCursor {
  isValid = false;
  isPaused = false;
  key = "";
  version = 0;
  source: Uint8Array;
  valueStart = 0;
  valueEnd = 0;
  readonly #inner: StoreCursor;
  /** The entries that the inner cursor has left, starting with the current one. */
  readonly #peeked: CursorEntry[] = [];

  constructor(inner: StoreCursor) {
    this.#inner = inner;
    this.source = inner.source;
    this.#show();
  }

  /** Yields the entries from the current one up to the next pause, within a byte limit. */
  *upcoming(): Generator<CursorEntry, void, undefined> {
    for (let slot = 0, sizeBytes = 0; sizeBytes < batchSizeBytesMax; slot++) {
      if (slot === this.#peeked.length) {
        const { isValid, key, version, source, valueStart, valueEnd } = this.#inner;
        if (!isValid) return;
        this.#peeked.push({ key, version, source, valueStart, valueEnd });
        this.#inner.next();
      }
      const entry = this.#peeked[slot];
      sizeBytes += entry.valueEnd - entry.valueStart;
      yield entry;
    }
  }

  next(): void {
    if (this.#peeked.shift() === undefined) this.#inner.next();
    this.#show();
  }

  resume(): void {
    this.#inner.resume();
    this.#show();
  }

  close(): void {
    this.isValid = this.isPaused = false;
    this.#inner.close();
  }

  #show(): void {
    const entry = this.#peeked.at(0) ?? this.#inner;
    this.isValid = this.#peeked.length > 0 || this.#inner.isValid;
    this.isPaused = !this.isValid && this.#inner.isPaused;
    this.key = entry.key;
    this.version = entry.version;
    this.source = entry.source;
    this.valueStart = entry.valueStart;
    this.valueEnd = entry.valueEnd;
  }
}
