/**
 * Reads the CPU clock of another process. `/proc` counts in ticks of 10 ms, too coarse for a short run.
 *
 * @module
 */
import { equal } from "node:assert/strict";

/** Returns the CPU time of all threads of a process, including those that have ended. */
export function cpuMsOf({ pid }: { readonly pid: number }): number {
  const libc = Deno.dlopen("libc.so.6", {
    clock_getcpuclockid: { parameters: ["i32", "buffer"], result: "i32" },
    clock_gettime: { parameters: ["i32", "buffer"], result: "i32" },
  });
  try {
    const [clock, time] = [new Int32Array(1), new BigInt64Array(2)];
    equal(libc.symbols.clock_getcpuclockid(pid, clock), 0, `Process ${pid} has ended`);
    equal(libc.symbols.clock_gettime(clock[0], time), 0, `Process ${pid} has ended`);
    return Number(time[0]) * 1_000 + Number(time[1]) / 1_000_000;
  } finally {
    libc.close();
  }
}
