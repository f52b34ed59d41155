/**
 * `deno task sim --seed N --minutes M [--trace | --lone]`: seed after seed from N on, until the time is
 * up or one fails: of a cluster, on all cores, or of a lone node. `--trace` prints all that happens in the
 * cluster of one seed. `--dense KIND` makes dense runs of a kind (`cluster/dense/`), on one core, `--links`
 * runs of linked clusters (`links/`), and `--tokens` runs of access tokens (`cluster/tokens/`).
 *
 * @module
 */
import { parseArgs } from "node:util";
import process from "node:process";
import { type DenseKind, denseKinds } from "./cluster/dense/dense_kinds.ts";
import { simulateDense } from "./cluster/dense/simulate_dense.ts";
import { coveredSeedCount, rareFaults, runSeeds } from "./cluster/seed_pool.ts";
import { simulateCluster } from "./cluster/simulate_cluster.ts";
import { simulateTokens } from "./cluster/tokens/simulate_tokens.ts";
import { addCounts, noCounts } from "./judge.ts";
import { simulateLinks } from "./links/simulate_links.ts";
import { faultNames } from "./nemesis.ts";
import type { FaultTable } from "./nemesis.ts";
import { simulate } from "./simulate.ts";

const { values } = parseArgs({
  options: {
    lone: { type: "boolean", default: false },
    links: { type: "boolean", default: false },
    tokens: { type: "boolean", default: false },
    dense: { type: "string" },
    trace: { type: "boolean", default: false },
    seed: { type: "string", default: "1" },
    minutes: { type: "string", default: "0" },
  },
});
const startMs = performance.now();
const endMs = startMs + Number(values.minutes) * 60_000;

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

/** The seeds from the first on, while there is time; one at least. */
function* seedsFrom(first: number): Generator<number, void> {
  let seed = first;
  do yield seed++; while (performance.now() < endMs);
}

async function runNode(): Promise<void> {
  const faults: FaultTable = new Map(faultNames.map((name) => [name, 0]));
  const totals = { seedCount: 0, lifeCount: 0 };
  const counts = noCounts();
  let simulatedMs = 0;
  for (const seed of seedsFrom(Number(values.seed))) {
    try {
      const report = await simulate(seed);
      for (const [name, count] of report.faults) faults.set(name, (faults.get(name) ?? 0) + count);
      totals.seedCount++;
      totals.lifeCount += report.lifeCount;
      addCounts(counts, report);
      simulatedMs += report.simulatedMs;
    } catch (error) {
      const again = `Seed ${seed} failed. Again: deno task sim --lone --seed ${seed}`;
      throw new Error(again, { cause: error });
    }
  }
  printCounts(faults);
  printCounts(Object.entries({ ...totals, ...counts }));
  printTime(simulatedMs);
}

async function runCluster(): Promise<void> {
  const totals = await runSeeds(seedsFrom(Number(values.seed)));
  printCounts(totals.kinds);
  printCounts(totals.faults);
  printCounts(totals.rarities);
  printCounts(totals.outcomes);
  printCounts(Object.entries({ seedCount: totals.seedCount, ...totals.counts }));
  printTime(totals.simulatedMs);
  const rare = rareFaults(totals);
  if (totals.seedCount >= coveredSeedCount && rare.length > 0) {
    throw new Error(`Too rare to show anything: ${rare.join(", ")}`);
  }
}

async function runDense(name: string): Promise<void> {
  const kind = new Map<string, DenseKind>(Object.entries(denseKinds)).get(name);
  if (kind === undefined) throw new Error(`Kinds are: ${Object.keys(denseKinds).join(", ")}`);
  for (const seed of seedsFrom(Number(values.seed))) {
    print(`Seed ${seed}`);
    const report = await simulateDense(seed, { kind, tell: values.trace ? print : undefined });
    printCounts([...report.outcomes, ["splits and merges", report.reshardedCount]]);
  }
}

async function runTokens(): Promise<void> {
  for (const seed of seedsFrom(Number(values.seed))) {
    print(`Seed ${seed}`);
    printCounts(await simulateTokens(seed, values.trace ? print : undefined));
  }
}

async function runLinks(): Promise<void> {
  const totals = new Map<string, number>();
  let simulatedMs = 0;
  for (const seed of seedsFrom(Number(values.seed))) {
    const report = await simulateLinks(seed, { tell: values.trace ? print : undefined })
      .catch((cause) => {
        const again = `Seed ${seed} failed. Again: deno task sim --links --seed ${seed} --trace`;
        throw new Error(again, { cause });
      });
    for (const [name, count] of report.counts) totals.set(name, (totals.get(name) ?? 0) + count);
    simulatedMs += report.simulatedMs;
  }
  printCounts([...totals].sort());
  printTime(simulatedMs);
}

async function main(): Promise<void> {
  if (values.dense !== undefined) return await runDense(values.dense);
  if (values.tokens) return await runTokens();
  if (values.links) return await runLinks();
  if (values.lone) return await runNode();
  if (!values.trace) return await runCluster();
  printTime((await simulateCluster(Number(values.seed), { tell: print })).simulatedMs);
}

await main();
