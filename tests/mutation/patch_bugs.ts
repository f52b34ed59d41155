/**
 * Mutants of patches and the other edits.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const routes = ["tests/server/api/routes/keys/patch_test.ts"];
const properties = ["tests/sharding/shard/patches/patches_test.ts"];

/** Every one of them. */
export const patchBugs: readonly PlantedBug[] = [
  {
    name: "patch: an edit drops the TTL",
    file: "sharding/shard/commands/edit.ts",
    find: "lifetimeAfter(edit, current, version)",
    replace: "lifetimeAfter(edit, undefined, version)",
    tests: routes,
  },
  {
    name: "patch: the parts of a cross-shard transaction lose their rules",
    file: "sharding/shard/commands/part.ts",
    find: "return transaction.decode(reader, false, rules);",
    replace: "return transaction.decode(reader, false);",
    tests: ["tests/server/api/routes/keys/value_rules_test.ts"],
  },
  {
    name: "patch: an old merge replays by the strict rules",
    file: "sharding/shard/commands/edit.ts",
    find: "context.rules !== undefined && ",
    replace: "",
    tests: ["tests/sharding/shard/commands/write_rules_test.ts"],
  },
  {
    name: "patch: the size is checked only at the end",
    file: "sharding/shard/patches/json_patch.ts",
    find: "checkSize(sizeOf(editor.root), runningSizeBytesMax);",
    replace: "",
    tests: routes,
  },
  {
    name: "patch: a move may nest without limit",
    file: "sharding/shard/patches/json_patch.ts",
    find: "path.length > from.length ? this.#fitted(value, path) : value",
    replace: "value",
    tests: routes,
  },
  {
    name: "patch: the size still counts the duplicate names that were dropped",
    file: "sharding/shard/patches/json_patch.ts",
    find: "grownBytes !== 0",
    replace: "grownBytes > 0",
    tests: properties,
  },
  {
    name: "patch: a batch ignores the sizes of its documents",
    file: "sharding/shard/writes/batch_weights.ts",
    find: "value?.bytes.length ?? 0",
    replace: "value ? 1 : 0",
    tests: ["tests/sharding/shard/writes/batch_test.ts"],
  },
  {
    name: "patch: a returned document has no place among the reads of several shards",
    file: "sharding/shard/commands/part.ts",
    find: 'resultOf(mutation) === "document"',
    replace: "false",
    tests: ["tests/sharding/router/edits_test.ts"],
  },
];
