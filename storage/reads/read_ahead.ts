/**
 * The retries and read-ahead of scans. `point_reads.ts` has the retries of point reads.
 *
 * A miss loads a window of adjacent blocks with one read. The window grows while the misses in a table are
 * sequential, and restarts small after a seek. A cursor is invalid after a miss, so its owner seeks it again.
 *
 * Invariants:
 *
 *  1. Blocks are unpinned only after the scan has advanced, so it makes progress without any block cache.
 *  2. A scan that exceeds its budget without advancing takes its next step synchronously.
 *  3. Windows shrink to one block as the scans of a thread use up their shared memory. Once it is used up, a task
 *     loads large blocks for one of its scans at a time, and the others miss again after its pause.
 *
 * @module
 */
import { versionMax } from "../model/cursor.ts";
import { metadataBlock } from "../cache/block_loads.ts";
import { BlockPins } from "../cache/block_pins.ts";
import type { ReadPolicy } from "../cache/read_policy.ts";
import type { SstableReader } from "./sstable_reader.ts";
import type { BlockSpan } from "../sstable/table_index.ts";
import { attemptRead, blockMiss, type MissHandler, type OrMiss } from "../cache/block_miss.ts";
import type { ReadTask } from "./read_task.ts";

/** The keys that a scan may read, and its direction. */
export interface ScanBounds {
  readonly start?: string;
  readonly end?: string;
  readonly reverse?: boolean;
}

/** The blocks that a scan has pinned in one table. */
interface Window {
  pins: BlockPins;
  pinnedBytes: number;
  /** The first block beyond the last read, in the direction of the scan. */
  next: number;
  /** The size of the last read. */
  blockCount: number;
}

const firstBlockCount = 2;
const growthFactor = 4;
/** Cloud volumes typically count a read of up to this size as one operation. */
const windowSizeBytesMax = 262_144;
const sharedSizeBytesMax = 16 * 1_048_576;
/** The largest part of the free shared memory that one window takes. */
const windowShare = 1 / 32;

/** The budget of a scan that does not advance. */
const stalledCountMax = 128;
const stalledSizeBytesMax = 24 * 1_048_576;

/** The bytes that all scans have pinned. The trees of a thread share one policy. */
const sharedSizes = new WeakMap<ReadPolicy, number>();

/** Loads and pins the blocks of one scan. */
export class ReadAhead implements MissHandler, Disposable {
  readonly #bounds: ScanBounds;
  readonly #task: ReadTask | undefined;
  #windows: Map<SstableReader, Window> | undefined;
  #misses: { readonly table: SstableReader; readonly block: number }[] | undefined;
  #stalledCount = 0;
  #stalledBytes = 0;

  constructor(bounds: ScanBounds = {}, task?: ReadTask) {
    this.#task = task;
    this.#bounds = bounds;
  }

  /** Records a miss for the next `load`. */
  add(table: SstableReader, block: number): void {
    (this.#misses ??= []).push({ table, block });
  }

  /** Runs a step in cache-only mode. After a miss, call `load` in the same turn. */
  attempt<Argument, Result>(
    step: (argument: Argument) => Result,
    argument: Argument,
  ): OrMiss<Result> {
    const result = attemptRead(this.#isOverBudget ? undefined : this, step, argument);
    if (result !== blockMiss) this.#stalledCount = this.#stalledBytes = 0;
    return result;
  }

  /**
   * Loads the missed blocks in parallel. Never rejects.
   *
   * @param reachedKey The position of the scan, if it has advanced since the previous load.
   */
  async load(reachedKey?: string): Promise<void> {
    const misses = this.#misses ?? [];
    this.#misses = undefined;
    if (reachedKey !== undefined) {
      this.#stalledCount = this.#stalledBytes = 0;
      this.#releaseTablesBehind(reachedKey);
      for (const { table, block } of misses) this.#releaseAllButNeighbors(table, block);
    }
    const isDeferred = this.#task?.isWaiting === true && misses.some(exceedsSharedMemory);
    const loads = misses.map(({ table, block }) =>
      isDeferred || this.#isOverBudget ? undefined : this.#loadWindow(table, block)
    );
    this.#stalledCount++;
    await Promise.all(loads);
  }

  /** Unpins all blocks. */
  release(): void {
    if (this.#windows === undefined) return;
    for (const [table, window] of this.#windows) unpin(table, window);
    this.#windows = undefined;
  }

  [Symbol.dispose](): void {
    this.release();
  }

  get #isOverBudget(): boolean {
    return this.#stalledCount >= stalledCountMax || this.#stalledBytes >= stalledSizeBytesMax;
  }

  #loadWindow(table: SstableReader, block: number): Promise<void> {
    const windows = this.#windows ??= new Map<SstableReader, Window>();
    const window = windows.get(table) ??
      { pins: new BlockPins(), pinnedBytes: 0, next: block, blockCount: 0 };
    windows.set(table, window);
    if (block === metadataBlock || !table.hasMetadata) {
      const { sizeBytes } = table.handleOf(metadataBlock);
      return this.#pin(table, window, { first: metadataBlock, count: 1, sizeBytes });
    }
    const direction = this.#bounds.reverse ? -1 : 1;
    const distance = (block - window.next) * direction;
    // The seek after a miss can need a block that the scan has passed.
    const isRevisit = window.blockCount > 0 && distance < 0 &&
      -distance <= window.blockCount + firstBlockCount;
    const isSequential = distance >= 0 && distance < 2 * window.blockCount;
    const wantedCount = isSequential ? growthFactor * window.blockCount : firstBlockCount;
    const { count, sizeBytes } = this.#fit(table, block, isRevisit ? 1 : wantedCount);
    if (!isRevisit) {
      window.next = block + direction * count;
      window.blockCount = count;
    }
    const first = direction > 0 ? block : block + 1 - count;
    return this.#pin(table, window, { first, count, sizeBytes });
  }

  #pin(
    table: SstableReader,
    window: Window,
    { first, count, sizeBytes }: BlockSpan,
  ): Promise<void> {
    window.pins.add(table, first, count);
    this.#task?.noteScanned(table, first, count);
    window.pinnedBytes += sizeBytes;
    this.#stalledBytes += sizeBytes;
    addSharedBytes(table, sizeBytes);
    return window.pins.loaded();
  }

  /** Limits a window to the bounds of the scan and to the free memory. It has at least one block. */
  #fit(
    table: SstableReader,
    block: number,
    wantedCount: number,
  ): { count: number; sizeBytes: number } {
    const { index } = table;
    const { start = "", end = "\uffff", reverse } = this.#bounds;
    const last = Math.min(index.find(reverse ? start : end, versionMax), index.blockCount - 1);
    const countMax = Math.min(wantedCount, 1 + (reverse ? block - last : last - block));
    const freeBytes = sharedSizeBytesMax - addSharedBytes(table, 0);
    const sizeBytesMax = Math.min(windowSizeBytesMax, windowShare * freeBytes);
    let { sizeBytes } = index.handleOf(block);
    let count = 1;
    for (; count < countMax; count++) {
      const grown = sizeBytes + index.handleOf(reverse ? block - count : block + count).sizeBytes;
      if (grown > sizeBytesMax) break;
      sizeBytes = grown;
    }
    return { count, sizeBytes };
  }

  #releaseTablesBehind(key: string): void {
    for (const [table, window] of this.#windows ?? []) {
      const { smallestKey, largestKey } = table.meta;
      if (this.#bounds.reverse ? smallestKey <= key : `${largestKey}\0` >= key) continue;
      unpin(table, window);
      this.#windows?.delete(table);
    }
  }

  /** The seek after a miss usually starts in a neighboring block. */
  #releaseAllButNeighbors(table: SstableReader, block: number): void {
    const window = this.#windows?.get(table);
    if (window === undefined) return;
    const kept = new BlockPins();
    for (let neighbor = Math.max(0, block - 2); neighbor <= block + 2; neighbor++) {
      const pin = table.loads.get(neighbor);
      // A block of large values is a whole window, and a scan has windows in many tables.
      const distanceMax = (pin?.handle.sizeBytes ?? 0) > windowSizeBytesMax ? 1 : 2;
      if (pin !== undefined && Math.abs(neighbor - block) <= distanceMax) kept.add(table, neighbor);
    }
    unpin(table, window);
    window.pins = kept;
  }
}

/**
 * Runs a short read without blocking on a slow disk. It starts over after each miss, on the tree as it is then, so it
 * must be safe to repeat. Returns a promise only if it has to wait.
 */
export function readWithoutBlocking<Result>(read: () => Result): Result | Promise<Result> {
  const readAhead = new ReadAhead();
  const run = (): Result | Promise<Result> => {
    const result = readAhead.attempt(read, undefined);
    return result === blockMiss ? readAhead.load().then(run) : result;
  };
  const result = run();
  return result instanceof Promise ? result.finally(() => readAhead.release()) : result;
}

/** As `Array.map`, but tries every item before it reports a miss, so that their blocks load in parallel. */
export function mapReads<Item, Result>(
  items: readonly Item[],
  read: (item: Item) => Result,
): Result[] {
  const results: Result[] = [];
  for (const item of items) {
    try {
      results.push(read(item));
    } catch (error) {
      if (error !== blockMiss) throw error;
    }
  }
  if (results.length < items.length) throw blockMiss;
  return results;
}

function unpin(table: SstableReader, window: Window): void {
  window.pins.release();
  addSharedBytes(table, -window.pinnedBytes);
  window.pinnedBytes = 0;
}

function exceedsSharedMemory({ table, block }: { table: SstableReader; block: number }): boolean {
  if (block === metadataBlock || !table.hasMetadata) return false;
  const { sizeBytes } = table.index.handleOf(block);
  return sizeBytes > windowSizeBytesMax &&
    addSharedBytes(table, 0) + sizeBytes > sharedSizeBytesMax;
}

/** Returns the new total. */
function addSharedBytes({ policy }: SstableReader, sizeBytes: number): number {
  if (policy === undefined) return 0;
  const total = (sharedSizes.get(policy) ?? 0) + sizeBytes;
  sharedSizes.set(policy, total);
  return total;
}
