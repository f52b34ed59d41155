/**
 * Preloaded into a node. Prints `pause CPU_MS WALL_MS` when the main thread's timers have waited long, as heartbeats would.
 *
 * @module
 */
import process from "node:process";

const periodMs = 5;
const reportedMsMin = 30;

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

if (!("WorkerGlobalScope" in globalThis)) {
  let last = [cpuMs(), performance.now()];
  Deno.unrefTimer(setInterval(() => {
    const now = [cpuMs(), performance.now()];
    const gaps = now.map((ms, at) => Math.round(ms - last[at]));
    last = now;
    if (gaps[1] >= reportedMsMin) process.stdout.write(`pause ${gaps.join(" ")}\n`);
  }, periodMs));
}
