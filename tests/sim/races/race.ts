/**
 * Makes a background job lose its race: holds it at its `raceWindow`, changes what it has read, and lets it commit.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { simulation } from "../../../storage/env/buggify.ts";
import { withMarks } from "../cluster/coverage_marks.ts";

/** The name of a failed check's coverage mark is this and the name of the race. */
export const raceMarkPrefix = "race lost: ";

/** Loses a race in one way, and asserts that the job's commit has done no harm. */
export interface RaceScenario {
  readonly race: string;
  /** What happens between the job's read and its commit. */
  readonly when: string;
  run(race: Race): Promise<void>;
}

/** The steps of {@linkcode Race.lose}. */
export interface RaceSteps {
  /** Lets simulated time pass. */
  pass(durationMs: number): Promise<unknown>;
  /** Gives the job its work. */
  start(): unknown;
  /** Runs while the job is held. */
  interfere(): Promise<unknown>;
}

const pollMs = 100;
const startMsMax = 180_000;
/** Time for the commit, and for what the job does next. */
const commitMs = 2_000;

/** One race, in one scenario. */
export class Race {
  readonly #name: string;
  readonly #marks = new Map<string, number>();

  constructor(name: string) {
    this.#name = name;
  }

  /** True if the check has failed after the job was released. */
  get isLost(): boolean {
    return this.#marks.has(raceMarkPrefix + this.#name);
  }

  /** Holds the first job that reaches the window. Later ones pass, such as that of the next leader. */
  async lose({ pass, start, interfere }: RaceSteps): Promise<void> {
    const release = Promise.withResolvers<void>();
    let isHeld = false;
    simulation.onRaceWindow = (name) => {
      if (name !== this.#name || isHeld) return undefined;
      isHeld = true;
      return release.promise;
    };
    try {
      await start();
      for (let waitedMs = 0; !isHeld; waitedMs += pollMs) {
        ok(waitedMs < startMsMax, `No job has reached the window of "${this.#name}"`);
        await pass(pollMs);
      }
    } finally {
      delete simulation.onRaceWindow;
    }
    await interfere();
    using _ = withMarks(this.#marks);
    release.resolve();
    await pass(commitMs);
  }
}
