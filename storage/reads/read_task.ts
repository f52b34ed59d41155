/**
 * The interface for reading without blocking on a slow disk. A task owns the pins, retries, time slices and
 * cancellation of one request or background job. `short_reads.ts` has the forms that need no task.
 *
 * A read is a function over the synchronous engine. It may be aborted at any lookup and repeated later, so it must
 * have no effect before its last one. Its caller only ever sees the result of a complete run. A cursor that is given
 * the task pauses instead, and its owner calls `pause` before it resumes.
 *
 * @module
 */
import type { PinnableTable } from "../cache/block_loads.ts";
import { blockMiss } from "../cache/block_miss.ts";
import { BlockPins } from "../cache/block_pins.ts";
import { type Clock, invariant, Slices, type Steps } from "../env/mod.ts";
import {
  getOrMiss,
  hint,
  type KeySource,
  loadAll,
  type LoadSteps,
  type Read,
  readsPerStep,
  retry,
  roundCountMax,
} from "./point_reads.ts";
import { attemptGet, type KeyGet } from "./short_reads.ts";

/** How a task shares the thread and its memory, and when it ends. */
export interface ReadTaskOptions {
  /** Without them, the task pauses only for the disk. */
  readonly slices?: Slices;
  /** Wraps each wait for the disk, which may hang. It rejects to end the task. */
  limitWait?(wait: Promise<unknown>): Promise<unknown>;
  /** Called after each pause. It throws to end the task. */
  check?(): void;
  /** Decides whether more blocks of `enqueue`, `scan` and `rehearse` stay pinned until disposal. By default none do. */
  mayKeep?(sizeBytes: number): boolean;
  /** Counts the blocks that `get` pins in several tasks. */
  readonly getBudget?: { pinnedBytes: number };
}

/** A lookup and those that follow it. */
export interface Upcoming<Item> {
  items(): Iterable<Item>;
  /** Reads what the lookup of an item will need. It must tolerate any change to the tree. */
  read(item: Item): unknown;
}

/** Bytes and lookups whose loads start in one turn. A get that arrives later queues behind them. */
const batchSizeBytesMax = 1_048_576;
const batchCountMax = 128;
const aheadCountMin = 16;
const aheadGrowthFactor = 4;
/** Bytes that one prefetch or rehearsal pins. Further blocks are read synchronously. */
const lastingSizeBytesMax = 32 * 1_048_576;
/** Each round of a rehearsal follows one reference from a value to another key. The last one blocks. */
const rehearsalCountMax = 8;

/** The reads of one request or job, one at a time. It must be disposed unless it only serves cursors and `get`. */
export class ReadTask implements Disposable {
  readonly #options: ReadTaskOptions;
  #pending: Promise<unknown> | undefined;
  #restartCount = 0;
  /** The blocks of the current lookup, and of the upcoming ones. */
  #current: BlockPins | undefined;
  #ahead: BlockPins | undefined;
  #aheadCount = aheadCountMin;
  /** The lookups that `#ahead` still covers. */
  #coveredCount = 0;
  /** The blocks of the reads since the last `flush`, and those among the reads that have missed. */
  #batch: BlockPins | undefined;
  readonly #missed: Read[] = [];
  #enqueuedCount = 0;
  #isScanning = false;
  readonly #kept: BlockPins[] = [];

  constructor(options: ReadTaskOptions = {}) {
    this.#options = options;
  }

  /** True if the next `pause` waits for the disk. Resuming a cursor before that only wastes time. */
  get isWaiting(): boolean {
    return this.#pending !== undefined;
  }

  /** Waits for the disk, and lets other work run if it is time. Called after less than a millisecond of work. */
  async pause(): Promise<void> {
    await this.#wait();
    this.#options.check?.();
  }

  /**
   * Gets one key. Returns a promise only if it has to wait, and then takes its result from `restart`, which may
   * choose another tree and version. Meanwhile the loaded blocks stay pinned.
   */
  get<Value, Result>(
    get: KeyGet<Value, Result>,
    restart: () => Result | Promise<Result>,
  ): Result | Promise<Result> {
    const pins = this.#restartCount++ < roundCountMax ? new BlockPins() : undefined;
    const result = attemptGet(pins, get);
    return result === blockMiss ? this.#restart(pins as BlockPins, restart) : result;
  }

  /**
   * Runs a read. Returns a promise only if it has to wait. It then also prefetches a growing batch of the upcoming
   * lookups, so that they wait in parallel.
   */
  lookup<Result, Item>(read: () => Result, upcoming?: Upcoming<Item>): Result | Promise<Result> {
    const pins = this.#current ??= new BlockPins();
    const result = pins.attempt(read);
    if (result === blockMiss) return this.#lookupLoading(pins, read, upcoming);
    if (this.#coveredCount > 0) this.#coveredCount--;
    return result;
  }

  /** Loads in parallel what `read` needs for each item, and pins it until disposal. Ignores storage errors. */
  async prefetch<Item>(
    items: readonly Item[],
    read: (item: Item) => unknown,
    sizeBytesMax = Infinity,
  ): Promise<void> {
    const pins = new BlockPins(Math.min(sizeBytesMax, lastingSizeBytesMax), { holdsShared: true });
    this.#kept.push(pins);
    for (let start = 0; start < items.length && !pins.isFull; start += batchCountMax) {
      this.waitFor(loadAll(pins, items.slice(start, start + batchCountMax), read));
      await this.pause();
    }
  }

  /** Runs a read now, or by the end of the next `flush`. Either throws what the read throws. */
  *enqueue(read: Read): LoadSteps {
    if (this.#batchPins.attempt(read) === blockMiss) this.#missed.push(read);
    if (this.#batchPins.sizeBytes >= batchSizeBytesMax) yield* this.flush();
    else if (++this.#enqueuedCount % readsPerStep === 0) yield;
  }

  /** Completes all enqueued reads. */
  *flush(): LoadSteps {
    yield* retry(this.#batchPins, this.#missed);
    this.#keep(this.#batchPins);
    this.#batch = undefined;
  }

  /** Runs steps over cursors of this task. The blocks that those load join the blocks of `enqueue`. */
  *scan<Result>(steps: Steps<Result>): LoadSteps<Result> {
    this.#isScanning = true;
    try {
      for (;;) {
        const step = steps.next();
        if (step.done) return step.value;
        yield this.#takePending();
        if (this.#batchPins.sizeBytes >= batchSizeBytesMax) yield* this.flush();
      }
    } finally {
      this.#isScanning = false;
      steps.return(undefined as Result);
    }
  }

  /**
   * Runs a trial for each item, whose keys depend on the values that it reads. While its block loads, a key seems
   * absent to the trial, so that each round loads all that it can name in parallel. Such a run is discarded and
   * repeated: a trial must have no effects.
   */
  *rehearse<Value, Item, Result>(
    source: KeySource<Value>,
    items: readonly Item[],
    trial: (item: Item, source: KeySource<Value>) => Steps<Result>,
  ): LoadSteps<Result[]> {
    const pins = new BlockPins(lastingSizeBytesMax, { holdsShared: true });
    const results: Result[] = [];
    const missed: Read[] = [];
    const guessed = new Set<string>();
    const get = (key: string, version: number): Value | undefined => {
      if (guessed.has(key)) return undefined;
      const found = pins.attempt(() => getOrMiss(source, key, version));
      if (found !== blockMiss) return found;
      guessed.add(key);
      missed.push(hint(pins, () => getOrMiss(source, key, version)));
      return undefined;
    };
    try {
      for (let round = 1, left = [...items.keys()]; left.length > 0; round++) {
        for (const at of left.splice(0)) {
          guessed.clear();
          const result = yield* trial(items[at], round < rehearsalCountMax ? { get } : source);
          if (guessed.size === 0) results[at] = result;
          else left.push(at);
        }
        yield* retry(pins, missed);
      }
      return results;
    } finally {
      this.#keep(pins);
    }
  }

  /** For storage's cursors: makes the next `pause` wait for a load. */
  waitFor(load: Promise<unknown> | undefined): void {
    if (load === undefined) return;
    this.#pending = this.#pending === undefined ? load : Promise.all([this.#pending, load]);
  }

  /** For storage's cursors: reports the blocks that one loads. */
  noteScanned(table: PinnableTable, first: number, count: number): void {
    if (this.#isScanning) this.#batchPins.add(table, first, count);
  }

  /** Unpins all blocks, and cancels prefetches. */
  [Symbol.dispose](): void {
    for (const pins of [this.#current, this.#ahead, this.#batch]) pins?.release();
    for (const pins of this.#kept.splice(0)) pins.release();
  }

  get #batchPins(): BlockPins {
    return this.#batch ??= new BlockPins(Infinity, { holdsShared: true });
  }

  /** Its callers run `check` themselves, so that nothing comes between that and their next read. */
  #wait(load?: Promise<unknown>): Promise<unknown> | undefined {
    this.waitFor(load);
    const { slices, limitWait } = this.#options;
    const pending = this.#takePending();
    const wait = pending && (limitWait?.(pending) ?? pending);
    return slices === undefined ? wait : slices.idle(wait).then(() => slices.next());
  }

  #takePending(): Promise<unknown> | undefined {
    const pending = this.#pending;
    this.#pending = undefined;
    return pending;
  }

  #keep(pins: BlockPins): void {
    if (pins.sizeBytes > 0 && this.#options.mayKeep?.(pins.sizeBytes)) this.#kept.push(pins);
    else pins.release();
  }

  async #restart<Result>(
    pins: BlockPins,
    restart: () => Result | Promise<Result>,
  ): Promise<Result> {
    const { getBudget = { pinnedBytes: 0 } } = this.#options;
    getBudget.pinnedBytes += pins.sizeBytes;
    try {
      await this.#wait(pins.loaded());
      this.#options.check?.();
      return await restart();
    } finally {
      getBudget.pinnedBytes -= pins.sizeBytes;
      pins.release();
    }
  }

  async #lookupLoading<Result, Item>(
    pins: BlockPins,
    read: () => Result,
    upcoming: Upcoming<Item> | undefined,
  ): Promise<Result> {
    using _ = pins;
    if (upcoming !== undefined && (this.#coveredCount === 0 || this.#ahead?.isFull)) {
      const items = Iterator.from(upcoming.items()).take(this.#aheadCount).toArray();
      this.#coveredCount = items.length;
      this.#aheadCount = Math.min(aheadGrowthFactor * this.#aheadCount, batchCountMax);
      this.#ahead?.release();
      this.waitFor(loadAll(this.#ahead ??= new BlockPins(batchSizeBytesMax), items, upcoming.read));
    }
    let result!: Result;
    const { releaseCount } = pins;
    for (const wait of retry(pins, [() => result = read()])) {
      await this.#wait(wait);
      this.#options.check?.();
    }
    invariant(pins.releaseCount === releaseCount, "A task is not disposed during a lookup");
    if (this.#coveredCount > 0) this.#coveredCount--;
    return result;
  }
}

/**
 * Carries out the steps of a pass over tables, and lets requests in between.
 *
 * @param onPause Called before each pause and at the end.
 */
export async function runInSlices(
  stepsOf: (task: ReadTask) => Iterable<unknown>,
  { clock, onPause }: { readonly clock: Clock; readonly onPause?: () => void },
): Promise<void> {
  const slices = new Slices(clock);
  const task = new ReadTask();
  for (const _ of stepsOf(task)) {
    if (task.isWaiting) await task.pause();
    if (!slices.isOver) continue;
    onPause?.();
    await slices.pause();
  }
  onPause?.();
  // A small job is one slice; many of them are not.
  await clock.yield();
}
