/**
 * Sampled tests: those with more cases than every run has time for, such as the seeds of a simulation or the
 * points of a crash.
 *
 * The tier fixes how many cases a test runs, and the seed selects them. Neither depends on the machine's
 * speed, so a run can be repeated. A failure prints the command that does so. Consecutive seeds select
 * consecutive parts of one shuffled order, so repeated sweeps reach every case.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { SeededRandom } from "../../storage/env/mod.ts";
import { defaultSeed, readRunSettings, replayCommand, type RunSettings } from "./run_settings.ts";

const settings = readRunSettings(Deno.env);
const samplesPath = Deno.env.get("ANKYLO_TEST_SAMPLES");

/** False in the default suite, which ignores the slowest tests. */
export const isLongRun = settings.tier !== "default";

/** True in the tiers of the sweep, which also run the tests that are too slow for the gate. */
export const isSweep = settings.tier === "sweep" || settings.tier === "whole";

/** True if every case runs, and also the tests that need gigabytes of disk. */
export const isWholeRun = settings.tier === "whole";

/** The seed of this run. */
export const testSeed = settings.seed;

/** How many cases a test runs. A plain number stands for `{ few }`. */
export interface CaseCounts {
  /** In the gate: about a second of cases, and at least one. */
  readonly few: number;
  /** In a sweep; `Infinity` for all. Twice `few` if omitted. */
  readonly sweep?: number;
}

/** What a sampled test has run. It appends this to the file that `ANKYLO_TEST_SAMPLES` names. */
export interface Sample {
  readonly path: string;
  readonly name: string;
  readonly drawnCount: number;
  /** The number of cases that a sweep would draw. */
  readonly sweepCount: number;
  readonly totalCount: number;
  /** The case that was in progress when the test ended, or 0. */
  readonly failedCase: number;
}

/** The cases that one run of a test takes. */
export class Share {
  /** The case in progress, from 1. It is 0 outside the loop. */
  caseNumber = 0;
  /** Cases drawn so far. */
  drawnCount = 0;
  /** True if the test has left out a check because it ran only a sample. */
  hasSkippedCheck = false;
  #totalCount = Infinity;
  readonly #countMax: number;
  readonly #sweepCountMax: number;
  readonly #name: string;
  readonly #settings: RunSettings;

  /** @param options.name Selects the cases, together with the seed. */
  constructor(
    counts: number | CaseCounts,
    options: { readonly name: string; readonly settings: RunSettings },
  ) {
    const { few, sweep = 2 * few }: CaseCounts = typeof counts === "number"
      ? { few: counts }
      : counts;
    const byTier = { default: few, long: few, sweep, whole: Infinity };
    this.#countMax = Math.max(1, few, byTier[options.settings.tier]);
    this.#sweepCountMax = Math.max(1, few, sweep);
    this.#name = options.name;
    this.#settings = options.settings;
  }

  /** Scales a lower bound for all cases to those that were drawn. It is halved for a sample, which varies. */
  scaled(countMin: number): number {
    const fraction = this.drawnCount / this.#totalCount;
    return fraction === 1 ? countMin : countMin * fraction / 2;
  }

  /** Like `hasRun`, for a check that needs every case. */
  get isWhole(): boolean {
    return this.hasRun(Infinity);
  }

  /**
   * Tells whether that many cases have run, or all of them. It guards a check that the cases reached their
   * faults. If they are too few, the test reports the check as an ignored step.
   */
  hasRun(count: number): boolean {
    const isEnough = this.drawnCount >= Math.min(count, this.#totalCount);
    this.hasSkippedCheck ||= !isEnough;
    return isEnough;
  }

  /** Yields the selected cases. Called once in a test. */
  *of<Case>(cases: readonly Case[]): Generator<Case, void> {
    const { seed, caseNumber } = this.#settings;
    ok(cases.length >= Math.max(1, caseNumber), `The test has ${cases.length} cases`);
    this.#totalCount = cases.length;
    for (const number of caseNumber > 0 ? [caseNumber] : this.#select(seed)) {
      this.caseNumber = number;
      this.drawnCount++;
      yield cases[this.caseNumber - 1];
    }
    this.caseNumber = 0;
  }

  /** Describes what has run so far. */
  sampleOf(path: string): Sample {
    const { drawnCount, caseNumber: failedCase } = this;
    const totalCount = drawnCount > 0 ? this.#totalCount : 0;
    const sweepCount = Math.min(this.#sweepCountMax, totalCount);
    return { path, name: this.#name, drawnCount, sweepCount, totalCount, failedCase };
  }

  #select(seed: number): number[] {
    const total = this.#totalCount;
    // In this order, the search for a mutant's kill finds the lowest seed of a simulator.
    if (this.#settings.tier === "whole") return numbersTo(total);
    const count = Math.min(this.#countMax, total);
    const start = (seed - defaultSeed + total) % total * count % total;
    const random = new SeededRandom(crc32(`${defaultSeed} ${this.#name}`));
    const left = numbersTo(total);
    const order = numbersTo(Math.min(start + count, total))
      .map(() => left.splice(random.below(left.length), 1)[0]);
    return Array.from({ length: count }, (_, index) => order[(start + index) % total]);
  }
}

/**
 * Makes the function of a sampled test for `Deno.test`. It fails if it draws no case. To keep a slow test out
 * of the default suite, declare it with `{ ignore: !isLongRun }`, and out of the gate, with `!isSweep`.
 */
export function withShare(
  counts: number | CaseCounts,
  test: (share: Share, context: Deno.TestContext) => void | Promise<void>,
): (context: Deno.TestContext) => Promise<void> {
  return async (context) => {
    const { name, origin } = context;
    const path = origin.slice(new URL("../../", import.meta.url).href.length);
    const share = new Share(counts, { name, settings });
    try {
      await test(share, context);
      ok(share.drawnCount > 0, "The test ran no case");
    } catch (cause) {
      const { caseNumber } = share;
      const again = replayCommand({ ...settings, caseNumber }, { paths: [path], filter: name });
      const subject = caseNumber > 0 ? `Case ${caseNumber}` : "The test";
      throw new Error(`${subject} failed. Again: ${again}`, { cause });
    } finally {
      const line = `${JSON.stringify(share.sampleOf(path))}\n`;
      if (samplesPath) Deno.writeTextFileSync(samplesPath, line, { append: true });
    }
    if (share.hasSkippedCheck) {
      await context.step({ name: "checks that need more cases", ignore: true, fn() {} });
    }
  };
}

/**
 * Returns a few cases, which the seed selects, and all in a long run. It is for a table that the gate must run
 * completely, or whose rows are tests of their own.
 */
export function fewOf<Case>(few: number, cases: readonly Case[]): readonly Case[] {
  ok(cases.length > 0, "The table is empty");
  if (isLongRun) return cases;
  const options = { name: `${few} of ${cases.length}`, settings: { ...settings, caseNumber: 0 } };
  return [...new Share(few, options).of(cases)];
}

/** Returns the numbers from 1 to a last one. */
export function numbersTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1);
}

/** Returns every combination of one value from each list. */
export function combinations<Choice extends object>(
  lists: { readonly [Name in keyof Choice]: readonly Choice[Name][] },
): Choice[] {
  let chosen: object[] = [{}];
  for (const [name, list] of Object.entries<readonly unknown[]>(lists)) {
    chosen = chosen.flatMap((choice) => list.map((value) => ({ ...choice, [name]: value })));
  }
  return chosen as Choice[];
}
