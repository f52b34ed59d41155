/**
 * Decides for one run of a simulation which rare ways production code takes, and how often.
 *
 * @module
 */
import { type BuggifyPoint, buggifyPoints, simulation } from "../../../storage/env/buggify.ts";
import type { Random } from "../../../storage/env/mod.ts";

/** Frequencies of an active point: once in so many times. */
const shares = [3, 30, 300];

/**
 * A memtable that is frozen costs a table, and soon a merge. With one at every third write a run would do
 * little else.
 */
const memtableShares = [30, 100, 1_000];

/** Of so many points one is on: with all of them on nothing else would ever happen. */
const onShare = 3;

/**
 * Turns some points on until it is disposed.
 *
 * @param fired Counts how often each had its way.
 */
export function withRarities(random: Random, fired: Map<string, number>): Disposable {
  const shareOf = new Map<BuggifyPoint, number>();
  for (const point of buggifyPoints) {
    const those = point === "memtable_frozen_early" ? memtableShares : shares;
    const share = those[random.below(those.length)];
    // Few reads miss the cache, so a rare slow one would leave the asynchronous path almost untested.
    if (random.below(onShare) === 0) shareOf.set(point, point === "read_slow" ? share / 3 : share);
  }
  simulation.takesRareWay = (point) => {
    const share = shareOf.get(point);
    if (share === undefined || random.below(share) !== 0) return false;
    fired.set(point, (fired.get(point) ?? 0) + 1);
    return true;
  };
  return { [Symbol.dispose]: () => delete simulation.takesRareWay };
}
