/**
 * Counters of the routes.
 *
 * @module
 */
import { DurationHistogram, type DurationStatistics } from "../../storage/env/mod.ts";

/** The counts of a meter, as plain data. */
export interface RouteFigures {
  readonly auditRank: number;
  readonly counts: readonly number[];
  readonly durations: DurationStatistics;
}

/** Counts the answers of one route. */
export class RouteMeter {
  readonly auditRank: number;
  readonly durations = new DurationHistogram();
  /** Answers by the first digit of their status; index 0 is not used. */
  readonly #counts = new Float64Array(6);

  /** @param auditRank The rank of the audit from which on each answer gets a line. */
  constructor(auditRank: number) {
    this.auditRank = auditRank;
  }

  /** Counts one answer. */
  observe(status: number, durationMs: number): void {
    this.#counts[Math.floor(status / 100)]++;
    this.durations.observe(durationMs);
  }

  figures(): RouteFigures {
    const { auditRank, durations } = this;
    return { auditRank, counts: [...this.#counts], durations: durations.statistics() };
  }

  /** Adds the answers of another thread. */
  add({ counts, durations }: RouteFigures): void {
    for (const [digit, count] of counts.entries()) this.#counts[digit] += count;
    this.durations.add(durations);
  }

  /** Returns the answers by class of status, such as `2xx`. Classes without any are left out. */
  countsByClass(): Readonly<Record<string, number>> {
    const counts = [...this.#counts].map((count, digit) => [`${digit}xx`, count] as const);
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  }
}
