/**
 * The load of a node over time, for charts.
 *
 * Steps end at the same moments of the wall clock on all nodes, so that their rows can be added up.
 *
 * @module
 */
import { type Clock, durationBoundsMs, PeriodicTask } from "../../storage/env/mod.ts";
import type { FailureCounts } from "./request_log.ts";

/** Counts since the start of the process. */
export interface LoadCounts {
  /** Keys and ranges that were read. */
  readonly readCount: number;
  /** Writes; a transaction is one. */
  readonly writeCount: number;
  /** Requests that read and that write, by the buckets of their durations. */
  readonly readTimes: readonly number[];
  readonly writeTimes: readonly number[];
  /** CPU time of the process. */
  readonly cpuMs: number;
  readonly failures: FailureCounts;
}

/** The load of one step. */
export interface Load {
  /** The step: its end on the wall clock, divided by the length of a step. */
  readonly step: number;
  readonly getsPerSecond: number;
  readonly putsPerSecond: number;
  /** One in a hundred took longer; null without requests. */
  readonly getP99Ms: number | null;
  readonly putP99Ms: number | null;
  /** CPU time as a part of one core. */
  readonly cpuRatio: number;
  /** Requests that failed during the step. */
  readonly failures?: FailureCounts;
}

/** Dependencies of {@linkcode LoadSeries}. */
export interface LoadSeriesConfig {
  readonly clock: Clock;
  readonly stepMs: number;
  /** Steps that are kept. */
  readonly stepCount: number;
  counts(): LoadCounts;
  /** Called at the end of each step. */
  onStep?(): void;
}

/** Measures the load, step by step, until it is closed. */
export class LoadSeries {
  readonly #config: LoadSeriesConfig;
  #steps: Load[] = [];
  #before: { readonly atMs: number; readonly counts: LoadCounts };
  readonly #task: PeriodicTask;

  constructor(config: LoadSeriesConfig) {
    this.#config = config;
    this.#before = this.#sample();
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () => this.#untilNextStepMs(),
      run: () => this.#endStep(),
    });
    this.#task.start();
  }

  /** The steps that have ended, oldest first. Some may be missing. */
  get steps(): readonly Load[] {
    return this.#steps;
  }

  /** Stops the timer. */
  close(): void {
    this.#task.stop();
  }

  #untilNextStepMs(): number {
    const { clock, stepMs } = this.#config;
    return Math.max(1, stepMs - clock.wallMicros() / 1_000 % stepMs);
  }

  #endStep(): void {
    const { clock, stepMs, stepCount } = this.#config;
    // A timer may fire a moment early.
    const step = Math.round(clock.wallMicros() / 1_000 / stepMs);
    const newest = this.#steps.at(-1)?.step ?? -Infinity;
    // A late timer has taken this step already, so the counts since then go into the next one.
    if (step === newest) return;
    // The clock was set back. Steps only rise, so the earlier ones move back with it.
    if (step < newest) {
      this.#steps = this.#steps.map((load) => ({ ...load, step: load.step + step - 1 - newest }));
    }
    const before = this.#before;
    const now = this.#before = this.#sample();
    const spanMs = Math.max(1, now.atMs - before.atMs);
    const grown = (name: "readCount" | "writeCount") =>
      rounded((now.counts[name] - before.counts[name]) * 1_000 / spanMs);
    const slowest = (name: "readTimes" | "writeTimes") =>
      slowestOfHundred(now.counts[name].map((count, place) => count - before.counts[name][place]));
    const failed = (name: keyof FailureCounts) =>
      now.counts.failures[name] - before.counts.failures[name];
    this.#steps.push({
      step,
      getsPerSecond: grown("readCount"),
      putsPerSecond: grown("writeCount"),
      getP99Ms: slowest("readTimes"),
      putP99Ms: slowest("writeTimes"),
      cpuRatio: Math.round((now.counts.cpuMs - before.counts.cpuMs) / spanMs * 1_000) / 1_000,
      failures: {
        serverErrors: failed("serverErrors"),
        rejections: failed("rejections"),
        clientErrors: failed("clientErrors"),
      },
    });
    if (this.#steps.length > stepCount) this.#steps.shift();
    this.#config.onStep?.();
  }

  #sample() {
    return { atMs: this.#config.clock.monotonicMs(), counts: this.#config.counts() };
  }
}

/** Columns of a chart: one value for each step, null where nothing is known. */
export type LoadColumns = Readonly<Record<typeof columnNames[number], readonly (number | null)[]>>;

const columnNames = [
  "getsPerSecond",
  "putsPerSecond",
  "getP99Ms",
  "putP99Ms",
  "serverErrors",
  "rejections",
  "clientErrors",
] as const;

/**
 * Adds up the load of several nodes. Of the durations the longest counts.
 *
 * @param own Steps of the node that answers: the last one ends the chart, or the one before it if
 * another node has not come so far yet.
 */
export function loadColumns(
  own: readonly Load[],
  others: readonly (readonly Load[])[],
  { stepCount, stepNow }: { readonly stepCount: number; readonly stepNow: number },
): { readonly lastStep: number; readonly columns: LoadColumns } {
  const newest = own.at(-1)?.step ?? stepNow;
  const isEarly = others.some((steps) => steps.at(-1)?.step === newest - 1);
  const lastStep = isEarly ? newest - 1 : newest;
  const emptyColumn = () => new Array<number | null>(stepCount).fill(null);
  const columns = {
    getsPerSecond: emptyColumn(),
    putsPerSecond: emptyColumn(),
    getP99Ms: emptyColumn(),
    putP99Ms: emptyColumn(),
    serverErrors: emptyColumn(),
    rejections: emptyColumn(),
    clientErrors: emptyColumn(),
  };
  for (const load of [own, ...others].flat()) {
    const place = Math.min(load.step - lastStep, 0) + stepCount - 1;
    if (place < 0) continue;
    // A later step has its rates shown once it is complete, but its failures at once: a clock may be far ahead.
    const values: Partial<Record<keyof LoadColumns, number | null>> = load.step > lastStep
      ? { ...load.failures }
      : { ...load, ...load.failures };
    for (const name of columnNames) {
      const [sum, value] = [columns[name][place], values[name] ?? null];
      if (value === null) continue;
      columns[name][place] = sum === null
        ? value
        : name.endsWith("Ms")
        ? Math.max(sum, value)
        : rounded(sum + value);
    }
  }
  return { lastStep, columns };
}

/** Returns the duration that one in a hundred exceeds. */
export function slowestOfHundred(counts: readonly number[]): number | null {
  return quantileOf(counts, 0.99);
}

/**
 * Returns a quantile of durations, estimated within its bucket; null without any.
 *
 * @param counts Counts by the bounds of `DurationHistogram`.
 */
export function quantileOf(counts: readonly number[], quantile: number): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total <= 0) return null;
  let left = total * quantile;
  for (const [place, count] of counts.entries()) {
    if (left <= count && count > 0) {
      const low = durationBoundsMs[place - 1] ?? 0;
      const high = durationBoundsMs[place] ?? low;
      return Math.round((low + (high - low) * left / count) * 100) / 100;
    }
    left -= count;
  }
  return durationBoundsMs[durationBoundsMs.length - 1];
}

export function rounded(value = 0): number {
  return Math.round(value * 10) / 10;
}
