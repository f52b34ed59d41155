/**
 * Bounds the memory of values that are being read, whose size is unknown until then.
 *
 * Few reads run at once. Large values also leave blocks and copies behind faster than the garbage collector frees them,
 * so a process that is near its memory limit pauses between them.
 *
 * @module
 */
import { type Clock, Semaphore } from "../../storage/env/mod.ts";
import { type Heap, ownHeap } from "../admission/garbage_bound.ts";
import type { AppConfig } from "../http/context.ts";

/** The size of one read of a range, unless a value is larger. */
export const pageSizeBytesMax = 1_048_576;

// Parts of the memory limit.
const inProgressRatio = 1 / 128;
const pacedFromRatio = 0.7;
const halvedFromRatio = 0.8;
const refusedFromRatio = 0.83;
const pacedRatioPerMs = 1 / 8 / 1_000;
const collectedAfterRatio = 1 / 64;

const readCountMin = 4;
const uncountedBytesMax = 4_096;
const smallResultBytesMax = 65_536;

/** The reads of one node. */
export class ReadLimiter {
  readonly #clock: Clock;
  readonly #heap: Heap;
  readonly #limitBytes: number;
  readonly #slots: Semaphore;
  #isNearLimit = false;
  #countedBytes = 0;
  #pause: Promise<void> | undefined;

  constructor(
    clock: Clock,
    config: Pick<AppConfig, "memoryLimitBytes" | "valueSizeBytesMax">,
    heap: Heap = ownHeap,
  ) {
    this.#clock = clock;
    this.#heap = heap;
    this.#limitBytes = config.memoryLimitBytes;
    const count = inProgressRatio * this.#limitBytes /
      Math.max(pageSizeBytesMax, config.valueSizeBytesMax);
    this.#slots = new Semaphore(Math.max(readCountMin, Math.floor(count)));
  }

  /** True while even a read that needs no waiting must use `run`. */
  get isPaused(): boolean {
    return this.#pause !== undefined;
  }

  /** Size of the largest result that needs no reservation. Its connection counts it once it is encoded. */
  get unreservedBytesMax(): number {
    return this.#isNearLimit ? uncountedBytesMax : smallResultBytesMax;
  }

  /** Tells whether a result of this size may grow. Reservations assume a typical process, and this one may be larger. */
  allowsGrowth(sizeBytes: number): boolean {
    return sizeBytes <= inProgressRatio * this.#limitBytes ||
      this.#heap.usage().rss < refusedFromRatio * this.#limitBytes;
  }

  /** Runs a read in its turn. `count` must follow. */
  run<Result>(read: () => Promise<Result>): Promise<Result> {
    return this.#slots.run(() => this.#pause?.then(read) ?? read());
  }

  /** Counts the result of a read. */
  count(sizeBytes: number): void {
    if (sizeBytes <= uncountedBytesMax) return;
    this.#countedBytes += sizeBytes;
    if (this.isPaused || this.#countedBytes < collectedAfterRatio * this.#limitBytes) return;
    const pauseMs = this.#countedBytes / (pacedRatioPerMs * this.#limitBytes);
    this.#countedBytes = 0;
    const ratio = this.#heap.usage().rss / this.#limitBytes;
    this.#isNearLimit = ratio >= pacedFromRatio;
    if (!this.#isNearLimit) return;
    this.#heap.startCollection();
    this.#pause = this.#clock.sleep(ratio < halvedFromRatio ? pauseMs : 2 * pauseMs).then(() =>
      this.#pause = undefined
    );
  }
}
