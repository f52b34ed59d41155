/**
 * Decides whether a resource has leveled off during a soak.
 *
 * @module
 */

/** The largest difference between the second and the last quarter of a run. */
const driftMax = 0.15;

/** The means of a series in the second and the last quarter. The first quarter is the warm-up. */
export interface Drift {
  readonly early: number;
  readonly late: number;
  readonly isLevel: boolean;
}

/** Compares the quarters of evenly spaced samples. */
export function driftOf(values: readonly number[]): Drift {
  const quarter = Math.floor(values.length / 4);
  const mean = (some: number[]): number => some.reduce((sum, one) => sum + one, 0) / some.length;
  const early = mean(values.slice(quarter, 2 * quarter));
  const late = mean(values.slice(values.length - quarter));
  return { early, late, isLevel: Math.abs(late / early - 1) <= driftMax };
}
