/**
 * Bounds the instances of patterns that a meter keeps in memory.
 *
 * The patterns share one limit, but each can always use an equal part of it. So one pattern displaces no other, and
 * the total stays below twice the limit.
 *
 * @module
 */

/** Counts instances by pattern. Literal quotas, which have no pattern, are bounded elsewhere and always fit. */
export class PatternBudget {
  readonly #countMax: number;
  readonly #patternCount: () => number;
  readonly #counts = new Map<string, number>();
  #total = 0;

  constructor(countMax: number, patternCount: () => number) {
    this.#countMax = countMax;
    this.#patternCount = patternCount;
  }

  /** The part of the limit that is in use. */
  get usedRatio(): number {
    return this.#total / this.#countMax;
  }

  /** Returns whether another instance fits into a part of the limit. */
  hasRoom(pattern: string | undefined, part = 1): boolean {
    return pattern === undefined || this.usedRatio < part ||
      (this.#counts.get(pattern) ?? 0) * this.#patternCount() < part * this.#countMax;
  }

  add(pattern: string | undefined, count: 1 | -1): void {
    if (pattern === undefined) return;
    const sum = (this.#counts.get(pattern) ?? 0) + count;
    if (sum === 0) this.#counts.delete(pattern);
    else this.#counts.set(pattern, sum);
    this.#total += count;
  }
}
