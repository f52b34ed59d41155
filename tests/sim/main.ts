/**
 * `deno task sim --seed N [--count C] [--minutes M]`: runs seeds from N on, until C have run or the time is up. It uses
 * all cores, or `--jobs` processes, and continues after a failure. `--trace` prints all that happens in a run.
 *
 * The flags in `simulators.ts` select a simulator other than the cluster's. `--gate` runs the seeds of the gate.
 *
 * @module
 */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { print, stopChildrenOnSignal } from "../gate/processes.ts";
import { shellWord } from "../support/run_settings.ts";
import { gateSeedCounts } from "./budget.ts";
import { coveredSeedCount, rareFaults } from "./cluster/seed_pool.ts";
import { countTable, runTable, uncombinedFeatures, unreachedStates } from "./pool/report.ts";
import { type SeedRun, SeedRuns } from "./pool/seed_runs.ts";
import { type Simulator, simulatorNamed, simulators } from "./simulators.ts";

const { values } = parseArgs({
  options: {
    lone: { type: "boolean" },
    engine: { type: "boolean" },
    workload: { type: "boolean" },
    membership: { type: "boolean" },
    claims: { type: "boolean" },
    "link-claims": { type: "boolean" },
    links: { type: "boolean" },
    tokens: { type: "boolean" },
    tenants: { type: "boolean" },
    switchover: { type: "boolean" },
    dense: { type: "string" },
    plural: { type: "string" },
    gate: { type: "boolean" },
    trace: { type: "boolean" },
    seed: { type: "string" },
    count: { type: "string" },
    minutes: { type: "string" },
    jobs: { type: "string" },
  },
});
const { gate, trace, seed, count, minutes, jobs, ...selection } = values;
for (const name of ["seed", "count", "jobs"] as const) {
  const pattern = name === "seed" ? /^\d+$/ : /^[1-9]\d*$/;
  if (!pattern.test(values[name] ?? "1")) throw new Error(`Invalid --${name}: ${values[name]}`);
}
if (!(Number(minutes ?? 1) > 0)) throw new Error(`Invalid --minutes: ${minutes}`);
if (gate && Object.keys(values).some((name) => name !== "gate" && name !== "jobs")) {
  throw new Error("--gate can only be combined with --jobs");
}

function selectedSimulator(): Simulator {
  const given = Object.entries(selection).sort()
    .flatMap(([name, value]) => value === true ? [`--${name}`] : [`--${name}`, value]);
  const found = simulators.find(({ flags }) => flags.join() === given.join());
  if (found !== undefined) return found;
  const choices = simulators.map(({ flags }) => flags.map(shellWord).join(" ")).filter(Boolean);
  throw new Error(`No such simulator. Use one of: ${choices.join(", ")}`);
}

/** Yields the seeds within the count and the time, and at least one. */
function* selectedRuns(simulator: Simulator): Generator<SeedRun, void> {
  let next = Number(seed ?? 1);
  const end = next + Number(count ?? (minutes === undefined ? 1 : Infinity));
  const endMs = performance.now() + Number(minutes ?? Infinity) * 60_000;
  do yield { simulator, seed: next++ }; while (next < end && performance.now() < endMs);
}

function* gateRuns(): Generator<SeedRun, void> {
  for (const [name, seedCount] of Object.entries(gateSeedCounts)) {
    for (let seed = 1; seed <= seedCount; seed++) yield { simulator: simulatorNamed(name), seed };
  }
}

async function runAll(remaining: Iterable<SeedRun>): Promise<boolean> {
  stopChildrenOnSignal();
  const runs = new SeedRuns(print);
  const length = Number(jobs ?? availableParallelism());
  await Promise.all(Array.from({ length }, () => runs.runOnOneCore(remaining)));
  if (!gate) [...countTable(runs), ...uncombinedFeatures(runs)].forEach(print);
  if (runs.sum("runCount") > 1) unreachedStates(runs).forEach(print);
  runTable(runs).forEach(print);
  const rare = runs.cluster.seedCount >= coveredSeedCount ? rareFaults(runs.cluster) : [];
  if (rare.length > 0) print(`Too rare to show anything: ${rare.join(", ")}`);
  for (const replay of runs.replays) print(`Failed: ${replay}`);
  return runs.replays.length + rare.length === 0;
}

const remaining = gate ? gateRuns() : selectedRuns(selectedSimulator());
if (trace) {
  for (const { simulator, seed } of remaining) await simulator.run(seed, print);
} else if (!await runAll(remaining)) {
  Deno.exitCode = 1;
}
