/**
 * Bounds the time for which all groups of a thread together apply entries without a pause. Each group keeps to its
 * own slice, but the slices of many groups would add up to more than an election timeout.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";

const turnMsMax = 40;
const byClock = new WeakMap<Clock, ApplyTurns>();

/** The time that a thread has spent applying since its last pause. */
export class ApplyTurns {
  readonly #clock: Clock;
  #spentMs = 0;
  #pause: Promise<void> | undefined;

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the turns of the thread that has a clock. */
  static of(clock: Clock): ApplyTurns {
    const turns = byClock.get(clock) ?? new ApplyTurns(clock);
    byClock.set(clock, turns);
    return turns;
  }

  /** Set while no group may apply. Those that wait for it go on in the order of their arrival. */
  get pause(): Promise<void> | undefined {
    return this.#pause;
  }

  charge(elapsedMs: number): void {
    this.#spentMs += elapsedMs;
    if (this.#spentMs < turnMsMax) return;
    this.#pause ??= this.#clock.yield().then(() => {
      this.#spentMs = 0;
      this.#pause = undefined;
    });
  }
}
