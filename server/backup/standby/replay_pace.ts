/**
 * Decides when the worker of a standby polls its archive again.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { pause } from "../../../sharding/backup/mod.ts";

const hurriedPollMs = 50;

/** The sleeps of a worker, which a request or a change of the replicated state can shorten. */
export class ReplayPace {
  readonly #clock: Clock;
  #waking = new AbortController();
  #hurriedUntilMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True while a caller waits for a version. */
  get isHurried(): boolean {
    return this.#clock.monotonicMs() < this.#hurriedUntilMs;
  }

  /** Ends the current sleep, or the next one if the worker is busy. */
  wake(): void {
    this.#waking.abort();
  }

  /** Polls at once, and then often for some time. */
  hurry(durationMs: number): void {
    this.wake();
    this.#hurriedUntilMs = this.#clock.monotonicMs() + durationMs;
  }

  /** Sleeps for at most `delayMs`. */
  async sleep(delayMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const wake = (): void => this.wake();
    signal.addEventListener("abort", wake);
    const limitMs = this.isHurried ? Math.min(delayMs, hurriedPollMs) : delayMs;
    await pause(limitMs, { clock: this.#clock, signal: this.#waking.signal });
    signal.removeEventListener("abort", wake);
    if (this.#waking.signal.aborted) this.#waking = new AbortController();
  }
}
