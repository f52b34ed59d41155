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
const tablePoints: ReadonlySet<BuggifyPoint> = new Set(["memtable_frozen_early", "entry_spilled"]);

/** Of so many points one is on: with all of them on nothing else would ever happen. */
const onShare = 3;

/**
 * Points that lower a threshold on a size or the number of shards. Half of the runs cross each threshold for good, as a large
 * cluster does, or cross it back and forth. All nodes must agree on the leaders, so that rule does not alternate.
 * The points of rounds are on in half of the runs too, because only some runs can use rounds.
 */
const thresholdShares: Partial<Record<BuggifyPoint, readonly number[]>> = {
  groups_crowded: [1, 1, 3],
  groups_many: [1, 1, 3],
  closing_queued: [1, 1, 3],
  transaction_wide: [1, 1, 3],
  leaders_hashed: [1],
  sync_piece_small: [1],
  watch_sweep_long: [1, 3, 30],
  lease_swept_early: [1, 1, 3],
  queue_swept_early: [1, 1, 3],
  round_joined: [3, 3, 30],
  home_nearby: [3, 3, 30],
  round_settle_lost: [3, 30, 30],
};

/** Takes the rare way at one point every time, until it is disposed. */
export function withRarity(point: BuggifyPoint): Disposable {
  simulation.takesRareWay = (other) => other === point;
  return { [Symbol.dispose]: () => delete simulation.takesRareWay };
}

/**
 * Turns some points on until it is disposed.
 *
 * @param fired Counts how often each had its way.
 */
export function withRarities(random: Random, fired: Map<string, number>): Disposable {
  const shareOf = new Map<BuggifyPoint, number>();
  for (const point of buggifyPoints) {
    const threshold = thresholdShares[point];
    const those = threshold ?? (tablePoints.has(point) ? memtableShares : shares);
    const share = those[random.below(those.length)];
    if (random.below(threshold === undefined ? onShare : 2) !== 0) continue;
    // Few reads miss the cache, so a rare slow one would leave the asynchronous path almost untested.
    shareOf.set(point, point === "read_slow" ? share / 3 : share);
  }
  simulation.takesRareWay = (point) => {
    const share = shareOf.get(point);
    if (share === undefined || random.below(share) !== 0) return false;
    fired.set(point, (fired.get(point) ?? 0) + 1);
    return true;
  };
  return { [Symbol.dispose]: () => delete simulation.takesRareWay };
}
