/**
 * Planted bugs in the list of conflicts, in decisions about them, and in their policies.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

/** Every one of them. */
export const conflictsBugs: readonly PlantedBug[] = [
  {
    name: "conflicts: a dismissed conflict stays on the other clusters",
    file: "sharding/shard/commands/resolve.ts",
    find: "isTold: true",
    replace: "isTold: false",
    tests: ["tests/sharding/shard/commands/resolve_test.ts"],
  },
  {
    name: "conflicts: a dismissed amount comes back with its next addition",
    file: "sharding/shard/commands/resolve.ts",
    find: "isRunning ? before.writes : without",
    replace: "false ? before.writes : without",
    tests: ["tests/sharding/shard/commands/resolve_test.ts"],
  },
  {
    name: "conflicts: a lost write is taken away from its home",
    file: "sharding/shard/commands/resolve.ts",
    find: 'refusal.reason === "not_home"',
    replace: 'refusal.reason === "linked"',
    tests: ["tests/sharding/shard/commands/resolve_test.ts"],
  },
  {
    name: "conflicts: a page of conflicts skips what a placed shard has more",
    file: "sharding/shard/conflicts/conflicts.ts",
    find: "Math.min(limit, ...ends)",
    replace: "limit",
    tests: ["tests/sharding/shard/conflicts/conflicts_test.ts"],
  },
  {
    name: "conflicts: every watch hears of conflicts",
    file: "sharding/shard/watch/event.ts",
    find: "withConflicts !== true",
    replace: "withConflicts === false",
    tests: ["tests/sharding/shard/conflicts/conflicts_test.ts"],
  },
  {
    name: "conflicts: a watch on placed shards hears of the conflicts that another wants",
    file: "sharding/router/pulled_changes.ts",
    find: "member.request.withConflicts !== true",
    replace: "member.request.withConflicts === false",
    tests: ["tests/sharding/shard/conflicts/conflicts_test.ts"],
  },
  {
    name: "conflicts: a decision is told as a new conflict",
    file: "sharding/shard/watch/event.ts",
    find: "decodeMarker(marker.bytes).hasNew",
    replace: "decodeMarker(marker.bytes).lostCount > 0",
    tests: ["tests/sharding/shard/conflicts/conflicts_test.ts"],
  },
  {
    name: "conflicts: a delete that another shard has committed names no cluster",
    file: "sharding/shard/commands/commit.ts",
    find: "write.writer ?? writer",
    replace: "writer",
    tests: ["tests/sharding/shard/conflicts/conflicts_test.ts"],
  },
  {
    name: "conflicts: a read that has waited does not tell of conflicts",
    file: "server/api/routes/keys/key_wait.ts",
    find: "found.hasConflicts === undefined",
    replace: "found.hasConflicts !== true",
    tests: ["tests/server/api/routes/keys/conflicts_test.ts"],
  },
  {
    name: "conflicts: a longer prefix takes keys from their home",
    file: "server/links/policies.ts",
    find: "prefix.startsWith(one.prefix)",
    replace: "prefix === one.prefix",
    tests: ["tests/server/links/policies_test.ts"],
  },
];
