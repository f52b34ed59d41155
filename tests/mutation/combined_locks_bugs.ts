/**
 * Mutants of leases and locks that the simulator's ordinary seeds must catch, each with the test that catches it.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const lockTests = ["tests/sim/cluster/locks/lock_clients_test.ts"];

/** Every one of them. */
export const combinedLocksBugs: readonly PlantedBug[] = [
  {
    name: "combined: a handover shortens a renewed lease",
    file: "sharding/shard/leases/reaper.ts",
    find: " || lease.isRenewed",
    replace: "",
    tests: ["tests/sim/cluster/leases/expiry_test.ts"],
    filter: "late handover",
  },
  {
    name: "combined: a holder's signal aborts after its TTL",
    file: "client/renewal.ts",
    find: "const trustedShare = 0.9;",
    replace: "const trustedShare = 1.1;",
    tests: lockTests,
    filter: "one holder",
  },
  {
    name: "combined: a new candidate ignores the queue",
    file: "client/lock.ts",
    find: "    if (!blocker) {",
    replace: "    if (!blocker || !queue.hasJoined) {",
    tests: lockTests,
    filter: "lead in order",
  },
];
