/**
 * The tests that the gate has no time for, divided between the sweep and the run before a release.
 *
 * @module
 */
import { durationOf } from "../gate/durations.ts";
import { runProcess } from "../gate/processes.ts";
import { runTestFiles } from "../gate/test_run.ts";
import { testFilesUsing } from "../support/test_imports.ts";
import type { Job, Track } from "./rotation.ts";
import { jobSecondsMax } from "./sweep.ts";

/** A file whose cases all fit into this time is not sampled. */
const quickSecondsMax = 20;

/** The estimate for the tests of a file that the gate ignores, if their duration is not recorded. */
const unmeasuredSeconds = 90;

/** One chaos run with all features: a minute of faults, plus starting the nodes and checking the result. */
const chaosSeconds = 200;

const chaosRuns: readonly string[] = [
  "--shards 1",
  "--shards 4",
  "--shards 4 --data-threads 2",
  "--shards 4 --nodes 5 --http-workers 1",
  "--all-features",
];

/** Where the jobs run. Each is in at least one of the two. */
export interface SweepPlan {
  /** The jobs that fit into a sweep. */
  readonly tracks: readonly Track[];
  /** The jobs that do not fit, and every test that the gate ignores. */
  readonly release: readonly Job[];
}

/** Returns the jobs of the sweep and of a release. */
export function sweepPlan(): SweepPlan {
  const sweepOnly = testFilesUsing(/\bisSweep\b/);
  const wholeOnly = testFilesUsing(/\bisWholeRun\b/);
  const jobOf = (path: string, tier: "sweep" | "whole"): Job =>
    testJob(path, { tier, seconds: expectedSeconds(path, tier) });
  const expectedSeconds = (path: string, tier: "sweep" | "whole"): number => {
    const duration = durationOf(path);
    const isUnmeasured = sweepOnly.includes(path) && duration.sweep <= duration.long + 1;
    return duration[tier] + (isUnmeasured ? unmeasuredSeconds : 2);
  };
  const isQuick = (path: string): boolean => jobOf(path, "whole").seconds <= quickSecondsMax;
  const sampled = testFilesUsing(/\b(withShare|testSeed)\b|\/fast_check\.ts"/)
    .filter((path) => !sweepOnly.includes(path));
  // These check that all their cases together have reached every fault.
  const withTotals = testFilesUsing(/\bshare\.(isWhole|hasRun)\b/)
    .filter((path) => !(sampled.includes(path) && isQuick(path)));
  const slow = sweepOnly.map((path) => jobOf(path, "sweep"));
  const tracks: Track[] = [
    { name: "slow tests", weight: 4, jobs: slow },
    {
      name: "samples",
      weight: 4,
      jobs: sampled.map((path) => jobOf(path, isQuick(path) ? "whole" : "sweep")),
    },
    {
      name: "complete files",
      weight: 1,
      jobs: withTotals.filter((path) => !wholeOnly.includes(path))
        .map((path) => jobOf(path, "whole")),
    },
    { name: "chaos", weight: 1, isEndless: true, jobs: chaosRuns.map(chaosJob) },
  ];
  const fits = ({ seconds }: Job): boolean => seconds <= jobSecondsMax;
  return {
    tracks: tracks.map((track) => ({ ...track, jobs: track.jobs.filter(fits) })),
    release: [
      ...wholeOnly.map((path) => jobOf(path, "whole")),
      ...tracks.flatMap(({ jobs }) => jobs).filter((job) => slow.includes(job) || !fits(job)),
    ],
  };
}

function testJob(
  path: string,
  { tier, seconds }: { readonly tier: "sweep" | "whole"; readonly seconds: number },
): Job {
  return {
    name: `${path}, tier ${tier}`,
    seconds,
    async run(seed, signal) {
      const run = await runTestFiles([path], { settings: { tier, seed, caseNumber: 0 }, signal });
      const tests = run.results.filter(({ isStep }) => !isStep);
      const { passed = [], ignored = [] } = Object.groupBy(tests, ({ outcome }) => outcome);
      const [drawn, total] = (["drawnCount", "totalCount"] as const)
        .map((field) => run.samples.reduce((sum, sample) => sum + sample[field], 0));
      const covered = [`seed ${seed}`, `${passed.length} tests`];
      if (ignored.length > 0) covered.push(`${ignored.length} ignored`);
      if (total > 0) covered.push(`${drawn} of ${total} cases`);
      return { ...run, covered: covered.join(", ") };
    },
  };
}

function chaosJob(flags: string): Job {
  // The pause leaves the other jobs their cores.
  const name = `chaos ${flags} --pause 20`;
  return {
    name,
    seconds: chaosSeconds,
    async run(seed, signal) {
      const command = `deno task ${name} --seed ${seed} --minutes 1`;
      const { succeeded, output } = await runProcess(["sh", "-c", command], { signal });
      return { replays: succeeded ? [] : [command], covered: `seed ${seed}`, output };
    },
  };
}
