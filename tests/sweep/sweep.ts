/**
 * Runs the jobs of a rotation until the time is up, and reports what they covered.
 *
 * @module
 */
import { addingCommand } from "../gate/regressions.ts";
import {
  type Assignment,
  type JobOutcome,
  Rotation,
  type RotationState,
  type Track,
} from "./rotation.ts";

/** Options of `sweep`. */
export interface SweepOptions {
  readonly minutes: number;
  readonly coreCount: number;
  readonly state: RotationState;
  /** Called after each job, so that an interrupted sweep keeps its progress. */
  save(): void;
  print(line: string): void;
}

interface EndedJob extends Assignment {
  readonly outcome: JobOutcome;
  readonly seconds: number;
  readonly replays: readonly string[];
}

/** No job takes more than this part of a sweep, so that one job does not displace the other tracks. */
const jobFractionMax = 0.5;

/** @returns True if a job has passed and none has failed. */
export async function sweep(tracks: readonly Track[], options: SweepOptions): Promise<boolean> {
  const { minutes, state, print } = options;
  const rotation = new Rotation(tracks, { state, jobSecondsMax: minutes * 60 * jobFractionMax });
  const endMs = performance.now() + minutes * 60_000;
  const take = (): Assignment | undefined => rotation.take((endMs - performance.now()) / 1_000);
  const ended: EndedJob[] = [];
  await Promise.all(Array.from({ length: options.coreCount }, async () => {
    for (let next = take(); next !== undefined; next = take()) {
      const result = await runJob(next, { endMs, print });
      ended.push(result);
      rotation.finish(next, result);
      options.save();
    }
  }));
  print("");
  for (const track of tracks) coverageOf(track, { ended, rotation }).forEach((line) => print(line));
  const { passed = [], failed = [] } = Object.groupBy(ended, ({ outcome }) => outcome);
  for (const replay of failed.flatMap(({ replays }) => replays)) {
    print(`\nFAILED. Again: ${replay}\nAdd it to the gate: ${addingCommand(replay)}`);
  }
  if (passed.length + failed.length === 0) print("No job fits into the time. Raise --minutes.");
  print(`\nsweep: ${passed.length} passed, ${failed.length} failed`);
  return passed.length > 0 && failed.length === 0;
}

async function runJob(
  assignment: Assignment,
  { endMs, print }: { readonly endMs: number; print(line: string): void },
): Promise<EndedJob> {
  const { job, seed, expectedSeconds } = assignment;
  const startMs = performance.now();
  const hangMs = (600 + 10 * expectedSeconds) * 1_000;
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), Math.min(hangMs, endMs - startMs));
  const { replays, covered, output } = await job.run(seed, stop.signal)
    .finally(() => clearTimeout(timer));
  const seconds = (performance.now() - startMs) / 1_000;
  // A job may have reported a failure before the end of the sweep stopped it.
  const isCutOff = stop.signal.aborted && startMs + hangMs > endMs &&
    !/ FAILED \(|Again: /.test(output);
  let outcome: JobOutcome = replays.length === 0 ? "passed" : "failed";
  if (isCutOff) outcome = "unfinished";
  if (outcome === "failed") print(output.replaceAll(/^.* \.\.\. (ok|ignored) \(.*\n/gm, ""));
  const detail = stop.signal.aborted ? "stopped" : covered;
  print(`${outcome.padEnd(10)} ${seconds.toFixed(0).padStart(4)} s  ${job.name}: ${detail}`);
  return { ...assignment, outcome, seconds, replays };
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
    const needed = Math.max(...tooLong.map((job) => rotation.secondsOf(job))) / 60 / jobFractionMax;
    lines.push(
      `  ${tooLong.length} of them need a longer sweep, up to --minutes ${Math.ceil(needed)}`,
    );
  }
  return lines;
}
