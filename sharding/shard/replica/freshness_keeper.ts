/**
 * Keeps the closed version of a follower fresh while bounded reads arrive, so that they need not
 * wait for the leader.
 *
 * The leader is asked again in the background, half of the smallest bound after the last question.
 * So bounded reads are answered at once even if they are rarer than their bound, and for a while
 * after the leader is lost.
 *
 * Invariants:
 *
 *  1. At most one question is under way, and no read waits for it.
 *  2. The questions end some time after the last bounded read, so that the group can fall asleep.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";

/** Dependencies of a {@linkcode FreshnessKeeper}. */
export interface FreshnessKeeperConfig {
  readonly clock: Clock;
  /** Returns the last time when nothing newer than the closed version existed. */
  freshAtMs(): number;
  /** Asks the leader. Rejections are ignored: the next read meets the same failure. */
  refresh(options: { readonly deadlineMs: number }): Promise<void>;
}

/** A smaller bound would cost more questions than reads. */
const boundMsMin = 100;
/** Time for which the questions go on after a read: some bounds, but at least this. */
const keptMsMin = 10_000;
const keptBoundCount = 2;
const refreshMsMax = 5_000;
const delayMsMax = 60_000;

/** Asks the leader in the background. */
export class FreshnessKeeper {
  readonly #config: FreshnessKeeperConfig;
  #boundMs = Infinity;
  #untilMs = -Infinity;
  #timer: Timer | undefined;
  #isRefreshing = false;
  #isStopped = false;

  constructor(config: FreshnessKeeperConfig) {
    this.#config = config;
  }

  /** Notes a read with a bound. */
  wanted(boundMs: number, nowMs: number): void {
    // A state that is fresh enough for a smaller bound is for this one.
    if (boundMs < boundMsMin || boundMs > this.#boundMs) return;
    this.#untilMs = nowMs + Math.max(keptMsMin, keptBoundCount * boundMs);
    if (boundMs === this.#boundMs) return;
    this.#boundMs = boundMs;
    this.#arm(nowMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #arm(nowMs: number): void {
    this.#timer?.cancel();
    if (this.#isStopped || this.#isRefreshing) return;
    const dueMs = this.#config.freshAtMs() + this.#boundMs / 2;
    // A question that has just failed is not repeated at once.
    const delayMs = Math.min(Math.max(dueMs - nowMs, this.#boundMs / 4), delayMsMax);
    this.#timer = this.#config.clock.setTimer(delayMs, () => this.#review());
  }

  #review(): void {
    const { clock, freshAtMs, refresh } = this.#config;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#untilMs) {
      this.#boundMs = Infinity;
      return;
    }
    if (nowMs < freshAtMs() + this.#boundMs / 2) return this.#arm(nowMs);
    this.#isRefreshing = true;
    const settled = () => {
      this.#isRefreshing = false;
      this.#arm(clock.monotonicMs());
    };
    const deadlineMs = nowMs + Math.min(this.#boundMs, refreshMsMax);
    refresh({ deadlineMs }).then(settled, settled);
  }
}
