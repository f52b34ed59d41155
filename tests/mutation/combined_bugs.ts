/**
 * Mutants that show only where features or faults meet. A unit test must detect each, and so must the simulator within
 * its seeds 1 to 100. No seed is named, so a change that gives all seeds other histories breaks nothing here.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

interface CombinedBug extends PlantedBug {
  /** Selects the seeds that can reach it, by their names in `first_seeds.ts`. */
  readonly seeds: string;
}

const commands = "sharding/shard/commands";
const roundTests: readonly string[] = [`tests/${commands}/round_test.ts`];

const bugs: readonly CombinedBug[] = [
  {
    name: "a member does not depend on a pending delete",
    file: `${commands}/round_overlay.ts`,
    find: "this.needs.add(",
    replace: "if (write.envelope !== undefined) this.needs.add(",
    tests: roundTests,
    seeds: "contended rounds",
  },
  {
    name: "a member whose edit failed settles as committed",
    file: `${commands}/round.ts`,
    find: 'isCommitted: result.outcome === "committed"',
    replace: 'isCommitted: result.outcome !== "check_failed"',
    tests: roundTests,
    seeds: "contended rounds",
  },
  {
    name: "the oracle trusts one endorsement without a quorum",
    file: "sharding/cluster/oracle.ts",
    find: "if (!group.holdsLease()) await group.confirmRead(",
    replace:
      "if (!group.holdsLease() && endorsement?.term !== group.term) await group.confirmRead(",
    tests: ["tests/sharding/cluster/oracle_test.ts"],
    seeds: "5 voters, several shards",
  },
  {
    name: "a range check ignores a prepared delete",
    file: `${commands}/locks.ts`,
    find: "!userWriteKinds.has(kind)",
    replace: "!userWriteKinds.has(kind) || kind === LockKind.delete",
    tests: [`tests/${commands}/range_check_test.ts`],
    seeds: "/several shards.*range checks/",
  },
  {
    name: "a handover shortens a renewed lease",
    file: "sharding/shard/leases/reaper.ts",
    find: " || lease.isRenewed",
    replace: "",
    tests: ["tests/sim/cluster/leases/expiry_test.ts"],
    filter: "late handover",
    seeds: "leases",
  },
  {
    name: "a redrive takes a leased last attempt",
    file: "server/queues/dead_letters.ts",
    find: "parseItemName(id)?.due ?? Infinity",
    replace: "0",
    tests: ["tests/server/api/routes/queues/queue_moves_test.ts"],
    seeds: "queues",
  },
];

/** Each mutant with its unit test. */
export const combinedBugs: readonly PlantedBug[] = bugs.map((bug) => ({
  ...bug,
  name: `combined: ${bug.name}`,
}));

/** Each mutant with the simulator's first seeds. */
export const simulatedCombinedBugs: readonly PlantedBug[] = bugs.map((bug) => ({
  ...bug,
  name: `simulated combined: ${bug.name}`,
  tests: ["tests/mutation/first_seeds.ts"],
  filter: bug.seeds,
}));
