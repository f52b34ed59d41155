/**
 * Decides whether moving a replica improves the balance of bytes and write load.
 *
 * A **weight** has both dimensions, in units of the average shard. A node weighs the sum of its replicas. Every accepted
 * move lowers the sum of the nodes' squared weights, so a sequence of moves ends and cannot cycle.
 *
 * @module
 */
import { busyWritesMin, type ShardLoad } from "./shard_loads.ts";

/** The weight of a shard or a node. */
export interface Weight {
  size: number;
  load: number;
  /** Number of replicas. */
  count: number;
}

/** Smaller shards weigh the same: their cost is mostly that of a Raft group. */
const sizeBytesMin = 16 * 1_048_576;
/** Two nodes must differ by this multiple of a shard. At 1, a move would only swap their roles. */
const gapFactorMin = 1.25;
/** Fraction of a node's weight that is attributed to measurement noise. */
const tolerance = 0.1;

/** Returns the weights of shards. One without a measurement is average. */
export function weightsOf(loads: readonly (ShardLoad | undefined)[], nodeCount: number): Weight[] {
  const known = loads.filter((load) => load !== undefined);
  const meanOf = (valueOf: (load: ShardLoad) => number): number =>
    known.reduce((sum, load) => sum + valueOf(load), 0) / Math.max(1, known.length);
  const sizeOf = ({ sizeBytes }: ShardLoad): number => Math.max(sizeBytesMin, sizeBytes);
  const meanBytes = meanOf(sizeOf);
  const meanWrites = meanOf(({ writesPerSecond }) => writesPerSecond);
  const unitWrites = Math.max(meanWrites, busyWritesMin * nodeCount / loads.length);
  return loads.map((load) => ({
    size: load === undefined ? 1 : sizeOf(load) / meanBytes,
    load: (load?.writesPerSecond ?? meanWrites) / unitWrites,
    count: 1,
  }));
}

/** Adds a shard to the weight of a node, or removes it. */
export function addWeight(node: Weight, shard: Weight, sign: 1 | -1): void {
  node.size += sign * shard.size;
  node.load += sign * shard.load;
  node.count += sign;
}

/** Returns how much a shard competes with a node's replicas: the dot product of their weights. */
export function pressureOf(shard: Weight, node: Weight): number {
  return shard.size * node.size + shard.load * node.load;
}

/** Returns the gain of moving a shard between two nodes; 0 if it is not worth the copy. */
export function gainOf(shard: Weight, from: Weight, to: Weight): number {
  const own = pressureOf(shard, shard);
  const gap = pressureOf(shard, from) - pressureOf(shard, to);
  // Counts have no noise, so equal shards spread exactly.
  const noise = from.count > to.count + 1 ? 0 : tolerance * pressureOf(shard, from);
  return gap > gapFactorMin * own + noise ? gap - own : 0;
}
