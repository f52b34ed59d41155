/**
 * The table of `operations_part.ts`: each operation against the fastest of the earlier checkouts.
 *
 * @module
 */
import type { Samples } from "./samples.ts";
import { figure, median, medianRatio } from "./statistics.ts";
import type { WrkResult } from "./wrk_load.ts";

/** One run of an operation on one node. */
export interface Round extends WrkResult {
  readonly name: string;
  readonly system: string;
  readonly cpuSeconds: number;
}

const ours = "ankylo";
const ratioMin = 0.9;

/** Adds the figures of a round. A refusal with 429 counts as a failure. */
export function recordRound(samples: Samples, round: Round): void {
  const add = (kind: string, value: number, unit: string): void =>
    samples.add({ metric: metricOf(round.name, kind), system: round.system, value, unit });
  add("rate", round.goodput, "1/s");
  add("CPU", 1e6 * round.cpuSeconds / round.goodCount, "µs");
  add("failures", round.shedCount + round.failedCount, "requests");
}

/** Returns the comparison as Markdown. */
export function operationsTable(samples: Samples, names: readonly string[]): string {
  return [
    "## Operations in the recommended setup",
    "",
    "| operation | per second | failures | against | its failures | ratio | range | by CPU-second | verdict |",
    "| --- | ---: | ---: | --- | ---: | ---: | ---: | ---: | --- |",
    ...names.map((name) => `| ${cellsOf(samples, name).join(" | ")} |`),
  ].join("\n");
}

function cellsOf(samples: Samples, name: string): (string | number)[] {
  const figuresOf = (system: string) => ({
    system,
    rates: samples.values(metricOf(name, "rate"), system),
    cpu: samples.values(metricOf(name, "CPU"), system),
    failureCount: samples.values(metricOf(name, "failures"), system)
      .reduce((sum, count) => sum + count, 0),
  });
  const now = figuresOf(ours);
  const own = [name, figure(median(now.rates)), now.failureCount];
  const failure = now.failureCount > 0 || now.rates.includes(0) ? "FAILED" : undefined;
  // Choosing the fastest in each round would count the noise of all checkouts against this one.
  const best = samples.systems(metricOf(name, "rate")).filter((system) => system !== ours)
    .map(figuresOf).sort((a, b) => median(b.rates) - median(a.rates)).at(0);
  if (best === undefined) return [...own, "-", "-", "-", "-", "-", failure ?? "not compared"];
  const ratios = now.rates.map((rate, round) => rate / best.rates[round]);
  const ratio = median(ratios);
  return [
    ...own,
    best.system,
    best.failureCount,
    times(ratio),
    `${times(Math.min(...ratios))} to ${times(Math.max(...ratios))}`,
    times(medianRatio(best.cpu, now.cpu)),
    failure ?? (ratio < ratioMin ? "SLOWER" : Number.isFinite(ratio) ? "ok" : "not compared"),
  ];
}

function metricOf(name: string, kind: string): string {
  return `recommended setup, ${name}: ${kind}`;
}

function times(ratio: number): string {
  return Number.isFinite(ratio) ? `${ratio.toFixed(2)}x` : "-";
}
