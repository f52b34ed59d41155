/**
 * Bugs that are easy to make in what operators have of indexes.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const check = {
  file: "sharding/shard/maintenance/check.ts",
  tests: ["tests/sharding/shard/maintenance/check_test.ts"],
};
const routes = {
  file: "server/api/routes/admin/indexes.ts",
  tests: ["tests/server/api/routes/admin/indexes_test.ts"],
};

/** The table. */
export const indexAdminBugs: readonly PlantedBug[] = [
  {
    ...check,
    name: "the check of an index wants no entries before the position of its build",
    find: "isBuiltFor(index, key);",
    replace: "index.wholeVersion !== 0;",
  },
  {
    ...check,
    name: "the check of an index takes any entry of a key that is there",
    find: "entries?.keys.includes(entry)",
    replace: "entries !== undefined",
  },
  {
    ...check,
    name: "the check of an index believes its cursor over keys after a late write",
    find: "const envelope = this.#get(cursor.key);",
    replace: "const envelope = seen;",
  },
  {
    ...check,
    name: "the check of an index believes its cursor over entries after a late write",
    find: " || this.#get(entry) === undefined",
    replace: "",
  },
  {
    name: "the check of an index in a closed folder leaves out the log",
    file: "server/node/index_check.ts",
    find: "termOf(index) === term",
    replace: "termOf(index) !== term",
    tests: ["tests/server/node/index_check_test.ts"],
  },
  {
    ...routes,
    name: "the job of an index is done before its build",
    find: "if (index.wholeVersion !== 0) return",
    replace: "return",
  },
  {
    ...routes,
    name: "the job of an index fails when a shard has no leader",
    find: "error instanceof ShardError ? undefined : Promise.reject(error)",
    replace: "Promise.reject(error)",
  },
  {
    name: "the size of an index counts every replica",
    file: "server/node/index_figures.ts",
    find: "...fullest.values()",
    replace: "...own",
    tests: ["tests/server/node/index_figures_test.ts"],
  },
];
