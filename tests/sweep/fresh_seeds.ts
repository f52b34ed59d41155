/**
 * Draws the simulator and the seed of each simulated run of a sweep.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import type { SeedRun } from "../sim/pool/seed_runs.ts";
import type { Simulator } from "../sim/simulators.ts";

/** The time that a simulator has used, and its runs in progress. */
interface Account {
  readonly simulator: Simulator;
  readonly startTimesMs: number[];
  usedMs: number;
}

/** Divides the time among simulators by their weights, whatever one run of each costs. */
export class FreshSeeds {
  readonly #accounts: readonly Account[];
  readonly #now: () => number;

  constructor(simulators: readonly Simulator[], now: () => number = () => performance.now()) {
    this.#accounts = simulators.map((simulator) => ({ simulator, startTimesMs: [], usedMs: 0 }));
    this.#now = now;
  }

  /** Yields the runs of one core. A run is charged the time until the next one is requested. */
  *until(endMs: number): Generator<SeedRun, void> {
    while (this.#accounts.length > 0 && this.#now() < endMs) {
      const startMs = this.#now();
      const progress = ({ simulator, startTimesMs, usedMs }: Account): number =>
        startTimesMs.reduce((sum, ms) => sum + startMs - ms, usedMs) / simulator.weight;
      const account = this.#accounts.reduce((a, b) => progress(b) < progress(a) ? b : a);
      account.startTimesMs.push(startMs);
      // The tests use the low seeds. Random ones need no state, and repeat too rarely to matter.
      yield { simulator: account.simulator, seed: randomInt(1e4, 2 ** 31) };
      account.startTimesMs.splice(account.startTimesMs.indexOf(startMs), 1);
      account.usedMs += this.#now() - startMs;
    }
  }
}
