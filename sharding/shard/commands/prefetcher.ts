/**
 * Runs many reads without blocking the thread: in time slices, with the blocks that they miss loaded in parallel.
 *
 * A read has no side effects, and is repeated until it misses nothing. The tree may change in between.
 *
 * @module
 */
import { type Clock, runSteps, type Steps } from "../../../storage/env/mod.ts";
import { blockMiss, BlockPins, PendingReads } from "../../../storage/mod.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Work that yields undefined where it may be paused, and a promise where it has to wait. */
export type LoadSteps<Result = void> = Generator<Promise<unknown> | undefined, Result, undefined>;

/** A few lookups, each of which may depend on the one before. */
export type Read = () => unknown;

/** A range of tree keys. Its walk ends at either limit. */
export interface WalkedRange {
  readonly start: string;
  readonly end: string;
  readonly version: number;
  readonly keyCountMax: number;
  readonly sizeBytesMax?: number;
}

/** Deleted keys that a cursor skips in one step. */
export const skippedPerStep = 256;

/** Reads of one step, each with a value of any size. */
const readsPerStep = 8;
/** Bytes that are loaded at a time. */
const batchSizeBytesMax = 1_048_576;
/** Compactions can replace the tables between attempts. After this many, a read is synchronous. */
const roundCountMax = 32;

/** Runs steps in time slices. Returns a promise only if it has to pause or wait. */
export function runLoadSteps<Result>(
  steps: LoadSteps<Result>,
  clock: Pick<Clock, "monotonicMs" | "yield">,
): Result | Promise<Result> {
  const proceed = ({ done, value }: IteratorResult<Promise<unknown>, Result>) =>
    done ? value : value.then(() => runLoadSteps(steps, clock));
  const step = runSteps(untilWait(steps), clock);
  return step instanceof Promise ? step.then(proceed) : proceed(step);
}

/** Pins for reads that are repeated later, when other requests may have released the same blocks. */
export class LastingPins extends BlockPins {
  readonly holdsShared = true;
}

/** Runs reads in batches. */
export class Prefetcher implements Disposable {
  readonly #mayKeep: ((sizeBytes: number) => boolean) | undefined;
  readonly #kept: BlockPins[] = [];
  #batch = new LastingPins(Infinity);
  #missed: Read[] = [];
  #readCount = 0;

  /** @param mayKeep Decides whether more blocks stay pinned until disposal. By default none do. */
  constructor(mayKeep?: (sizeBytes: number) => boolean) {
    this.#mayKeep = mayKeep;
  }

  /** Runs a read now, or by the end of the next `flush`. Either throws what the read throws. */
  *add(read: Read): LoadSteps {
    if (this.#batch.attempt(read) === blockMiss) this.#missed.push(read);
    if (this.#batch.sizeBytes >= batchSizeBytesMax) yield* this.flush();
    else if (++this.#readCount % readsPerStep === 0) yield;
  }

  /** Completes all reads so far. */
  *flush(): LoadSteps {
    for (let round = 1; this.#missed.length > 0; round++) {
      yield this.#batch.loaded();
      for (const read of this.#missed.splice(0)) {
        if (round === roundCountMax) read();
        else if (this.#batch.attempt(read) === blockMiss) this.#missed.push(read);
        if (++this.#readCount % readsPerStep === 0) yield;
      }
    }
    this.keep(this.#batch);
    this.#batch = new LastingPins(Infinity);
  }

  /** Takes over blocks, and releases them unless they may be kept. */
  keep(pins: BlockPins): void {
    if (pins.sizeBytes > 0 && this.#mayKeep?.(pins.sizeBytes)) this.#kept.push(pins);
    else pins.release();
  }

  /** Returns the live tree keys of a range: one more than its limits allow, at most. @throws {StorageError} */
  *walk(store: ReadStore, range: WalkedRange): LoadSteps<string[]> {
    const { start, end, version, keyCountMax, sizeBytesMax = Infinity } = range;
    const keys: string[] = [];
    if (start >= end) return keys;
    const reads = new PendingReads();
    reads.pins = { add: (...blocks) => this.#batch.add(...blocks) };
    const cursor = store.cursor({ start, end, version, reads, pauseAfterCount: skippedPerStep });
    try {
      for (let sizeBytes = 0; cursor.isValid || cursor.isPaused;) {
        if (cursor.isPaused) {
          yield reads.wait();
          if (this.#batch.sizeBytes >= batchSizeBytesMax) yield* this.flush();
          cursor.resume();
          continue;
        }
        if (keys.push(cursor.key) > keyCountMax || sizeBytes >= sizeBytesMax) break;
        sizeBytes += cursor.valueEnd - cursor.valueStart;
        if (keys.length % readsPerStep === 0) yield;
        cursor.next();
      }
    } finally {
      cursor.close();
    }
    return keys;
  }

  /** Unpins all blocks. */
  [Symbol.dispose](): void {
    this.#batch.release();
    for (const pins of this.#kept.splice(0)) pins.release();
  }
}

function* untilWait<Result>(
  steps: LoadSteps<Result>,
): Steps<IteratorResult<Promise<unknown>, Result>> {
  for (;; yield) {
    const step = steps.next();
    if (step.done) return step;
    if (step.value !== undefined) return { value: step.value };
  }
}
