/**
 * Decides whether an operation scales from a small data set to a large one.
 *
 * @module
 */

/** The result of one operation: calls per second for a rate, and otherwise seconds. */
export interface Measurement {
  readonly name: string;
  /** A `fixed` operation has the same input at every size. */
  readonly kind: "rate" | "load" | "bulk" | "fixed" | "restart";
  readonly value: number;
}

/** Returns the seconds that an operation may take with `growth` times the data. Rates have no bound. */
export function boundOf({ kind, value }: Measurement, growth: number): number {
  switch (kind) {
    case "rate":
      return Infinity;
    case "load":
      return 3 * growth * value;
    case "bulk":
      return 2 * growth * value;
    case "fixed":
      return 2 * value;
    case "restart":
      return 10;
  }
}
