/**
 * Bugs that are easy to make in the entries of indexes, their builds, and declarations.
 *
 * @module
 */
import type { PlantedBug } from "./bite.ts";

const maintenance = ["tests/sharding/shard/index/maintenance_test.ts"];
const build = ["tests/sharding/shard/commands/build_test.ts"];
const declare = ["tests/sharding/shard/commands/declare_test.ts"];

/** The table. */
export const indexBugs: readonly PlantedBug[] = [
  {
    name: "an expired key that is written anew keeps its old entry",
    file: "sharding/shard/index/entries.ts",
    find: "if (due === Infinity) return lasting[flags];",
    replace: "if (due > 0) return lasting[flags];",
    tests: maintenance,
  },
  {
    name: "an entry keeps the expiry of the value before",
    file: "sharding/shard/index/maintenance.ts",
    find: "before?.due === after.due && ",
    replace: "",
    tests: maintenance,
  },
  {
    name: "a field that is set to b and back to a loses its entry",
    file: "sharding/shard/index/maintenance.ts",
    find: "if (isValueSame && old.keys.includes(entry)) continue;",
    replace: "if (isValueSame && store.entry(entry, version) !== undefined) continue;",
    tests: maintenance,
  },
  {
    name: "a deleted key keeps its entries",
    file: "sharding/shard/commit.ts",
    find: "this.#index(key, undefined, version);\n    store.write(",
    replace: "store.write(",
    tests: maintenance,
  },
  {
    name: "a transaction that is settled writes no entries",
    file: "sharding/shard/commit.ts",
    find: "this.#index(key, settled, version);",
    replace: "",
    tests: maintenance,
  },
  {
    name: "a build overwrites a newer write",
    file: "sharding/shard/commands/build.ts",
    find: "end: step.end, version });",
    replace: "end: step.end, version: index.version });",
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
    file: "sharding/shard/declarations.ts",
    find: "positions.sort().at(0)",
    replace: "positions.sort().at(-1)",
    tests: ["tests/sharding/shard/declarations_test.ts"],
  },
  {
    name: "a version is closed above a declaration that is not settled",
    file: "sharding/shard/locks.ts",
    find: "keys: new Map(), hasWrites };",
    replace: "keys: new Map(), hasWrites: false };",
    tests: declare,
  },
  {
    name: "a restart forgets the declaration of a lock",
    file: "sharding/shard/locks.ts",
    find: "writer, range, ...declared };",
    replace: "writer, range };",
    tests: declare,
  },
];
