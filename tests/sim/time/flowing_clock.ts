/**
 * Virtual time that passes by itself, for tests that await results in the ordinary way.
 *
 * One millisecond passes whenever nothing is left to do, so that a deadline depends on no real time.
 *
 * @module
 */
import { Scheduler } from "./scheduler.ts";
import { SimClock } from "./sim_clock.ts";

/** A clock that goes on until it is halted. */
export class FlowingClock extends SimClock {
  readonly #flowing: Promise<void>;
  #isHalted = false;

  constructor() {
    const scheduler = new Scheduler();
    super(scheduler);
    this.#flowing = this.#flow(scheduler);
  }

  /** Stops the time. No timer fires any more. */
  async halt(): Promise<void> {
    this.#isHalted = true;
    await this.#flowing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.halt();
  }

  async #flow(scheduler: Scheduler): Promise<void> {
    while (!this.#isHalted) await scheduler.run(1);
  }
}
