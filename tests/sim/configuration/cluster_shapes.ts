/**
 * Draws the configurations of several clusters that run in one simulation.
 *
 * @module
 */
import type { NodeOptions } from "../../../server/node/options.ts";
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import {
  type Configuration,
  drawConfiguration,
  drawOne,
  drawTreeOptions,
  type Limits,
} from "./configuration.ts";

/** Bounds on the average number of replicas in a cluster, including those of the meta group. */
const replicaCountsMax: readonly number[] = [4, 5, 6, 6, 8, 12];

/** The cost of a run grows with its replicas, so a large cluster usually meets small ones. */
export function drawClusters(random: Random, count: number, limits: Limits = {}): Configuration[] {
  const totalMax = count * drawOne(random, replicaCountsMax);
  for (let attempt = 0;; attempt++) {
    const clusters = Array.from(
      { length: count },
      (_, at) => drawConfiguration(random.fork(`${attempt} ${at}`), limits),
    );
    const total = clusters.reduce((sum, one) => sum + one.nodeCount * (one.shardCount + 1), 0);
    if (total <= totalMax) return clusters;
  }
}

/** Returns options with which a cluster of a scripted test flushes every few writes. Its shape selects the size. */
export function flushingOptions(name: string, shape: object = {}): Partial<NodeOptions> {
  const { memtableSizeBytesMax } = drawTreeOptions(
    new SeededRandom(1).fork(name + JSON.stringify(shape)),
  );
  return { tree: { memtableSizeBytesMax } };
}
