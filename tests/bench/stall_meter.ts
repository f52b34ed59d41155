/**
 * Runs the program of the working directory. Answers each line on stdin with the longest gap between two turns of the
 * event loop since the line before: in CPU time of the thread, which other processes do not inflate, and in wall time.
 *
 * @module
 */
import process from "node:process";
import { pathToFileURL } from "node:url";

function now(): number[] {
  // `process.threadCpuUsage` counts in steps of 10 ms.
  const nanos = parseInt(Deno.readTextFileSync("/proc/thread-self/schedstat"));
  return [nanos / 1e6, performance.now()];
}

let last = now();
let longest = [0, 0];
const tick = () => {
  const times = now();
  longest = longest.map((ms, at) => Math.max(ms, times[at] - last[at]));
  last = times;
};
setInterval(tick, 3);
process.stdin.on("data", () => {
  tick();
  process.stdout.write(`stall ${longest.join(" ")}\n`);
  longest = [0, 0];
});
const { processIo } = await import(pathToFileURL("server/cli/cli_io.ts").href);
const { runCli } = await import(pathToFileURL("server/cli/program.ts").href);
Deno.exit(await runCli(Deno.args, processIo()));
