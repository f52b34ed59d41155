/**
 * The figures of the `tail` part, and the conditions under which they allow a verdict.
 *
 * @module
 */
import { percentile } from "./statistics.ts";

/** The percentiles of a curve. */
export const percents: readonly number[] = [50, 75, 90, 95, 98, 99, 99.5, 99.8, 99.9, 100];

/** Milliseconds for each of {@linkcode percents}; empty if no request succeeded. */
export type Curve = readonly number[];

/** The measured phase of one run. */
export interface TailRun {
  readonly puts: Curve;
  readonly gets: Curve;
  readonly sendDelays: Curve;
  readonly failedCount: number;
  /** By node. Empty for etcd, which has no memtables. */
  readonly flushCounts: readonly number[];
  readonly compactionCounts: readonly number[];
}

/** The runs of both systems, by repetition. */
export type TailRuns = Readonly<Record<"ankylo" | "etcd", readonly TailRun[]>>;

/** Returns the curve of the times that are not NaN. */
export function curveOf(timesMs: Float64Array): Curve {
  const sorted = timesMs.filter((timeMs) => !Number.isNaN(timeMs)).sort();
  return sorted.length === 0 ? [] : percents.map((percent) => percentile(sorted, percent / 100));
}

/** Returns one percentile of a curve, or NaN. */
export function curveAt(curve: Curve, percent: number): number {
  return curve[percents.indexOf(percent)] ?? NaN;
}

/** Sums a counter over its labels, in the Prometheus text format. */
export function counterTotal(text: string, name: string): number {
  const lines = text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, "gm"));
  return lines.reduce((sum, [, value]) => sum + Number(value), 0);
}

/** Returns why the latencies of the runs must not be compared, if so. */
export function reasonUndecided({ ankylo, etcd }: TailRuns): string | undefined {
  if (etcd.length === 0) return "etcd was not measured";
  for (const [name, runs] of [["Ankylo", ankylo], ["etcd", etcd]] as const) {
    // The percentiles omit them.
    if (runs.some(({ failedCount }) => failedCount > 0)) return `requests to ${name} failed`;
  }
  if (ankylo.some(({ flushCounts }) => flushCounts.includes(0))) {
    return "a node did not flush during a run";
  }
  if (ankylo.some(({ compactionCounts }) => compactionCounts.includes(0))) {
    return "a node did not compact during a run";
  }
  return undefined;
}
