/**
 * Counters of the routes.
 *
 * @module
 */
import { DurationHistogram } from "../../storage/env/mod.ts";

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

  /** Returns the answers by class of status, such as `2xx`. Classes without any are left out. */
  countsByClass(): Readonly<Record<string, number>> {
    const counts = [...this.#counts].map((count, digit) => [`${digit}xx`, count] as const);
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  }
}
