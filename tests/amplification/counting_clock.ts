/**
 * A simulated clock on which counted work takes time, so that jobs end their slices as they do on a machine.
 *
 * @module
 */
import { TurnBudget } from "../../storage/env/turn_budget.ts";
import type { Scheduler } from "../sim/time/scheduler.ts";
import { SimClock } from "../sim/time/sim_clock.ts";
import type { WorkCounter } from "./work_counter.ts";

/** The speed of the simulated thread. */
export const workBytesPerMs = 128 * 1_024;
/** All events at one instant of virtual time are one turn of the event loop. A yield ends in a later one. */
const turnGapMs = 0.01;

export class CountingClock extends SimClock {
  /** The most bytes that one turn has read and written. */
  turnBytesMax = 0;
  readonly #counter: WorkCounter;
  readonly #budget = new TurnBudget({
    monotonicMs: () => this.monotonicMs(),
    defer: (run) => this.defer(run),
    yield: () => this.sleep(turnGapMs),
  });

  constructor(scheduler: Scheduler, counter: WorkCounter) {
    super(scheduler);
    this.#counter = counter;
    let turn = { atMs: 0, sizeBytes: 0 };
    counter.onWork = (sizeBytes) => {
      if (turn.atMs !== scheduler.nowMs) turn = { atMs: scheduler.nowMs, sizeBytes: 0 };
      this.turnBytesMax = Math.max(this.turnBytesMax, turn.sizeBytes += sizeBytes);
    };
  }

  get workMs(): number {
    return this.#counter.totalBytes / workBytesPerMs;
  }

  override monotonicMs(): number {
    return super.monotonicMs() + this.workMs;
  }

  override defer(run: () => void): void {
    this.setTimer(turnGapMs / 2, run);
  }

  override yield(): Promise<void> {
    return this.#budget.pause();
  }

  isTurnSpent(nowMs: number): boolean {
    return this.#budget.isSpent(nowMs);
  }
}
