/**
 * The Clock seam: time and timers. A simulation replaces it by virtual time.
 *
 * Wall time is for versions and log lines only. Durations are measured in monotonic time.
 *
 * @module
 */

/** A timer that can be cancelled. */
export interface Timer {
  /** Stops the timer. Harmless after it fired. */
  cancel(): void;
}

/** The time, and ways to wait. */
export interface Clock {
  /** Returns microseconds since the Unix epoch, as a safe integer. May jump back or ahead. */
  wallMicros(): number;
  /**
   * Returns milliseconds since an unknown start, with fractions. Never falls. Counts the time for which the
   * machine was suspended, as far as the host tells.
   */
  monotonicMs(): number;
  sleep(delayMs: number): Promise<void>;
  /**
   * Ends the sleeps in progress early, and lets their callers continue. A node calls it once it has closed, so that
   * its retry and polling loops see that at once, and leave no timer behind.
   */
  endSleeps?(): Promise<void>;
  /** Calls `fire` once after `delayMs` milliseconds. `fire` must not throw. */
  setTimer(delayMs: number, fire: () => void): Timer;
  /** Calls `run` after the events that already wait. `run` must not throw. */
  defer(run: () => void): void;
  /** Resolves after the events that already wait. Long loops call it to let other work run. */
  yield(): Promise<void>;
  /** Tells whether new jobs have used up this turn of the event loop. @param nowMs The monotonic time. */
  isTurnSpent?(nowMs: number): boolean;
}

/** The end of a call, on the monotonic clock. */
export interface Deadline {
  readonly deadlineMs: number;
}
