/**
 * One coarse timer for the deadlines of all groups on a node. A timer for each would cost more than its proposal.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";

/** A call that waits until its deadline at most. */
export interface Waiter {
  readonly deadlineMs: number;
  resolve(): void;
  reject(error: unknown): void;
}

/** Rejects the callers whose deadline has passed. Returns whether others still wait. */
export type DeadlineCheck = (nowMs: number) => boolean;

export class DeadlineTimer {
  readonly #clock: Clock;
  #checks = new Set<DeadlineCheck>();
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs a check periodically until it returns false. */
  add(check: DeadlineCheck, periodMs: number): void {
    this.#checks.add(check);
    this.#timer ??= this.#clock.setTimer(periodMs, () => {
      const checks = this.#checks;
      this.#timer = undefined;
      this.#checks = new Set();
      const nowMs = this.#clock.monotonicMs();
      for (const one of checks) if (one(nowMs)) this.add(one, periodMs);
    });
  }

  remove(check: DeadlineCheck): void {
    this.#checks.delete(check);
    if (this.#checks.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
