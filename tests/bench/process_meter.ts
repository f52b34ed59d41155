/**
 * Reads the CPU time and the memory of a process, as Linux counts them.
 *
 * @module
 */

/** Ticks a second, on every Linux that Deno runs on. */
const ticksPerSecond = 100;

/** Returns the seconds of CPU that all threads of a process have used, and its children that have ended. */
export function cpuSeconds(pid: number): number {
  return parseCpuSeconds(Deno.readTextFileSync(`/proc/${pid}/stat`));
}

/** Reads user and system time from the text of `/proc/<pid>/stat`. */
export function parseCpuSeconds(stat: string): number {
  // The name in parentheses may hold spaces: count from behind it. utime is field 14 of all.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / ticksPerSecond;
}

/** Returns the memory that a process has resident, in MiB; with `VmHWM`, its peak. */
export function residentMebibytes(pid: number, field: "VmRSS" | "VmHWM" = "VmRSS"): number {
  const status = Deno.readTextFileSync(`/proc/${pid}/status`);
  return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(status)?.[1] ?? NaN) / 1_024;
}

/** Lowers the peak memory of a process to what it has resident now. */
export function resetPeakMemory(pid: number): void {
  Deno.writeTextFileSync(`/proc/${pid}/clear_refs`, "5");
}
