/**
 * Remembers how many keys follow a page of a range.
 *
 * Every page reports the count of its whole range, so counting anew would make a paged list quadratic.
 * The keys at a revision never change, and a count therefore needs no invalidation.
 *
 * @module
 */
import type { KeyRange } from "../../node/mod.ts";

/** The last key of a page. */
export interface PageEnd {
  readonly key: string;
  /** The keys of the range that follow it in the page's order. */
  readonly remainingCount: number;
  readonly isReverse: boolean;
}

/** Fewer keys are counted again, which keeps small ranges from displacing large ones. */
const remainingCountMin = 512;
const entryCountMax = 512;
/** Allows for two keys of the largest size. The end of a range may be much longer. */
const idLengthMax = 4_200;

/** The most recent counts of one node. */
export class RemainingCounts {
  readonly #counts = new Map<string, number>();

  get(version: number, span: KeyRange): number | undefined {
    return this.#counts.get(idOf(version, span));
  }

  /** Notes the ranges that the next page may have: clients continue after the last key, or with it. */
  add(version: number, span: KeyRange, { key, remainingCount, isReverse }: PageEnd): void {
    if (remainingCount < remainingCountMin) return;
    const [after, from] = isReverse
      ? [{ end: key }, { end: `${key}\0` }]
      : [{ start: `${key}\0` }, { start: key }];
    this.#set(idOf(version, { ...span, ...after }), remainingCount);
    this.#set(idOf(version, { ...span, ...from }), remainingCount + 1);
  }

  #set(id: string, count: number): void {
    if (id.length > idLengthMax) return;
    this.#counts.set(id, count);
    if (this.#counts.size <= entryCountMax) return;
    const [oldest] = this.#counts.keys();
    this.#counts.delete(oldest);
  }
}

/** An end is never empty, so the empty text can stand for none. */
function idOf(version: number, { start = "", end = "" }: KeyRange): string {
  return `${version} ${start.length} ${start}${end}`;
}
