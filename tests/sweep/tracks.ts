/**
 * The jobs of the sweep: everything that the gate has no time for.
 *
 * @module
 */
import { durationOf } from "../gate/durations.ts";
import { runProcess } from "../gate/processes.ts";
import { runTestFiles } from "../gate/test_run.ts";
import { denseKinds } from "../sim/cluster/dense/dense_kinds.ts";
import { shellWord } from "../support/run_settings.ts";
import { testFilesUsing } from "../support/test_imports.ts";
import type { Job, Track } from "./rotation.ts";

/** A file whose cases all fit into this time is not sampled. */
const quickSecondsMax = 20;

/** More than a simulation or a chaos run uses in one job, so that the jobs' seeds do not overlap. */
const seedsPerJob = 1_000;

const simulations: readonly string[] = [
  "--lone",
  "--tokens",
  "--switchover",
  "--links",
  "--links --queues",
  ...Object.keys(denseKinds).map((kind) => `--dense ${shellWord(kind)}`),
];

const chaosRuns: readonly string[] = [
  "--shards 1",
  "--shards 4",
  "--shards 4 --data-threads 2",
  "--shards 4 --nodes 5 --fronts 1",
  "--all-features",
];

const kubernetesTest = "tests/deploy/kubernetes_test.ts";

/** Returns all tracks. */
export function sweepTracks(): Track[] {
  const sweepOnly = testFilesUsing(/\bisSweep\b/);
  const wholeOnly = testFilesUsing(/\bisWholeRun\b/);
  // The gate ignores some tests of these files, so their recorded durations are too short.
  const unmeasured = new Set([...sweepOnly, ...wholeOnly]);
  const jobOf = (path: string, tier: "sweep" | "whole"): Job =>
    testJob(path, { tier, seconds: durationOf(path)[tier] + (unmeasured.has(path) ? 90 : 2) });
  const isQuick = (path: string): boolean => jobOf(path, "whole").seconds <= quickSecondsMax;
  const sampled = testFilesUsing(/\b(withShare|testSeed)\b|\/fast_check\.ts"/)
    .filter((path) => !sweepOnly.includes(path));
  // These check that all their cases together have reached every fault.
  const withTotals = testFilesUsing(/\bshare\.(isWhole|hasRun)\b/).filter((path) => !isQuick(path));
  return [
    // A sweep begins with its first track, so this long job has the whole time to finish.
    {
      name: "kubernetes",
      weight: 1,
      jobs: [{
        ...testJob(kubernetesTest, { tier: "sweep", seconds: 540 }),
        hasFixedEstimate: true,
      }],
    },
    {
      name: "samples",
      weight: 6,
      jobs: sampled.map((path) => jobOf(path, isQuick(path) ? "whole" : "sweep")),
    },
    {
      name: "slow tests",
      weight: 3,
      jobs: sweepOnly.filter((path) => path !== kubernetesTest).map((path) => jobOf(path, "sweep")),
    },
    {
      name: "complete files",
      weight: 1,
      jobs: [...new Set([...wholeOnly, ...withTotals])].map((path) => jobOf(path, "whole")),
    },
    {
      name: "cluster simulation",
      weight: 3,
      isEndless: true,
      jobs: [seededJob("sim --jobs 1", 2)],
    },
    {
      name: "other simulations",
      weight: 2,
      isEndless: true,
      jobs: simulations.map((flags) => seededJob(`sim ${flags}`, 0.5)),
    },
    {
      name: "chaos",
      weight: 1,
      isEndless: true,
      // The pause leaves the other jobs their cores.
      jobs: chaosRuns.map((flags) => seededJob(`chaos ${flags} --pause 20`, 2)),
    },
  ];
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

/** @param task Runs consecutive seeds for a time. It may name a failed one in a command after "Again:". */
function seededJob(task: string, minutes: number): Job {
  return {
    name: task,
    seconds: 75 * minutes,
    async run(seed, signal) {
      const first = seed * seedsPerJob;
      const command = `deno task ${task} --seed ${first} --minutes ${minutes}`;
      const { succeeded, output } = await runProcess(["sh", "-c", command], { signal });
      const named = new Set(
        output.matchAll(/Again: (deno task [^`$\n]*?)(?: --trace)?$/gm).map(([, again]) => again),
      );
      const replays = named.size > 0 ? [...named] : [command];
      const count = /^(\d+) seeds started$/m.exec(output)?.[1];
      const covered = `${
        count === undefined ? `${minutes} minutes` : `${count} seeds`
      } from seed ${first}`;
      return { replays: succeeded ? [] : replays, covered, output };
    },
  };
}
