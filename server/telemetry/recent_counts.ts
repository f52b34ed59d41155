/**
 * Turns counters and histograms that run since startup into recent rates and latencies.
 *
 * @module
 */
import { quantileOf } from "./load_series.ts";

/** Numbers and histogram buckets, by name. */
export type Counts = Readonly<Record<string, number | readonly number[]>>;

/** The growth of counters during a period. */
export interface Growth<Sample extends Counts> {
  readonly spanMs: number;
  readonly counts: Sample;
}

/** Keeps the latest samples of some counters. */
export class RecentCounts<Sample extends Counts> {
  readonly #samples: { readonly atMs: number; readonly counts: Sample }[] = [];
  readonly #countMax: number;

  constructor(sampleCountMax: number) {
    this.#countMax = sampleCountMax;
  }

  add(counts: Sample, atMs: number): void {
    if (this.#samples.push({ atMs, counts }) > this.#countMax) this.#samples.shift();
  }

  /**
   * Returns the growth up to the latest sample; undefined before the second one.
   *
   * @param isEnough Chooses the period: the shortest that it accepts, or else that of all samples.
   */
  growth(isEnough: (growth: Growth<Sample>) => boolean): Growth<Sample> | undefined {
    let growth: Growth<Sample> | undefined;
    const last = this.#samples.at(-1);
    if (last === undefined) return undefined;
    for (const { atMs, counts } of this.#samples.slice(0, -1).reverse()) {
      growth = { spanMs: Math.max(1, last.atMs - atMs), counts: difference(last.counts, counts) };
      if (isEnough(growth)) break;
    }
    return growth;
  }
}

/** Returns the number of durations in a histogram's buckets, with their median and 99th percentile. */
export function latencyOf(
  buckets: readonly number[],
): { count: number; p50Ms: number | null; p99Ms: number | null } {
  return {
    count: buckets.reduce((sum, count) => sum + count, 0),
    p50Ms: quantileOf(buckets, 0.5),
    p99Ms: quantileOf(buckets, 0.99),
  };
}

/** A counter that has fallen has not grown. */
function difference<Sample extends Counts>(later: Sample, earlier: Sample): Sample {
  return Object.fromEntries(
    Object.entries(later).map(([name, value]) => [
      name,
      typeof value === "number"
        ? Math.max(0, value - (earlier[name] as number))
        : value.map((count, at) => Math.max(0, count - (earlier[name] as readonly number[])[at])),
    ]),
  ) as Sample;
}
