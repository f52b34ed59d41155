/**
 * The pace of work on large objects beside requests.
 *
 * @module
 */
import { IoPacer } from "../merge/compaction.ts";
import type { Clock } from "../env/mod.ts";

/** The longest that nobody else has waited for the thread. */
const idleMsMax = 0.5;
/** The part of the thread's time that others get while they want it, for each that a copy takes. */
const othersShare = 9;
/** The longest that a step works. If more time has passed, the copy has waited for a store. */
const stepMsMax = 50;

/** Holds a copy to its limit of bytes a second, and to a tenth of the thread while others want it. */
export class CopyPacer {
  readonly #clock: Clock;
  readonly #limit: IoPacer;
  #resumedMs: number;

  /** @param bytesPerSecond 0 for no limit. */
  constructor(clock: Clock, bytesPerSecond = 0) {
    this.#clock = clock;
    this.#limit = new IoPacer(clock, bytesPerSecond);
    this.#resumedMs = clock.monotonicMs();
  }

  /** Waits after a step that read some bytes. */
  async pause(sizeBytes: number): Promise<void> {
    const clock = this.#clock;
    const pausedMs = clock.monotonicMs();
    const workedMs = Math.min(pausedMs - this.#resumedMs, stepMsMax);
    await clock.yield();
    const isWanted = clock.monotonicMs() - pausedMs > idleMsMax;
    if (isWanted) await clock.sleep(othersShare * workedMs);
    await this.#limit.pause(sizeBytes);
    this.#resumedMs = clock.monotonicMs();
  }
}
