/**
 * Seeds 1 to 100 of the cluster simulator as tests, for the mutants that one of them must detect.
 *
 * Each name lists what its seed enables, so that a mutant's `filter` can skip the seeds that cannot reach it. The
 * suites do not load this file: `deno task sim --count 100` runs the same seeds on all cores.
 *
 * @module
 */
import { SeededRandom } from "../../storage/env/mod.ts";
import { drawRunKind, isIdleSeed } from "../sim/cluster/run_kind.ts";
import { simulateCluster } from "../sim/cluster/simulate_cluster.ts";
import { drawSwarm } from "../sim/cluster/swarm.ts";
import { numbersTo } from "../support/share.ts";

for (const seed of numbersTo(100).filter((seed) => !isIdleSeed(seed))) {
  const random = new SeededRandom(seed);
  const kind = drawRunKind(random);
  const shards = kind.shardCount > 1 ? "several shards" : "one shard";
  const { workloads } = drawSwarm(random.fork("swarm"), kind);
  const voters = `${kind.nodeCount} voters`;
  Deno.test(`seed ${seed} (${voters}, ${shards}; ${workloads.join(", ")})`, async () => {
    await simulateCluster(seed);
  });
}
