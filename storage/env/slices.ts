/**
 * Cooperative time slicing: a long job works for a few milliseconds, and then lets requests and heartbeats run.
 *
 * An asynchronous loop awaits `next()` after each step. A loop that cannot afford a promise per step, or has
 * something to do before it pauses, reads `isOver` and calls `pause()`. `runSteps` drives a generator.
 *
 * @module
 */
import type { Clock } from "./clock.ts";
import { invariant } from "./invariant.ts";

/** The longest that a slice works. If more time has passed, the process stood still, or the job waited. */
const workedMsMax = 50;
/** A yield that takes longer shows that others want the thread. It includes a poll of the sockets. */
const idleMsMax = 0.9;

/** Only a job with a `threadShare` needs `sleep`. */
export type SliceClock = Pick<Clock, "monotonicMs" | "yield"> & Partial<Pick<Clock, "sleep">>;

/** How a job shares the thread. */
export interface SliceOptions {
  /** The longest that the job holds up other work; 2 by default. */
  readonly sliceMs?: number;
  /** The part of the time that the job may take; all by default. */
  readonly threadShare?: number;
  /** Lets the job exceed its share while nothing else wants the thread. */
  readonly mayUseIdleTime?: boolean;
  /** Ends the job: `next()` rejects with its reason. */
  readonly signal?: AbortSignal;
}

/** The time slices of one job. The first begins at construction. */
export class Slices {
  readonly #clock: SliceClock;
  readonly #options: SliceOptions;
  #threadShare: number;
  #startMs: number;

  constructor(clock: SliceClock, options: SliceOptions = {}) {
    this.#clock = clock;
    this.#options = options;
    this.#threadShare = options.threadShare ?? 1;
    this.#startMs = clock.monotonicMs();
  }

  /** The time by which the slice has exceeded its length; negative while it lasts. Reads the clock. */
  get overrunMs(): number {
    return this.#clock.monotonicMs() - this.#startMs - (this.#options.sliceMs ?? 2);
  }

  /** True once the job should pause. Reads the clock. */
  get isOver(): boolean {
    return this.overrunMs >= 0;
  }

  /** Begins a new slice after a wait of the job's own, and returns the monotonic time. */
  restart(): number {
    return this.#startMs = this.#clock.monotonicMs();
  }

  /** Lifts the limit on the job's share of the thread. */
  makeHaste(): void {
    this.#threadShare = 1;
  }

  /** Waits for the disk, which does not count as work. */
  async idle(wait: Promise<unknown> | undefined): Promise<void> {
    if (wait === undefined) return;
    const startMs = this.#clock.monotonicMs();
    await wait;
    this.#startMs += this.#clock.monotonicMs() - startMs;
  }

  /** Pauses if the slice is over. Called after each step of less than a millisecond. */
  async next(): Promise<void> {
    this.#options.signal?.throwIfAborted();
    if (this.isOver) await this.pause();
  }

  /** Lets other work run, for long enough to keep to the job's share, and begins a new slice. */
  async pause(): Promise<void> {
    const clock = this.#clock;
    const share = this.#threadShare;
    if (share === 1) await clock.yield();
    else {
      const pausedMs = clock.monotonicMs();
      const workedMs = Math.min(pausedMs - this.#startMs, workedMsMax);
      const { mayUseIdleTime = false } = this.#options;
      if (mayUseIdleTime) await clock.yield();
      const isIdle = mayUseIdleTime && clock.monotonicMs() - pausedMs <= idleMsMax;
      invariant(clock.sleep !== undefined, "A job with a share has a clock that can sleep");
      if (!isIdle) await clock.sleep(workedMs / share - workedMs);
    }
    this.restart();
  }
}
