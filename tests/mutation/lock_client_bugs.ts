/**
 * Mutants of the client's locks, which the simulator's lock and election clients detect.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const lockTests = ["tests/sim/cluster/locks/lock_clients_test.ts"];

/** Every one of them. */
export const lockClientBugs: readonly PlantedBug[] = [
  {
    name: "lock client: a holder's signal aborts after its TTL",
    file: "client/renewal.ts",
    find: "const trustedShare = 0.9;",
    replace: "const trustedShare = 1.1;",
    tests: lockTests,
    filter: "one holder",
  },
  {
    name: "lock client: a new candidate ignores the queue",
    file: "client/lock.ts",
    find: "    if (!blocker) {",
    replace: "    if (!blocker || !queue.hasJoined) {",
    tests: lockTests,
    filter: "lead in order",
  },
];
