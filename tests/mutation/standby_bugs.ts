/**
 * Planted bugs of clusters that take their data from an archive.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const importing = {
  file: "sharding/shard/commands/import.ts",
  tests: ["tests/sharding/shard/commands/import_test.ts"],
};
const replica = {
  file: "sharding/shard/replica/replica.ts",
  tests: ["tests/sharding/shard/replica/replica_test.ts"],
};
const follower = {
  file: "server/backup/standby/step_import.ts",
  tests: ["tests/server/backup/standby/archive_follower_test.ts"],
};
const continuity = ["tests/server/backup/switchover/replayed_history_test.ts"];

/** Every one of them. */
export const standbyBugs: readonly PlantedBug[] = [
  {
    ...follower,
    name: "a watch that resumes on the successor skips the replayed commits",
    find: "if (write.version > cut) await changes?.add(write);",
    replace: "",
    tests: continuity,
  },
  {
    ...follower,
    name: "the successor accepts a duplicate of a replayed value",
    find: "claimWrites(enforced, write)",
    replace: "claimWrites([], write)",
    tests: continuity,
  },
  {
    ...importing,
    name: "a watch crosses what a standby has replayed before its upgrade",
    find: "Math.min(historyFrom, position)",
    replace: "0",
    tests: continuity,
  },
  {
    ...importing,
    name: "an import that comes twice brings back what was deleted since",
    find: "if (command.number <= lastNumber) return commit.committed();",
    replace: "",
  },
  {
    ...importing,
    name: "a worker that was replaced goes on importing",
    find: " || command.worker < following.worker",
    replace: "",
  },
  {
    ...importing,
    name: "a later worker writes older versions over newer ones",
    find: "if (newest !== undefined && newest.version >= version) return false;",
    replace: "if (newest !== undefined && newest.version === version) return false;",
  },
  {
    ...importing,
    name: "an import comes before its versions have passed",
    find: "command.to >= commit.version || ",
    replace: "",
  },
  {
    ...importing,
    name: "a standby is promoted with a part of a step",
    find: "if (target > position) return refused;",
    replace: "",
  },
  {
    name: "a cluster with keys of clients takes an archive over them",
    file: "sharding/shard/commands/commit.ts",
    find: "    this.following = undefined;\n    this.#changes.begin",
    replace: "    this.#changes.begin",
    tests: importing.tests,
  },
  {
    ...replica,
    name: "readers of a standby see a part of a step",
    find: "isFollowing(this.#following) ? this.#following.position",
    replace: "isFollowing(this.#following) ? this.#following.target",
  },
  {
    ...replica,
    name: "VACUUM drops what another shard of a standby still shows",
    find: "(this.#following?.whole ?? Infinity) + 1",
    replace: "(this.#following?.position ?? Infinity) + 1",
  },
  {
    name: "each shard of a standby shows what it has, whatever the others have",
    file: "sharding/shard/replica/standby_gate.ts",
    find: "return this.#isStandby ? this.#whole(options, key) : gate.version(options, key);",
    replace: "return gate.version(options, key);",
    tests: ["tests/sharding/shard/replica/standby_gate_test.ts"],
  },
  {
    ...follower,
    name: "keys that were deleted in a gap stay in a standby",
    file: "server/backup/standby/step_writes.ts",
    find: "await add({ ...importedName(key), ...tombstone, version: first.to });",
    replace: "",
  },
  {
    name: "a promoted cluster begins below the versions that the old one has given",
    file: "server/backup/standby/shard_release.ts",
    find: "const last = Math.max(now, firstVersionAfter(newest, now) - 1 - waited);",
    replace: "const last = now;",
    tests: ["tests/server/backup/standby/standby_test.ts"],
    filter: "begins far above",
  },
  {
    name: "a node that has not heard of a promotion goes on showing the data of before",
    file: "sharding/shard/replica/standby_gate.ts",
    find: 'if (kind !== "eventual") {',
    replace: "if (kind === undefined && key === undefined) {",
    tests: ["tests/sharding/shard/replica/standby_gate_test.ts"],
  },
  {
    ...follower,
    name: "a promotion that a new worker meets is taken for keys of clients",
    file: "server/backup/standby/shard_release.ts",
    find: "if (following !== undefined || abandoned === undefined) continue;",
    replace: "continue;",
  },
  {
    ...follower,
    name: "a value of a later version stops all nodes of a standby",
    file: "server/backup/standby/shard_imports.ts",
    find:
      "if (kind === EntryKind.value && entry === undefined) valueBodyStart(value, 0, value.length);",
    replace: "",
  },
  {
    name: "a repeated step leaves holes in the history",
    file: "server/backup/standby/replay_steps.ts",
    find: "isRepeated: target > position",
    replace: "isRepeated: false",
    tests: ["tests/server/backup/standby/archive_follower_test.ts"],
  },
  {
    name: "a fault after the first check of a promotion loses writes",
    file: "server/backup/standby/promotion_run.ts",
    find: "refusal === undefined ? { leftBehind } : { refusal }",
    replace: "{ leftBehind }",
    tests: ["tests/server/backup/standby/promotion_run_test.ts"],
    filter: "last segment disappears",
  },
  {
    name: "an idle primary ignores the probe of a promotion",
    file: "server/backup/fencing/fencing.ts",
    find: "this.#probes.tick();",
    replace: "",
    tests: ["tests/server/backup/standby/primary_watch_test.ts"],
    filter: "beside an idle primary",
  },
];
