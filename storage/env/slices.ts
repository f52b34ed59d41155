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
import { isThreadQuiet } from "./thread_activity.ts";

/** The longest that a slice works. If more time has passed, the process stood still, or the job waited. */
const workedMsMax = 50;
/** A yield that takes longer shows that others want the thread. It includes a poll of the sockets. */
const idleMsMax = 0.9;
/** The most that a guaranteed share adds to one slice. Heartbeats must stay well within the election timeout. */
const extensionMsMax = 25;
/** The end of the latest slice with a guaranteed share, by the clock of a thread. */
const guaranteedUntilMs = new WeakMap<SliceClock, number>();

/** Only a job with a `threadShare` needs `sleep`. */
export type SliceClock =
  & Pick<Clock, "monotonicMs" | "yield" | "isTurnSpent">
  & Partial<Pick<Clock, "sleep">>;

/** How a job shares the thread. */
export interface SliceOptions {
  /** The longest that the job holds up other work; 2 by default. */
  readonly sliceMs?: number;
  /** The part of the time that the job may take; all by default. */
  readonly threadShare?: number;
  /** Lets the job exceed its share while nothing else wants the thread. */
  readonly mayUseIdleTime?: boolean;
  /** Lifts the share while the thread has no requests at all. For jobs that hardly ever wait for I/O. */
  readonly isUnlimitedWhenQuiet?: boolean;
  /**
   * Makes a `threadShare` below 1 a minimum too. A job runs one slice per turn of the event loop, so its slices then
   * grow with the turns of a saturated thread. All such jobs of a thread have one guarantee together.
   */
  readonly isShareGuaranteed?: boolean;
  /** Ends the job: `next()` rejects with its reason. */
  readonly signal?: AbortSignal;
}

/** The time slices of one job. The first begins at construction. */
export class Slices {
  readonly #clock: SliceClock;
  readonly #options: SliceOptions;
  #threadShare: number;
  #startMs: number;
  /** Until its first pause, the job shares the budget of a turn with the other new jobs. */
  #isNew = true;

  constructor(clock: SliceClock, options: SliceOptions = {}) {
    this.#clock = clock;
    this.#options = options;
    this.#threadShare = options.threadShare ?? 1;
    this.#startMs = clock.monotonicMs();
  }

  /** The time by which the slice has exceeded its length; negative while it lasts. Reads the clock. */
  get overrunMs(): number {
    const nowMs = this.#clock.monotonicMs();
    const overrunMs = nowMs - this.#startMs - (this.#options.sliceMs ?? 2);
    const isCutShort = this.#isNew && this.#clock.isTurnSpent?.(nowMs) === true;
    return isCutShort ? Math.max(0, overrunMs) : overrunMs;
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
    const waitedMs = this.#clock.monotonicMs() - startMs;
    this.#startMs += waitedMs;
    this.#makeUpFor(waitedMs);
  }

  /** Pauses if the slice is over. Called after each step of less than a millisecond. */
  async next(): Promise<void> {
    this.#options.signal?.throwIfAborted();
    if (this.isOver) await this.pause();
  }

  /** Lets other work run, for long enough to keep to the job's share, and begins a new slice. */
  async pause(): Promise<void> {
    this.#isNew = false;
    const clock = this.#clock;
    const share = this.#threadShare;
    const { isUnlimitedWhenQuiet = false } = this.#options;
    if (share === 1 || (isUnlimitedWhenQuiet && isThreadQuiet(clock, clock.monotonicMs()))) {
      await clock.yield();
      this.restart();
      return;
    }
    const pausedMs = clock.monotonicMs();
    const workedMs = Math.max(0, Math.min(pausedMs - this.#startMs, workedMsMax));
    const restMs = workedMs / share - workedMs;
    const { mayUseIdleTime = false } = this.#options;
    if (mayUseIdleTime) await clock.yield();
    const isIdle = mayUseIdleTime && clock.monotonicMs() - pausedMs <= idleMsMax;
    invariant(clock.sleep !== undefined, "A job with a share has a clock that can sleep");
    if (!isIdle) await clock.sleep(restMs);
    this.#makeUpFor(this.restart() - pausedMs - restMs);
  }

  /** Extends the slice after a delay. The extension does not count as work, so it does not lengthen the next pause. */
  #makeUpFor(delayMs: number): void {
    if (this.#options.isShareGuaranteed !== true || this.#threadShare === 1) return;
    const nowMs = this.#clock.monotonicMs();
    // Jobs that made up for each other's slices would crowd out the requests.
    const untilMs = guaranteedUntilMs.get(this.#clock) ?? -Infinity;
    const othersMs = Math.max(0, Math.min(delayMs, nowMs - untilMs));
    const owedMs = othersMs * this.#threadShare / (1 - this.#threadShare);
    this.#startMs = Math.min(this.#startMs + owedMs, nowMs + extensionMsMax);
    guaranteedUntilMs.set(this.#clock, Math.max(untilMs, nowMs - this.overrunMs));
  }
}
