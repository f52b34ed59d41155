/**
 * Mutants of locks and fenced writes.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const lockTests = ["tests/sim/cluster/locks/lock_clients_test.ts"];

/** Every one of them. */
export const lockClientBugs: readonly PlantedBug[] = [
  {
    name: "lock client: a holder's signal aborts after its TTL",
    file: "client/locks/renewal.ts",
    find: "const trustedShare = 0.9;",
    replace: "const trustedShare = 1.1;",
    tests: lockTests,
    filter: "one holder",
  },
  {
    name: "lock client: a new candidate ignores the queue",
    file: "client/locks/lock.ts",
    find: "    if (!blocker) {",
    replace: "    if (!blocker || !queue.hasJoined) {",
    tests: lockTests,
    filter: "lead in order",
  },
  {
    name: "lock client: a renewal does not carry the fencing token",
    file: "client/locks/lock.ts",
    find: "      label: renewalLabelOf(token),\n",
    replace: "",
    tests: ["tests/client/locks/lock_fence_test.ts"],
    filter: "across renewals",
  },
  {
    name: "fenced writes: the renewal of any holder satisfies a check",
    file: "sharding/shard/commands/holder_check.ts",
    find: "label === renewalLabelOf(token)",
    replace: "label !== undefined",
    tests: ["tests/sharding/shard/commands/holder_check_test.ts"],
  },
  {
    name: "fenced writes: a stream of them keeps an expired lease open",
    file: "sharding/shard/leases/reaper.ts",
    find: 'if (outcome === "blocked" && isAlone)',
    replace: "if (false)",
    tests: ["tests/sim/cluster/locks/fencing_test.ts"],
    filter: "stream",
  },
];
