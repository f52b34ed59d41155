/**
 * Planted bugs with which a leaderless shard blocks keys in other shards, or a transaction outlives its read locks.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const outage = "tests/sim/cluster/leaderless_shard_test.ts";
const probes = "tests/sharding/router/shard_probes_test.ts";
const expiry = "tests/sharding/shard/commands/read_lock_expiry_test.ts";

/** Bugs that the simulator's leaderless shard reveals. */
export const leaderlessShardBugs: readonly PlantedBug[] = [
  {
    name: "leaderless: locks wait for a leaderless shard",
    file: "sharding/router/shard_probes.ts",
    find: "else reject(unresponsive());",
    replace: "",
    more: [{
      file: "sharding/router/shard_probes.ts",
      find: "if (isLeaderless || this.#suspects.has(group)) return shards[shard];",
      replace: "",
    }],
    tests: [outage],
  },
  {
    name: "leaderless: a range lock outlives its home shard",
    file: "sharding/shard/commands/locks.ts",
    find: "if (hasReadLocks(held, version)) {",
    replace: "{",
    tests: [outage],
  },
  {
    name: "leaderless: a read lock outlives its home shard",
    file: "sharding/shard/commands/locks.ts",
    find: "(kind !== LockKind.read || hasReadLocks(held, version))",
    replace: "true",
    tests: [outage],
  },
  {
    name: "leaderless: locks wait for a transaction in doubt",
    file: "sharding/shard/replica/proposer.ts",
    find: "locks.isBlockedInDoubt(touched, replica.versionNow)",
    replace: "false",
    tests: [outage],
  },
  {
    name: "leaderless: a session waits for a key in doubt",
    file: "sharding/shard/replica/read_gate.ts",
    find: "if (isHeldBack) await",
    replace: "if (false) await",
    tests: [outage],
  },
];

/** Bugs of the same mechanisms that only directed tests reveal. */
export const lockExpiryBugs: readonly PlantedBug[] = [
  {
    name: "read locks: a commit outlasts its read locks",
    file: "sharding/shard/commands/across.ts",
    find: "Math.min(earliest, due), readsExpireAt);",
    replace: "Math.min(earliest, due), Infinity);",
    tests: [expiry],
  },
  {
    name: "read locks: a member outlasts its read locks",
    file: "sharding/shard/commands/round.ts",
    find: "Math.min(earliest, due), readsExpireAt);",
    replace: "Math.min(earliest, due), Infinity);",
    tests: [expiry],
  },
  {
    name: "read locks: a restart forgets when read locks expire",
    file: "sharding/shard/commands/locks.ts",
    find: "if (attempt.readsExpireAt !== undefined) {",
    replace: "if (false) {",
    tests: [expiry],
  },
  {
    name: "read locks: a range delete passes a stamped key in doubt",
    file: "sharding/shard/commands/locks.ts",
    find: " || held.keys.has(stampedKey(key, held.version))",
    replace: "",
    tests: [expiry],
  },
  {
    name: "read locks: a short deadline leaves no suspicion",
    file: "sharding/router/shard_probes.ts",
    find: "if (isRetryable(error)) this.#suspects.add(shard.group);",
    replace: "",
    tests: [probes],
  },
  {
    name: "read locks: a merge without a worker stays ceded",
    file: "sharding/resharding/resharder.ts",
    find: "const workerlessMsMin = 5_000;",
    replace: "const workerlessMsMin = Infinity;",
    tests: [outage],
    filter: "a merge",
  },
];
