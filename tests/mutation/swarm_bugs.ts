/**
 * Mutants that show only with certain sizes, orders or kinds of fault. Simulations must detect them by drawing those.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

/** Each names the simulation in which the largest share of seeds detects it. */
export const swarmBugs: readonly PlantedBug[] = [
  {
    name: "swarm: a stale heartbeat approves a membership change",
    file: "consensus/raft/raft_node.ts",
    find: "    return core.round;",
    replace: "    return core.round - 1;",
    tests: ["tests/sim/cluster/simulate_membership_test.ts"],
  },
  {
    name: "swarm: a retried shared take releases another worker's job",
    file: "server/queues/line.ts",
    find: "Array<string | undefined>(countMax).fill(tag)",
    replace: "Array<string | undefined>(countMax && takers[0].countMax).fill(tag)",
    tests: ["tests/sim/cluster/simulate_workload_test.ts"],
    filter: "real client",
  },
  {
    name: "swarm: a transaction over three shards reads an expired value",
    file: "sharding/router/transactions.ts",
    find: "validUntil = Math.min(validUntil, result.validUntil);",
    replace: "validUntil = result.validUntil;",
    tests: ["tests/sim/cluster/dense/simulate_dense_test.ts"],
    filter: "values that expire in transactions",
  },
  {
    name: "swarm: a compaction resurrects deleted keys outside its upper input",
    file: "storage/merge/picker.ts",
    find: "allBelow(state.levels, outputLevel, merged)",
    replace: "allBelow(state.levels, outputLevel, rangeOf(upper))",
    tests: ["tests/sim/node/simulate_engine_test.ts"],
  },
  {
    name: "swarm: log recovery does not sync frames that it found intact",
    file: "consensus/log/recovery.ts",
    find: "if (dirtyEnd === end && start === end) continue;",
    replace: "if (dirtyEnd === end) continue;",
    tests: ["tests/sim/node/simulate_test.ts"],
    filter: "keeps its word",
  },
];
