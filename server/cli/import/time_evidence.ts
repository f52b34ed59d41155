/**
 * Finds out whether the dates in a column or a JSON field sort by time when they are compared as text.
 *
 * @module
 */
import { type DateOrder, parseLocalDate, provenOrder } from "./local_dates.ts";
import { parseTimestamp } from "./timestamps.ts";

/** A field has no dates if none of this many first values is one. */
const firstValueCount = 10;
/** So many further dates may reveal the order of day and month. */
const orderValueCount = 2_000;
/** Without an offset, a shorter fraction is a prefix of the longer ones, and sorts before them. */
const localTime = /^\d{4}-\d\d-\d\d(?:[T ][\d:.]+)?$/;
const paddedYearFirst = /^\d{4}[-/.]\d\d[-/.]\d\d(?:[T ]\d\d:[\d:.]+)?$/;
const fourDigitYear = /^\d{4}\D.*(?<! BC)$/i;

/** What the values of one field have shown so far. */
export class TimeEvidence {
  /** The first date that does not sort by time. */
  unsorted: { readonly cell: string; readonly line: number } | undefined;
  #first: { readonly cell: string; readonly zone: string } | undefined;
  #needsOrder = false;
  #order: DateOrder | undefined;
  #leftCount = firstValueCount;

  /** Whether further values would change nothing. */
  get isDone(): boolean {
    return this.#leftCount <= 0;
  }

  /** What the advice to convert the dates must add after `--types`. */
  get orderAdvice(): string {
    if (!this.#needsOrder) return "";
    return this.#order === undefined
      ? " with --date-order dmy if the day comes first, or --date-order mdy if the month does"
      : ` --date-order ${this.#order}`;
  }

  add(cell: string, line: number): void {
    if (this.isDone || cell === "") return;
    const first = this.unsorted === undefined ? this.#first : undefined;
    if (first === undefined) this.#leftCount--;
    else if (isAlike(cell, first)) return;
    const text = cell.trim();
    const timestamp = parseTimestamp(text);
    const local = timestamp === undefined ? parseLocalDate(text) : undefined;
    if (timestamp === undefined && local === undefined) return;
    if (this.unsorted === undefined) {
      const maySort = (local === undefined ? fourDigitYear : paddedYearFirst).test(text);
      if (first === undefined && maySort) {
        this.#first = { cell, zone: timestamp?.zone ?? "" };
        this.#leftCount = Infinity;
        return;
      }
      this.unsorted = { cell, line };
      this.#leftCount = local?.needsOrder ? orderValueCount : 0;
    }
    this.#needsOrder ||= local?.needsOrder === true;
    this.#order = local && provenOrder(local);
    if (this.#order !== undefined) this.#leftCount = 0;
  }
}

/** Offsets such as +01 sort before the digits of a longer fraction, but Z sorts after them. */
function isAlike(
  cell: string,
  { cell: first, zone }: { readonly cell: string; readonly zone: string },
): boolean {
  if (cell[4] !== first[4] || cell[7] !== first[7]) return false;
  const isOfSameForm = cell[10] === first[10] && cell.endsWith(zone) &&
    (cell.length === first.length || (zone !== "" && zone !== "Z"));
  return isOfSameForm || (zone === "" && localTime.test(cell) && localTime.test(first));
}
