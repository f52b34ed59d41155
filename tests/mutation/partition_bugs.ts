/**
 * Bugs that are easy to make in local partitions.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const watches = ["tests/sharding/shard/watch/hub_drops_test.ts"];
const keeper = ["tests/sharding/shard/maintenance/partition_keeper_test.ts"];
const routes = ["tests/server/api/routes/admin/partitions_test.ts"];
const verb = ["tests/server/cli/admin/partition_verb_test.ts"];

/** The table. */
export const partitionBugs: readonly PlantedBug[] = [
  {
    name: "the drop of a partition does not hide the counts",
    file: "storage/engine.ts",
    find: "dropsInside(this.#memtables.drops, range)",
    replace: "dropsInside([], range)",
    tests: routes,
  },
  {
    name: "a watch hears of a drop from every shard",
    file: "sharding/router/change_feed.ts",
    find: "change.kind !== ChangeKind.drop || shard === 0",
    replace: "true",
    tests: watches,
  },
  {
    name: "a watch hears of a drop from every placed shard",
    file: "sharding/router/pulled_changes.ts",
    find: 'kind !== "drop"',
    replace: "true",
    tests: watches,
  },
  {
    name: "a watch of one key misses the drop of its partition",
    file: "sharding/shard/watch/key_index.ts",
    find: "if (key.startsWith(prefix)) into.push(found);",
    replace: "if (key === prefix) into.push(found);",
    tests: watches,
  },
  {
    name: "a watch from the past hears of the drop of an index",
    file: "sharding/shard/watch/catch_up.ts",
    find: "prefix[0] === userSpace && ",
    replace: "",
    tests: watches,
  },
  {
    name: "a value expires after the drop of its partition",
    file: "sharding/shard/model/expiry_index.ts",
    find: "hiddenThrough(drops, treeKey, due - 1)",
    replace: "0",
    tests: watches,
  },
  {
    name: "a history shows the last drop of a partition, not the one that ended the value",
    file: "sharding/shard/reads/history.ts",
    find: "drops.findLast(",
    replace: "drops.find(",
    tests: routes,
  },
  {
    name: "a rule by number shows values of a partition after their retention",
    file: "sharding/shard/reads/history.ts",
    find: "if (entry.version <= goneVersion) return;",
    replace: "",
    tests: ["tests/sharding/shard/reads/history_test.ts"],
  },
  {
    name: "the repeated drop of a partition takes later writes",
    file: "server/api/routes/admin/partitions.ts",
    find: '{ action: "drop", prefix }, request)',
    replace: '{ action: "drop", prefix })',
    tests: routes,
  },
  {
    name: "the drop of a partition wakes who waits for a key without a value",
    file: "server/api/routes/keys/key_wait.ts",
    find: "if (isOnlyDropped && value === undefined) continue;",
    replace: "",
    tests: routes,
  },
  {
    name: "a late keeper drops a partition that its rule keeps now",
    file: "sharding/shard/model/declarations.ts",
    find: " && isTooOld(rule, partition, version);",
    replace: ";",
    tests: keeper,
  },
  {
    name: "two keepers drop a partition twice",
    file: "sharding/shard/model/declarations.ts",
    find: "drop.version > foundAt",
    replace: "false",
    tests: keeper,
  },
  {
    name: "a mirror keeps the keys of a dropped partition",
    file: "client/changes/watch.ts",
    find: "key ?? prefix",
    replace: "key",
    tests: verb,
  },
];
