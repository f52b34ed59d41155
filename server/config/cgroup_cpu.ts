/**
 * Finds how much the CPU limits of this process's cgroup and its ancestors slow it down.
 *
 * With a fifth of a core, a garbage collection of 200 ms stops a node for a second. Its peers must not mistake that for
 * a failure, so the timeouts between nodes grow by the same factor. The files are read as in `cgroup_memory.ts`.
 *
 * @module
 */
import { launcherValue, limitFiles, type LimitNames, readFiles } from "./cgroup_memory.ts";

/** Both versions give a quota, and then its period. */
const cpuNames: LimitNames = {
  controller: "cpu",
  v1: ["cpu.cfs_quota_us", "cpu.cfs_period_us"],
  v2: ["cpu.max"],
};
/** Keeps the election timeout well below the default timeout of a request. */
const slowdownMax = 5;

/**
 * Returns the factor by which the smallest limit stretches the work of one thread; 1 with a core or more.
 *
 * @param read Returns the concatenated contents of those files that exist.
 */
export function cpuSlowdown(read: (paths: string[]) => string = readFiles): number {
  const text = launcherValue("ANKYLO_CGROUP_CPU") ??
    read(limitFiles(read(["/proc/self/cgroup"]), cpuNames));
  // The quota of a cgroup without a limit is `max` or -1.
  const factors = [...text.matchAll(/(\S+)\s+(\d+)/g)]
    .map(([, quota, period]) => Number(quota) > 0 ? Number(period) / Number(quota) : 1);
  return Math.min(slowdownMax, Math.max(1, ...factors));
}
