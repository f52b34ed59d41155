/**
 * Runs the simulated week: `deno task week [--seed N] [--day-hours N] [--economical]`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { parseArgs } from "node:util";
import { simulateWeek } from "./simulate_week.ts";

const { values } = parseArgs({
  args: Deno.args,
  options: {
    economical: { type: "boolean" },
    seed: { type: "string", default: "1" },
    "day-hours": { type: "string", default: "24" },
  },
});
const [seed, hours] = [Number(values.seed), Number(values["day-hours"])];
ok(Number.isInteger(seed) && hours >= 0, "--seed and --day-hours take numbers");
await simulateWeek({ seed, dayMs: hours * 3_600_000, isEconomical: values.economical, log });
log(`seed ${seed} passed`);

function log(line: string): void {
  const { user, system } = process.cpuUsage();
  const sizeMiB = Math.round(Deno.memoryUsage().rss / 2 ** 20);
  process.stdout.write(
    `${line} (${((user + system) / 1e6).toFixed(1)} s of CPU, ${sizeMiB} MiB)\n`,
  );
}
