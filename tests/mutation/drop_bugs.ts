/**
 * Bugs that are easy to make in drops.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const merges = ["tests/storage/compaction/dropped_test.ts"];
const cursors = ["tests/storage/mvcc/leaping_cursor_test.ts"];

/** The table. */
export const dropBugs: readonly PlantedBug[] = [
  {
    name: "a drop hides later writes",
    file: "storage/engine.ts",
    find: "found.version <= hiddenThrough(drops, key, version)",
    replace: "0 < hiddenThrough(drops, key, version)",
    tests: merges,
  },
  {
    name: "a drop hides keys from lists of before",
    file: "storage/engine.ts",
    find: ".filter(({ version }) => version <= range.version);",
    replace: ";",
    tests: merges,
  },
  {
    name: "a drop leaves the entries of its keys",
    file: "storage/mvcc/drops.ts",
    find: "if (treeKey[0] === indexSpace) {",
    replace: "if (false) {",
    tests: cursors,
  },
  {
    name: "a cursor leaps over a write after the drop",
    file: "storage/mvcc/leaping_cursor.ts",
    find: "if (drop.version < newestVersion) return undefined;",
    replace: "",
    tests: cursors,
  },
  {
    name: "a leaf of a memtable forgets its later writes when it is split",
    file: "storage/memtable/key_tree.ts",
    find: "if (!isLast) right.newestVersion = leaf.newestVersion;",
    replace: "",
    tests: cursors,
  },
  {
    name: "the commands behind a drop in its entry miss it",
    file: "sharding/shard/commands/commit.ts",
    find: "this.store.heedDrops(dropsOf(horizons));",
    replace: "",
    tests: ["tests/sharding/shard/commands/declare_test.ts"],
  },
  {
    name: "VACUUM takes an entry before its key",
    file: "storage/mvcc/collect.ts",
    find: "? keyOfOwner(key) : key",
    replace: "? key : key",
    filter: "An entry stays",
    tests: merges,
  },
  {
    name: "a removal drops a tenant while its write is in flight",
    file: "server/api/routes/tenants/removal.ts",
    find: "if (awaited.size === 0) return",
    replace: "if (awaited.size >= 0) return",
    filter: "in flight",
    tests: ["tests/server/api/routes/tenants/tenants_test.ts"],
  },
  {
    name: "VACUUM takes dropped keys within the retention",
    file: "storage/mvcc/collect.ts",
    find: "key, this.#horizon);",
    replace: "key, versionMax);",
    tests: merges,
  },
  {
    name: "a tree forgets a drop that still hides entries",
    file: "storage/compaction/dropped.ts",
    find: "keeperOf(drop) === undefined",
    replace: "true",
    tests: merges,
  },
  {
    name: "a repair brings dropped keys back",
    file: "storage/engine.ts",
    find: "horizons && isPassed(drop, horizons)",
    replace: "false",
    filter: "A repair",
    tests: merges,
  },
  {
    name: "a split brings dropped keys back",
    file: "sharding/resharding/shard_copy.ts",
    find: "if (!isLast) await this.#tellDrops();",
    filter: "Dropped keys",
    replace: "",
    tests: ["tests/sharding/resharding/shard_copy_test.ts"],
  },
];
