/**
 * How often a standby polls its archive. Object stores charge for listings, so the pace follows the activity:
 *
 * | Pace | Applies |
 * | --- | --- |
 * | hurried | While a caller waits for a version, as in a switchover |
 * | active | For ten seconds after a replayed write, a sign of a promotion or an operator's command |
 * | idle | Otherwise |
 *
 * `archive_poller.ts` has the intervals of each pace.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { pause } from "../../../sharding/backup/mod.ts";

/** A waiting caller must repeat its request within this time, so one that has died leaves nothing behind. */
export const hurryMs = 500;
const activeMs = 10_000;

/** The current pace, and the sleeps of the two loops that a change of it interrupts. */
export class ReplayPace {
  readonly poller: Sleeper;
  readonly follower: Sleeper;
  readonly #clock: Clock;
  #hurriedUntilMs = -Infinity;
  #activeUntilMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.poller = new Sleeper(clock);
    this.follower = new Sleeper(clock);
  }

  get current(): "hurried" | "active" | "idle" {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#hurriedUntilMs) return "hurried";
    return nowMs < this.#activeUntilMs ? "active" : "idle";
  }

  /** Begins or prolongs the active pace. */
  activate(): void {
    if (this.current === "idle") this.poller.wake();
    this.#activeUntilMs = this.#clock.monotonicMs() + activeMs;
  }

  /** Polls at once, and begins or prolongs the hurried pace. */
  hurry(): void {
    this.#hurriedUntilMs = this.#clock.monotonicMs() + hurryMs;
    this.poller.wake();
    this.follower.wake();
  }
}

/** The interruptible sleep of one loop. */
export class Sleeper {
  readonly #clock: Clock;
  #waking = new AbortController();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Ends the current sleep, or skips the next one if the loop is busy. */
  wake(): void {
    this.#waking.abort();
  }

  /** Resolves after `delayMs`, on `wake`, or when the signal is aborted. */
  async sleep(delayMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const wake = (): void => this.wake();
    signal.addEventListener("abort", wake);
    await pause(delayMs, { clock: this.#clock, signal: this.#waking.signal });
    signal.removeEventListener("abort", wake);
    if (this.#waking.signal.aborted) this.#waking = new AbortController();
  }
}
