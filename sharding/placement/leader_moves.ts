/**
 * Plans leadership transfers that take write load off busy nodes.
 *
 * @module
 */
import type { ShardView } from "../cluster/state/member.ts";
import { busyWritesMin } from "./shard_loads.ts";

/** A shard whose leader is to be on another node. */
export interface LeaderMove {
  readonly shard: number;
  readonly from: string;
  readonly to: string;
}

/** A node's moves together must remove this fraction of its writes, and leave their destinations as far below. */
const gainMin = 0.2;
/** No further node is considered after so many moves. */
const moveCountMax = 32;

/** Returns the moves that are worthwhile, busiest node first. @param names The nodes that may lead. */
export function planLeaderMoves(
  shards: readonly ShardView[],
  names: readonly string[],
): LeaderMove[] {
  let writes = writesByLeader(shards, names);
  const led = Map.groupBy(shards, ({ leader }) => leader);
  const moves: LeaderMove[] = [];
  for (const [from, before] of [...writes].sort((left, right) => right[1] - left[1])) {
    if (before < busyWritesMin || moves.length >= moveCountMax) break;
    const bound = (1 - gainMin) * before;
    const after = new Map(writes);
    const some = relieve(from, led.get(from) ?? [], { writes: after, bound });
    if ((after.get(from) ?? 0) > bound) continue;
    moves.push(...some);
    writes = after;
  }
  return moves;
}

/** Returns the writes per second that each of some nodes leads. */
export function writesByLeader(
  shards: readonly ShardView[],
  names: readonly string[],
): Map<string, number> {
  const writes = new Map(names.map((name) => [name, 0]));
  for (const { leader = "", writesPerSecond = 0 } of shards) {
    const sum = writes.get(leader);
    if (sum !== undefined) writes.set(leader, sum + writesPerSecond);
  }
  return writes;
}

/** Offers a node's shards to their least loaded replicas, busiest shard first. Updates `writes`. */
function relieve(
  from: string,
  shards: readonly ShardView[],
  { writes, bound }: { readonly writes: Map<string, number>; readonly bound: number },
): LeaderMove[] {
  const writesOf = (name: string): number => writes.get(name) ?? 0;
  const moves: LeaderMove[] = [];
  const sorted = shards.toSorted((left, right) =>
    (right.writesPerSecond ?? 0) - (left.writesPerSecond ?? 0)
  );
  // Nearly idle shards stay, or one hot shard would drive out all the others.
  const rateMin = gainMin * writesOf(from) / shards.length;
  for (const { id, replicas, writesPerSecond: rate = 0 } of sorted) {
    if (rate < rateMin) break;
    const to = replicas.filter(({ node, isAlive }) => isAlive && writes.has(node))
      .map(({ node }) => node).sort((left, right) => writesOf(left) - writesOf(right)).at(0);
    if (to === undefined || writesOf(to) + rate > Math.min(bound, writesOf(from) - rate / 4)) {
      continue;
    }
    writes.set(from, writesOf(from) - rate).set(to, writesOf(to) + rate);
    moves.push({ shard: id, from, to });
  }
  return moves;
}
