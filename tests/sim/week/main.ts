/**
 * Runs the simulated week: `deno task week [--seed N] [--day-hours N] [--pause-hours N]`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { parseArgs } from "node:util";
import { simulateWeek } from "./simulate_week.ts";

const { values } = parseArgs({
  args: Deno.args,
  options: {
    "pause-hours": { type: "string" },
    seed: { type: "string", default: "1" },
    "day-hours": { type: "string", default: "24" },
  },
});
const [seed, hours] = [Number(values.seed), Number(values["day-hours"])];
const pauseMs = values["pause-hours"] === undefined
  ? undefined
  : Number(values["pause-hours"]) * 3_600_000;
ok(Number.isInteger(seed) && hours >= 0 && (pauseMs ?? 0) >= 0, "The options take numbers");
await simulateWeek({ seed, dayMs: hours * 3_600_000, pauseMs, log });
log(`seed ${seed} passed`);

function log(line: string): void {
  const { user, system } = process.cpuUsage();
  const sizeMiB = Math.round(Deno.memoryUsage().rss / 2 ** 20);
  process.stdout.write(
    `${line} (${((user + system) / 1e6).toFixed(1)} s of CPU, ${sizeMiB} MiB)\n`,
  );
}
