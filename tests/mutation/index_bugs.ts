/**
 * Bugs that are easy to make in the entries of indexes, their builds, and declarations.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const maintenance = ["tests/sharding/shard/indexes/maintenance_test.ts"];
const build = ["tests/sharding/shard/commands/build_test.ts"];
const declare = ["tests/sharding/shard/commands/declare_test.ts"];

/** The table. */
export const indexBugs: readonly PlantedBug[] = [
  {
    name: "a legacy index reads values by the exact rules",
    file: "sharding/shard/legacy/index_rules.ts",
    find: 'if (legacyRules !== "doubles") return document;',
    replace: "return document;",
    tests: ["tests/compat/compat_test.ts"],
  },
  {
    name: "a query uses an index with older rules",
    file: "sharding/shard/query/planner.ts",
    find: "index.legacyRules === undefined && ",
    replace: "",
    tests: ["tests/sharding/shard/legacy/index_upgrader_test.ts"],
  },
  {
    name: "a unique index is trusted after a forced recovery",
    file: "server/node/reconciliation_plan.ts",
    find: "(isUnique && found.some(",
    replace: "(false && found.some(",
    tests: ["tests/server/node/reconciler_test.ts"],
  },
  {
    name: "clients write under a unique index that is being revalidated",
    file: "sharding/shard/commands/recovery_fence.ts",
    find: "? validating : undefined",
    replace: "? undefined : undefined",
    tests: ["tests/server/node/reconciler_test.ts"],
  },
  {
    name: "an expired key that is written anew keeps its old entry",
    file: "sharding/shard/indexes/entries.ts",
    find: "if (due === Infinity) return lasting[flags];",
    replace: "if (due > 0) return lasting[flags];",
    tests: maintenance,
  },
  {
    name: "an entry keeps the expiry of the value before",
    file: "sharding/shard/indexes/maintenance.ts",
    find: "before?.due === after.due && ",
    replace: "",
    tests: maintenance,
  },
  {
    name: "a field that is set to b and back to a loses its entry",
    file: "sharding/shard/indexes/maintenance.ts",
    find: "if (isValueSame && old.keys.includes(entry)) continue;",
    replace: "if (isValueSame && store.entry(entry, version) !== undefined) continue;",
    tests: maintenance,
  },
  {
    name: "a deleted key keeps its entries",
    file: "sharding/shard/commands/commit.ts",
    find: "this.#index(key, undefined, version);\n    store.write(",
    replace: "store.write(",
    tests: maintenance,
  },
  {
    name: "a transaction that is settled writes no entries",
    file: "sharding/shard/commands/commit.ts",
    find: "this.#index(key, settled, version);",
    replace: "",
    tests: maintenance,
  },
  {
    name: "a build overwrites a newer write",
    file: "sharding/shard/commands/build.ts",
    find: "end: step.end, version };",
    replace: "end: step.end, version: index.version };",
    tests: build,
  },
  {
    name: "a build passes a lock",
    file: "sharding/shard/commands/build.ts",
    find: "isFull || locks.isWritten(key)",
    replace: "isFull",
    tests: build,
  },
  {
    name: "a merge of shards goes on with a build at the higher position",
    file: "sharding/shard/model/declarations.ts",
    find: "positions.sort().at(0)",
    replace: "positions.sort().at(-1)",
    tests: ["tests/sharding/shard/model/declarations_test.ts"],
  },
  {
    name: "a version is closed above a declaration that is not settled",
    file: "sharding/shard/commands/locks.ts",
    find: "keys: new Map(),\n      hasWrites,",
    replace: "keys: new Map(), hasWrites: false,",
    tests: declare,
  },
  {
    name: "a restart forgets the declaration of a lock",
    file: "sharding/shard/commands/locks.ts",
    find: "writer, range, ...declared };",
    replace: "writer, range };",
    tests: declare,
  },
  {
    name: "a transaction may write any number of entries",
    file: "sharding/shard/commands/transaction.ts",
    find: "overloadOf(overlay, commit,",
    replace: "overloadOf(noWrites, commit,",
    tests: ["tests/sharding/shard/commands/load_test.ts"],
  },
  {
    name: "the deletion of a range may remove any number of entries",
    file: "sharding/shard/commands/delete.ts",
    find: "commit.catalog.indexes.length === 0",
    replace: "commit.catalog.indexes.length >= 0",
    tests: ["tests/sharding/shard/commands/load_test.ts"],
  },
  {
    name: "an entry of the log has any number of writes under indexes",
    file: "consensus/group/proposals.ts",
    find: "batch.share += share;",
    replace: "",
    tests: ["tests/sharding/shard/commands/load_test.ts"],
  },
  {
    name: "the entries of one key may be of any size",
    file: "sharding/shard/indexes/entries.ts",
    find: "sizeBytes > entriesSizeBytesMax",
    replace: "sizeBytes < 0",
    tests: ["tests/sharding/shard/indexes/entries_test.ts"],
  },
  {
    name: "each index walks all of a long array",
    file: "sharding/shard/indexes/entries.ts",
    find: "(count += item.length) > elementCountMax",
    replace: "(count += item.length) < 0",
    tests: ["tests/sharding/shard/indexes/entries_test.ts"],
  },
  {
    name: "a smaller deletion gets the remembered refusal",
    file: "server/api/routes/keys/range.ts",
    find: "[...scope, String(limit)]",
    replace: "scope",
    tests: ["tests/server/api/routes/admin/indexes_test.ts"],
  },
];
