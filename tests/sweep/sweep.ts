/**
 * Runs the next jobs of a rotation, then fresh seeds until the time is up, and reports what they covered.
 *
 * @module
 */
import { addingCommand } from "../gate/regressions.ts";
import { runTable, uncombinedFeatures, unreachedStates } from "../sim/pool/report.ts";
import type { SeedProcessOptions } from "../sim/pool/seed_process.ts";
import { SeedRuns } from "../sim/pool/seed_runs.ts";
import type { Simulator } from "../sim/simulators.ts";
import { FreshSeeds } from "./fresh_seeds.ts";
import {
  type Assignment,
  type Job,
  type JobOutcome,
  Rotation,
  type RotationState,
  type Track,
} from "./rotation.ts";

/** Options of `sweep`. */
export interface SweepOptions {
  readonly minutes: number;
  readonly coreCount: number;
  /** Without any, the jobs get all of the time. */
  readonly simulators: readonly Simulator[];
  readonly seedProcess?: SeedProcessOptions;
  readonly state: RotationState;
  /** Called after each job, so that an interrupted sweep keeps its progress. */
  save(): void;
  print(line: string): void;
}

interface JobEnd {
  readonly outcome: JobOutcome;
  readonly seconds: number;
  readonly replays: readonly string[];
}

type EndedJob = Assignment & JobEnd;

interface JobOptions extends Pick<SweepOptions, "print"> {
  readonly seed: number;
  /** A job that takes this long has failed. */
  readonly hangMs: number;
  /** A job that is still running at this time is unfinished. */
  readonly endMs: number;
}

/** The first part of a sweep, in which jobs run. It leaves over 80% to fresh seeds, even if jobs are slow to stop. */
const jobFraction = 0.18;

/** The jobs' budget, as a part of all cores' time in that period. The period is longer so that long jobs fit. */
const jobUtilization = 2 / 3;

/** A job starts only if this multiple of its expected duration is left. */
const headroom = 1.25;

/** The expected duration of the longest job that a sweep of 30 minutes starts. Longer ones run before a release. */
export const jobSecondsMax: number = 30 * 60 * jobFraction / headroom;

/** @returns True if a job or a seed has passed, and none has failed. */
export async function sweep(tracks: readonly Track[], options: SweepOptions): Promise<boolean> {
  const { minutes, coreCount, simulators, state, print } = options;
  const seeds = new FreshSeeds(simulators);
  const runs = new SeedRuns(print, options.seedProcess);
  const jobsMs = minutes * 60_000 * (simulators.length > 0 ? jobFraction : 1);
  const rotation = new Rotation(tracks, { state, jobSecondsMax: jobsMs / 1_000 / headroom });
  const startMs = performance.now();
  const limits = { endMs: startMs + jobsMs, hangMs: 4 * jobSecondsMax * 1_000 };
  const budgetSeconds = simulators.length > 0
    ? Math.max(1, coreCount * jobUtilization) * jobsMs / 1_000
    : Infinity;
  const take = (): Assignment | undefined => {
    const secondsLeft = (limits.endMs - performance.now()) / 1_000 / headroom;
    return rotation.take(Math.min(secondsLeft, budgetSeconds - rotation.grantedSeconds));
  };
  const ended: EndedJob[] = [];
  await Promise.all(Array.from({ length: coreCount }, async () => {
    for (let next = take(); next !== undefined; next = take()) {
      const end = await runJob(next.job, { ...limits, seed: next.seed, print });
      ended.push({ ...next, ...end });
      rotation.finish(next, end);
      options.save();
    }
    await runs.runOnOneCore(seeds.until(startMs + minutes * 60_000));
  }));
  const report = ["", ...tracks.flatMap((track) => coverageOf(track, { ended, rotation }))];
  if (simulators.length > 0) {
    const share = runs.sum("seconds") * 1_000 / (coreCount * (performance.now() - startMs));
    report.push("", ...runTable(runs), `Fresh seeds had ${Math.floor(100 * share)}% of the time`);
    report.push("", ...unreachedStates(runs), ...uncombinedFeatures(runs));
  }
  const { passed = [], failed = [] } = Object.groupBy(ended, ({ outcome }) => outcome);
  for (const replay of [...failed.flatMap(({ replays }) => replays), ...runs.replays]) {
    report.push(`\nFAILED. Again: ${replay}\nAdd it to the gate: ${addingCommand(replay)}`);
  }
  const passedCount = passed.length + runs.sum("runCount") - runs.replays.length;
  const failedCount = failed.length + runs.replays.length;
  if (passedCount + failedCount === 0) report.push("No job fits into the time. Raise --minutes.");
  print(`${report.join("\n")}\n\nsweep: ${passedCount} passed, ${failedCount} failed`);
  return passedCount > 0 && failedCount === 0;
}

/** Runs a job within its time limits, and prints its outcome. */
export async function runJob(
  job: Job,
  { seed, hangMs, endMs, print }: JobOptions,
): Promise<JobEnd> {
  const startMs = performance.now();
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), Math.min(hangMs, endMs - startMs));
  const { replays, covered, output } = await job.run(seed, stop.signal)
    .finally(() => clearTimeout(timer));
  const seconds = (performance.now() - startMs) / 1_000;
  // A job may have reported a failure before its time was up.
  const isCutOff = stop.signal.aborted && startMs + hangMs > endMs &&
    !/ FAILED \(|Again: /.test(output);
  let outcome: JobOutcome = replays.length === 0 ? "passed" : "failed";
  if (isCutOff) outcome = "unfinished";
  if (outcome === "failed") print(output.replaceAll(/^.* \.\.\. (ok|ignored) \(.*\n/gm, ""));
  const detail = stop.signal.aborted ? "stopped" : covered;
  print(`${outcome.padEnd(10)} ${seconds.toFixed(0).padStart(4)} s  ${job.name}: ${detail}`);
  if (outcome === "failed") replays.forEach((replay) => print(`FAILED. Again: ${replay}`));
  return { outcome, seconds, replays };
}

function coverageOf(
  track: Track,
  { ended, rotation }: { readonly ended: readonly EndedJob[]; readonly rotation: Rotation },
): string[] {
  const runs = ended.filter((run) => run.track === track);
  const passed = runs.filter(({ outcome }) => outcome === "passed");
  const minutes = runs.reduce((sum, { seconds }) => sum + seconds, 0) / 60;
  const everCount = track.jobs.filter((job) => rotation.hasPassed(job)).length;
  const lines = [
    `${track.name}: ${passed.length} runs passed in ${minutes.toFixed(1)} core minutes; ` +
    `${everCount} of ${track.jobs.length} jobs have passed in all sweeps so far`,
  ];
  const tooLong = track.jobs.filter((job) =>
    rotation.isTooLong(job) && !passed.some((run) => run.job === job)
  );
  if (tooLong.length > 0) {
    const seconds = Math.max(...tooLong.map((job) => rotation.secondsOf(job)));
    const needed = seconds * headroom / jobFraction / 60;
    lines.push(
      `  ${tooLong.length} of them need a longer sweep, up to --minutes ${Math.ceil(needed)}`,
    );
  }
  return lines;
}
