/**
 * Partial and final totals of a query, as plain data that passes between nodes and threads.
 *
 * @module
 */
import type { FieldValue } from "../documents/fields.ts";

/** The number `sign` × 0.`digits` × 10^`point`. `digits` has no leading or trailing zero, and is empty for 0. */
export interface LongNumber {
  readonly sign: number;
  readonly digits: string;
  readonly point: number;
}

/** A stored number. A double stands for its shortest decimal spelling, so 0.1 is exactly a tenth. */
export type ExactNumber = number | LongNumber;

/** A sum as plain data. On the wire. */
export type SumState = readonly [count: number, units: string, exponent: number, point: number];

/** A value that totals take: a number, or text as in a `Scalar`. */
export type Operand = ExactNumber | string;

/** A sum for `sum` and `avg`; the extreme, or null, for `min` and `max`. */
export type MeasureState = SumState | Operand | null;

/** A group as plain data. On the wire. */
export type TotalsRow = readonly [
  values: readonly FieldValue[],
  count: number,
  measures: readonly MeasureState[],
];

/** A table as plain data. On the wire. */
export interface TotalsState {
  readonly rows: readonly TotalsRow[];
  /** Set if the table is incomplete, because it has reached a limit. */
  readonly failure?: TotalsFailure;
}

/** Too many or too large groups, or a number with too many digits in the field of a measure. */
export type TotalsFailure =
  | { readonly limit: "groups" }
  | { readonly limit: "unpaired"; readonly key: string }
  | { readonly limit: "digits"; readonly key: string; readonly measure: number };
