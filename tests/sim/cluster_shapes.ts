/**
 * Draws the configurations of several clusters that run in one simulation.
 *
 * @module
 */
import type { Random } from "../../storage/env/mod.ts";
import { type Configuration, drawConfiguration, drawOne, type Limits } from "./configuration.ts";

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
