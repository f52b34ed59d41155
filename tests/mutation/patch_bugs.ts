/**
 * Mutants of patches and the other edits.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const routes = ["tests/server/routes/keys/patch_test.ts"];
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
    name: "patch: every append parses its whole value",
    file: "server/routes/keys/append_warnings.ts",
    find: "allowance.parsedBytes -= value.bytes.length;",
    replace: "",
    tests: ["tests/server/routes/keys/append_warnings_test.ts"],
  },
  {
    name: "patch: a returned document has no place among the reads of several shards",
    file: "sharding/shard/commands/part.ts",
    find: 'resultOf(mutation) === "document"',
    replace: "false",
    tests: ["tests/sharding/router/edits_test.ts"],
  },
];
