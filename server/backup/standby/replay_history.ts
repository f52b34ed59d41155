/**
 * Decides which part of a replay step a standby imports write by write. Of the rest, it takes only each key's newest
 * write, and its history then begins after that.
 *
 * @module
 */
import type { FetchedRoute } from "../../../storage/mod.ts";

/** The most log that one step replays write by write. VACUUM cannot free any of it before the step has ended. */
export const historyBytesMax = 268_435_456;

/** Returns the version above which a route is imported with its history; 0 if all of it is. */
export function historyStartOf(
  steps: FetchedRoute["steps"],
  sizeBytesMax: number = historyBytesMax,
): number {
  let sizeBytes = 0;
  for (const { fetched: { segment, runs }, to } of steps.toReversed()) {
    // A backup lacks the versions that VACUUM had removed.
    if (segment.job !== undefined || sizeBytes >= sizeBytesMax) return to;
    for (const table of runs.flat()) sizeBytes += table.sizeBytes;
  }
  return 0;
}

/** Restricts the steps of a route to the versions in (after, to]. */
export function stepsWithin(
  steps: FetchedRoute["steps"],
  { after, to }: { readonly after: number; readonly to: number },
): FetchedRoute["steps"] {
  return steps.filter((step) => step.to > after && step.after < to)
    .map((step) => ({ ...step, after: Math.max(step.after, after), to: Math.min(step.to, to) }));
}
