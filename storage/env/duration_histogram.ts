/**
 * Counts durations in buckets, for metrics.
 *
 * @module
 */

/** Upper bounds of the buckets, in milliseconds. One more bucket takes longer durations. */
export const durationBoundsMs: readonly number[] = [
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500],
  ...[1_000, 2_500, 5_000, 10_000],
];

/** A histogram as plain numbers. */
export interface DurationStatistics {
  /** Durations in each bucket, the unbounded one last. */
  readonly bucketCounts: readonly number[];
  /** The sum of all durations, in milliseconds. */
  readonly sumMs: number;
  /** The longest duration, in milliseconds; 0 if there was none. */
  readonly longestMs: number;
}

/** Counts durations. */
export class DurationHistogram {
  readonly #bucketCounts = new Float64Array(durationBoundsMs.length + 1);
  #sumMs = 0;
  #longestMs = 0;

  /** Counts a duration. One below zero, from a clock that was set back, counts as zero. */
  observe(durationMs: number): void {
    const atLeastZeroMs = Math.max(0, durationMs);
    let bucket = 0;
    while (bucket < durationBoundsMs.length && atLeastZeroMs > durationBoundsMs[bucket]) bucket++;
    this.#bucketCounts[bucket]++;
    this.#sumMs += atLeastZeroMs;
    this.#longestMs = Math.max(this.#longestMs, atLeastZeroMs);
  }

  /** Adds the durations of another histogram. */
  add({ bucketCounts, sumMs, longestMs }: DurationStatistics): void {
    for (const [bucket, count] of bucketCounts.entries()) this.#bucketCounts[bucket] += count;
    this.#sumMs += sumMs;
    this.#longestMs = Math.max(this.#longestMs, longestMs);
  }

  /** Returns the current numbers as a copy. */
  statistics(): DurationStatistics {
    return {
      bucketCounts: [...this.#bucketCounts],
      sumMs: this.#sumMs,
      longestMs: this.#longestMs,
    };
  }
}
