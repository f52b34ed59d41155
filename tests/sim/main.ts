/**
 * `deno task sim --seed N [--count C] [--minutes M]`: seeds from N on, until C have run or the time is up. Seeds of a
 * cluster run on all cores, or on `--jobs` threads, and the sweep goes on after a failure. `--trace` prints all that
 * happens in the cluster of one seed.
 *
 * The other simulations use one core, and stop at the first failure: `--lone` for one node, `--dense KIND`
 * (`cluster/dense/`), `--links` (`links/`), `--tokens` (`cluster/tokens/`) and `--switchover` (`switchover/`).
 *
 * @module
 */
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import process from "node:process";
import { type DenseKind, denseKinds } from "./cluster/dense/dense_kinds.ts";
import { simulateDense } from "./cluster/dense/simulate_dense.ts";
import { missingPairs } from "./cluster/feature_pairs.ts";
import { longestFirst } from "./cluster/run_kind.ts";
import {
  coveredSeedCount,
  neverReached,
  rareFaults,
  runSeeds,
  type SeedTotals,
} from "./cluster/seed_pool.ts";
import { simulateCluster } from "./cluster/simulate_cluster.ts";
import { simulateTokens } from "./cluster/tokens/simulate_tokens.ts";
import { addCounts, noCounts } from "./judge.ts";
import { simulateLinks } from "./links/simulate_links.ts";
import { simulateLinkedQueues } from "./links/simulate_queues.ts";
import { faultNames } from "./nemesis.ts";
import type { FaultTable } from "./nemesis.ts";
import { simulate } from "./simulate.ts";
import { simulateSwitchover } from "./switchover/simulate_switchover.ts";

const { values } = parseArgs({
  options: {
    lone: { type: "boolean", default: false },
    links: { type: "boolean", default: false },
    queues: { type: "boolean", default: false },
    tokens: { type: "boolean", default: false },
    switchover: { type: "boolean", default: false },
    dense: { type: "string" },
    trace: { type: "boolean", default: false },
    seed: { type: "string", default: "1" },
    count: { type: "string" },
    minutes: { type: "string" },
    jobs: { type: "string", default: String(availableParallelism()) },
  },
});
for (const name of ["seed", "count", "jobs"] as const) {
  const pattern = name === "seed" ? /^\d+$/ : /^[1-9]\d*$/;
  if (!pattern.test(values[name] ?? "1")) throw new Error(`Invalid --${name}: ${values[name]}`);
}
const seedCountMax = Number(values.count ?? (values.minutes === undefined ? 1 : Infinity));
const listedPairCountMax = 50;
const startMs = performance.now();
const endMs = startMs + Number(values.minutes ?? Infinity) * 60_000;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function printCounts(counts: Iterable<readonly [string, number]>): void {
  for (const [name, count] of counts) print(`${String(count).padStart(9)} ${name}`);
}

function printTime(simulatedMs: number): void {
  const wallMs = performance.now() - startMs;
  const hours = (simulatedMs / 3_600_000).toFixed(1);
  print(`${hours} h simulated in ${Math.round(wallMs / 1_000)} s`);
}

/** Prints commits beside faults, because faults that stop all clients leave nothing to check. */
function printCost({ faults, outcomes }: SeedTotals, seedCount: number): void {
  const { user, system } = process.cpuUsage();
  const cpuSeconds = (user + system) / 1e6;
  const faultCount = faults.values().reduce((sum, count) => sum + count, 0);
  print(`${(cpuSeconds / seedCount).toFixed(2)} CPU seconds per seed`);
  print(`${(faultCount / cpuSeconds).toFixed(2)} faults per CPU second`);
  print(`${((outcomes.get("committed") ?? 0) / cpuSeconds).toFixed(0)} commits per CPU second`);
}

/** A short sweep misses hundreds of pairs, so only the first are listed. */
function printMissingPairs(pairs: readonly string[]): void {
  print(`Pairs of features that never ran together: ${pairs.length || "none"}`);
  for (const pair of pairs.slice(0, listedPairCountMax)) print(`          ${pair}`);
  const unlistedCount = pairs.length - listedPairCountMax;
  if (unlistedCount > 0) print(`          and ${unlistedCount} more`);
}

/** The seeds from the first on, within the count and the time; one at least. */
function* seedsFrom(first: number): Generator<number, void> {
  let seed = first;
  do yield seed++; while (seed < first + seedCountMax && performance.now() < endMs);
  if (endMs < Infinity) print(`${seed - first} seeds started`);
}

/** Returns a handler that adds the command that repeats a seed to its error. The sweep reads that command. */
function failureOf(seed: number, flags: string): (cause: unknown) => never {
  return (cause) => {
    throw new Error(`Seed ${seed} failed. Again: deno task sim ${flags} --seed ${seed}`, { cause });
  };
}

async function runNode(): Promise<void> {
  const faults: FaultTable = new Map(faultNames.map((name) => [name, 0]));
  const totals = { seedCount: 0, lifeCount: 0 };
  const counts = noCounts();
  let simulatedMs = 0;
  for (const seed of seedsFrom(Number(values.seed))) {
    const report = await simulate(seed).catch(failureOf(seed, "--lone"));
    for (const [name, count] of report.faults) faults.set(name, (faults.get(name) ?? 0) + count);
    totals.seedCount++;
    totals.lifeCount += report.lifeCount;
    addCounts(counts, report);
    simulatedMs += report.simulatedMs;
  }
  printCounts(faults);
  printCounts(Object.entries({ ...totals, ...counts }));
  printTime(simulatedMs);
}

async function runCluster(): Promise<void> {
  const failed: number[] = [];
  let doneCount = 0;
  const seeds = seedsFrom(Number(values.seed));
  const totals = await runSeeds(endMs < Infinity ? seeds : longestFirst([...seeds]).values(), {
    jobCount: Number(values.jobs),
    onOutcome: (outcome) => {
      if ("failure" in outcome) {
        const { seed, failure } = outcome;
        failed.push(seed);
        print(`Seed ${seed} of the cluster failed. Again: deno task sim --seed ${seed} --trace`);
        print(failure);
      }
      if (++doneCount % 50 === 0) print(`${doneCount} seeds done, ${failed.length} failed`);
    },
  });
  const { kinds, features, faults, rarities, marks, outcomes, seedCount, counts } = totals;
  for (const table of [kinds, features, faults, rarities, marks, outcomes]) printCounts(table);
  printCounts(Object.entries({ seedCount, ...counts }));
  printTime(totals.simulatedMs);
  printCost(totals, doneCount);
  if (doneCount > 1) print(`Never reached: ${neverReached(totals).join(", ") || "none"}`);
  if (doneCount > 1) printMissingPairs(missingPairs(totals.pairs));
  const rare = doneCount >= coveredSeedCount ? rareFaults(totals) : [];
  if (rare.length > 0) print(`Too rare to show anything: ${rare.join(", ")}`);
  if (failed.length > 0) print(`Failed seeds: ${failed.sort((a, b) => a - b).join(" ")}`);
  if (failed.length + rare.length > 0) process.exitCode = 1;
}

async function runDense(name: string): Promise<void> {
  const kind = new Map<string, DenseKind>(Object.entries(denseKinds)).get(name);
  if (kind === undefined) throw new Error(`Kinds are: ${Object.keys(denseKinds).join(", ")}`);
  for (const seed of seedsFrom(Number(values.seed))) {
    print(`Seed ${seed}`);
    const report = await simulateDense(seed, { kind, tell: values.trace ? print : undefined })
      .catch(failureOf(seed, `--dense '${name}'`));
    printCounts([...report.outcomes, ["splits and merges", report.reshardedCount]]);
  }
}

async function runEach(simulateSeed: typeof simulateTokens, flags: string): Promise<void> {
  for (const seed of seedsFrom(Number(values.seed))) {
    print(`Seed ${seed}`);
    printCounts(
      await simulateSeed(seed, values.trace ? print : undefined).catch(failureOf(seed, flags)),
    );
  }
}

async function runLinks(): Promise<void> {
  const totals = new Map<string, number>();
  const simulate = values.queues ? simulateLinkedQueues : simulateLinks;
  const flags = values.queues ? "--links --queues" : "--links";
  let simulatedMs = 0;
  for (const seed of seedsFrom(Number(values.seed))) {
    const report = await simulate(seed, { tell: values.trace ? print : undefined })
      .catch(failureOf(seed, flags));
    for (const [name, count] of report.counts) totals.set(name, (totals.get(name) ?? 0) + count);
    simulatedMs += report.simulatedMs;
  }
  printCounts([...totals].sort());
  printTime(simulatedMs);
}

async function main(): Promise<void> {
  if (values.dense !== undefined) return await runDense(values.dense);
  if (values.tokens) return await runEach(simulateTokens, "--tokens");
  if (values.switchover) return await runEach(simulateSwitchover, "--switchover");
  if (values.links) return await runLinks();
  if (values.lone) return await runNode();
  if (!values.trace) return await runCluster();
  printTime((await simulateCluster(Number(values.seed), { tell: print })).simulatedMs);
}

await main();
