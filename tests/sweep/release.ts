/**
 * Runs the jobs that must pass once before a release.
 *
 * @module
 */
import { mapOnAllCores } from "../gate/processes.ts";
import { defaultSeed } from "../support/run_settings.ts";
import type { Job } from "./rotation.ts";
import { runJob, type SweepOptions } from "./sweep.ts";

/** Runs each job once, the longest first. @returns True if all have passed. */
export async function runRelease(
  jobs: readonly Job[],
  { coreCount, print }: Pick<SweepOptions, "coreCount" | "print">,
): Promise<boolean> {
  const ended = await mapOnAllCores(jobs.toSorted((a, b) => b.seconds - a.seconds), (job) => {
    const hangMs = (1_800 + 5 * job.seconds) * 1_000;
    return runJob(job, { seed: defaultSeed, hangMs, endMs: Infinity, print });
  }, { coreCount });
  const failed = ended.filter(({ outcome }) => outcome !== "passed");
  for (const replay of failed.flatMap(({ replays }) => replays)) print(`FAILED. Again: ${replay}`);
  print(`\nsweep: ${ended.length - failed.length} passed, ${failed.length} failed`);
  return failed.length === 0;
}
