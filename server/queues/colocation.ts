/**
 * Puts the new jobs of a transaction into one shard, by adding a shift to the serial of each.
 *
 * A transaction within one shard needs no two-phase commit, and consecutive jobs of one shard are taken and
 * acknowledged together. Shifts accumulate, so the serials keep the order of the jobs.
 *
 * A retry must report the same names, even after a split. The request therefore remembers each shift plus 1 or, for
 * many jobs, the shard's hash range, from which the shifts follow.
 *
 * @module
 */
import { hashCount, hashOf, prefixRange } from "../node/mod.ts";
import { dueOf, newItemName, type NewJob } from "./enqueue.ts";
import { firstInShard } from "./moves.ts";
import type { QueueStore } from "./store.ts";

/** Jobs without given IDs, and the parts of their names before any shift. */
export interface UnplacedJobs {
  readonly jobs: readonly NewJob[];
  readonly now: number;
  readonly serials: readonly number[];
}

/** Both lists are empty if the jobs stay where they are. */
export interface Colocation {
  readonly shifts: readonly number[];
  /** To be remembered with the request. */
  readonly codes: readonly number[];
}

/** Leaves every job in the shard of its unshifted name. */
export const scattered: Colocation = { shifts: [], codes: [] };

/** Both determine what remembered codes mean: never change them. */
const listedCountMax = 16;
const shiftMax = 32_768;

/** Places jobs in the shard of `neighbor`, or else in that of the first job. */
export function colocate(
  store: QueueStore,
  unplaced: UnplacedJobs,
  neighbor: string = keyOf(unplaced, 0, 0),
): Colocation {
  const { shardMap } = store;
  const { jobs } = unplaced;
  const prefixes = [...new Set(jobs.map(({ prefix }) => prefix))];
  // No serial moves an item of such a queue.
  const isConfined = (prefix: string): boolean =>
    shardMap.onlyShardOf(prefixRange(prefix)) !== undefined;
  if (prefixes.every(isConfined)) return scattered;
  if (jobs.length <= listedCountMax) {
    let shift = 0;
    const shifts = jobs.map((_, at) =>
      shift += firstInShard(store, neighbor, (choice) => keyOf(unplaced, at, shift + choice))
    );
    return { shifts, codes: shifts.map((shift) => shift + 1) };
  }
  const { start, end } = shardMap.hashesOf(shardMap.shardOf(neighbor));
  const isTooCostly = jobs.length * hashCount / (end - start) > shiftMax / 2;
  if (isTooCostly || prefixes.some(isConfined)) return scattered;
  return { shifts: shiftsOf(unplaced, [start, end]), codes: [start, end] };
}

/** Returns the shifts that remembered codes stand for. They do not depend on the current shards. */
export function shiftsOf(unplaced: UnplacedJobs, codes: readonly number[]): number[] {
  const { jobs } = unplaced;
  if (jobs.length <= listedCountMax || codes.length === 0) return codes.map((code) => code - 1);
  const [start, end] = codes;
  let shift = 0;
  return jobs.map((_, at) => {
    for (; shift < shiftMax; shift++) {
      // In a queue that spans shards, the whole key is the partition key.
      const hash = hashOf(keyOf(unplaced, at, shift));
      if (hash >= start && hash < end) break;
    }
    return shift;
  });
}

function keyOf({ jobs, now, serials }: UnplacedJobs, at: number, shift: number): string {
  return jobs[at].prefix + newItemName(dueOf(jobs[at], now), serials[at] + shift);
}
