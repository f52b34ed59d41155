/**
 * A clock that stands still until a test moves it.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";

interface Waiting {
  readonly dueMs: number;
  readonly fire: () => void;
}

/** Options of a {@linkcode ManualClock}. */
export interface ManualClockOptions {
  /** The initial monotonic time. */
  readonly startMs?: number;
  readonly wallAheadMs?: number;
  /** Runs deferred work in the next event-loop iteration, instead of as a microtask. */
  readonly usesEventLoop?: boolean;
}

/** A {@linkcode Clock} moved by hand. */
export class ManualClock implements Clock {
  /** Offset of the wall clock from the monotonic one. */
  wallAheadMs: number;
  #nowMs: number;
  readonly #usesEventLoop: boolean;
  readonly #waiting = new Set<Waiting>();

  constructor(options: ManualClockOptions = {}) {
    this.#nowMs = options.startMs ?? 1_000;
    this.wallAheadMs = options.wallAheadMs ?? 1_790_000_000_000;
    this.#usesEventLoop = options.usesEventLoop ?? false;
  }

  wallMicros(): number {
    return this.wallAheadMs * 1_000 + Math.floor(this.#nowMs * 1_000);
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.setTimer(delayMs, resolve));
  }

  setTimer(delayMs: number, fire: () => void): Timer {
    const waiting = { dueMs: this.#nowMs + delayMs, fire };
    this.#waiting.add(waiting);
    return { cancel: () => void this.#waiting.delete(waiting) };
  }

  defer(run: () => void): void {
    if (this.#usesEventLoop) setImmediate(run);
    else queueMicrotask(run);
  }

  yield(): Promise<void> {
    return this.#usesEventLoop ? new Promise((resolve) => this.defer(resolve)) : Promise.resolve();
  }

  /** Number of timers that are set. */
  get timerCount(): number {
    return this.#waiting.size;
  }

  /** Moves the time on, and fires the timers that are due, in order. */
  advance(ms: number): void {
    const endMs = this.#nowMs + ms;
    for (;;) {
      const due = [...this.#waiting].filter(({ dueMs }) => dueMs <= endMs)
        .sort((left, right) => left.dueMs - right.dueMs)[0];
      if (due === undefined) break;
      this.#waiting.delete(due);
      this.#nowMs = Math.max(this.#nowMs, due.dueMs);
      due.fire();
    }
    this.#nowMs = endMs;
  }

  /** Moves the time in one step, as a stalled process sees it: the timers that are due fire late. */
  jump(ms: number): void {
    this.#nowMs += ms;
    for (const timer of [...this.#waiting]) {
      if (timer.dueMs <= this.#nowMs && this.#waiting.delete(timer)) timer.fire();
    }
  }
}
