/**
 * The recorded durations of the test files. They decide where and when a file runs, but never which cases.
 *
 * @module
 */
import { testFilesUsing } from "../support/test_imports.ts";
import { testFiles } from "../support/together.ts";
import type { TestRun } from "./test_run.ts";

/** The seconds that a file takes in each tier. Those of the larger tiers are extrapolated. */
export interface Duration {
  readonly long: number;
  readonly sweep: number;
  readonly whole: number;
}

const file = new URL("durations.tsv", import.meta.url);
const heading = "file\tlong\tsweep\twhole";

/** Quicker files are not recorded. */
const recordedSecondsMin = 1;
const unrecorded: Duration = { long: 0.3, sweep: 0.3, whole: 0.3 };

const recorded: ReadonlyMap<string, Duration> = new Map(
  Deno.readTextFileSync(file).trim().split("\n").slice(1).map((line) => {
    const [path, ...seconds] = line.split("\t");
    const [long, sweep, whole] = seconds.map(Number);
    return [path, { long, sweep, whole }];
  }),
);

/** Returns the duration of a test file. A new file counts as quick until it is recorded. */
export function durationOf(path: string): Duration {
  return recorded.get(path) ?? unrecorded;
}

/** Returns the durations of the files in a run with a few cases of each test. */
export function measuredDurations(
  { results, samples }: Pick<TestRun, "results" | "samples">,
): Map<string, Duration> {
  const durations = new Map<string, Duration>();
  const tests = results.filter(({ isStep, outcome }) => !isStep && outcome !== "ignored");
  for (const { path, name, seconds } of tests) {
    const { drawnCount = 1, sweepCount = 1, totalCount = 1 } =
      samples.find((sample) => sample.path === path && sample.name === name) ?? {};
    const { long = 0, sweep = 0, whole = 0 } = durations.get(path) ?? {};
    const caseSeconds = seconds / Math.max(1, drawnCount);
    durations.set(path, {
      long: long + seconds,
      sweep: sweep + caseSeconds * sweepCount,
      whole: whole + caseSeconds * totalCount,
    });
  }
  return durations;
}

/** Replaces the records of the files that ran, and removes those of deleted files. */
export function recordDurations(runs: readonly TestRun[]): void {
  const all = new Map([...recorded, ...runs.flatMap((run) => [...measuredDurations(run)])]);
  // The run has not measured what these files do only in a sweep, so their estimates must not fall.
  const partlyRun = new Set(testFilesUsing(/\b(isSweep|isWholeRun)\b/));
  const lines = testFiles("tests").flatMap((path) => {
    const { long, ...larger } = all.get(path) ?? unrecorded;
    const [sweep, whole] = (["sweep", "whole"] as const)
      .map((tier) => Math.max(larger[tier], partlyRun.has(path) ? durationOf(path)[tier] : 0));
    if (whole < recordedSecondsMin) return [];
    return [[path, long.toFixed(1), Math.ceil(sweep), Math.ceil(whole)].join("\t")];
  });
  Deno.writeTextFileSync(file, [heading, ...lines, ""].join("\n"));
}
