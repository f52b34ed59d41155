/**
 * Bugs that are easy to make in plans, and in reads through indexes.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const sizes = ["tests/storage/reads/range_size_test.ts"];
const planner = ["tests/sharding/shard/query/planner_test.ts"];
const plans = ["tests/server/api/routes/keys/query_plans_test.ts"];
const tenants = ["tests/server/api/routes/keys/query_tenants_test.ts"];
const isolation = ["tests/server/api/routes/keys/query_isolation_test.ts"];
const work = ["tests/server/api/routes/keys/query_tenant_work_test.ts"];
const odd = { tests: plans, filter: "as a scan does" };

/** The table. */
export const plannerBugs: readonly PlantedBug[] = [
  {
    name: "a neighbor's arrays change a tenant's plan",
    file: "sharding/shard/query/planner.ts",
    find: "withOwnArrays(index, request, source, confinement?.within)",
    replace: "index",
    tests: tenants,
  },
  {
    name: "a tenant's arrays have no markers",
    file: "sharding/shard/indexes/entries.ts",
    find: "arrayFields !== 0 && index.tail !== undefined",
    replace: "false",
    tests: tenants,
  },
  {
    name: "a tenant reads the entry of the key that is named like its folder",
    file: "sharding/shard/query/confined_store.ts",
    find: "inner.isValid && isEntryOf(inner.key, skipped.key)",
    replace: "false",
    tests: tenants,
  },
  {
    name: "a tenant's estimates come from the blocks that it shares",
    file: "sharding/shard/query/planner.ts",
    find: "this.#counts ??= within === undefined",
    replace: "this.#counts ??= true",
    tests: isolation,
  },
  {
    name: "a tenant's plan is chosen from the first counts",
    file: "sharding/shard/query/confined_counts.ts",
    find: "examinedCount < countMax || countMax >= manyKeysCount",
    replace: "true",
    tests: work,
  },
  {
    name: "a trial takes every entry for a match",
    file: "sharding/shard/query/trial.ts",
    find: "if (this.#isMatch(this.#cursor))",
    replace: "if (true)",
    tests: work,
  },
  {
    name: "a probe finds no arrays",
    file: "sharding/shard/query/own_arrays.ts",
    find: "found |= entriesOf(",
    replace: "found &= entriesOf(",
    tests: tenants,
  },
  {
    name: "the range count forgets the memtable",
    file: "storage/reads/range_size.ts",
    find:
      "    ...memtables.map((memtable) => memtable.sizeBetween(range.start, range.end, droppedThrough)),\n",
    replace: "",
    tests: sizes,
  },
  {
    name: "the range count takes no delete back",
    file: "storage/reads/range_size.ts",
    find: "if (oldestKind === EntryKind.tombstone) count--;",
    replace: "",
    tests: sizes,
  },
  {
    name: "an index serves a version before it was whole",
    file: "sharding/shard/model/declarations.ts",
    find: "wholeVersion > 0 && wholeVersion <= version",
    replace: "wholeVersion > 0",
    tests: plans,
  },
  {
    name: "an index serves keys outside its prefix",
    file: "sharding/shard/query/planner.ts",
    find: ".map((index) => indexOver(index, keySpans))",
    replace: "",
    tests: planner,
  },
  {
    name: "the planner takes matches for evenly spread",
    file: "sharding/shard/query/planner.ts",
    find: "if (this.#isAllMet(path)) return wantedCount;",
    replace: "if (count > 0) return evenCount;",
    tests: planner,
  },
  {
    name: "a count through an index takes an object for no value",
    file: "sharding/shard/query/coverage.ts",
    find: " && !one.isNegated",
    replace: "",
    ...odd,
  },
  {
    name: "two conditions on an array need one element for both",
    file: "sharding/shard/query/path.ts",
    find: "hasArrays(place) && own.length > 1",
    replace: "false",
    ...odd,
  },
  {
    name: "an array gives the order by the elements that meet a condition",
    file: "sharding/shard/query/path.ts",
    find: " || (hasArrays(place) && place < narrowedCount)",
    replace: "",
    ...odd,
  },
  {
    name: "a key with an array is found once for each element",
    file: "sharding/shard/query/examiner.ts",
    find: "if (!isFirstOf(path, entry.key, { all: keys, spans: this.#risingSpans })) return false;",
    replace: "",
    ...odd,
  },
  {
    name: "a query through an index leaves the odd keys out",
    file: "sharding/shard/query/path_cursor.ts",
    find: "if (odd !== undefined) yield this.#plain(odd, false);",
    replace: "",
    ...odd,
  },
  {
    name: "a falling order through an index has its ties by falling key",
    file: "sharding/shard/query/path_cursor.ts",
    find: ".sort((left, right) => compareParts(falling, left.parts, right.parts));",
    replace: ";",
    tests: ["tests/sharding/shard/query/path_cursor_test.ts"],
  },
  {
    name: "a tie scan repeats the matches that the index has given",
    file: "sharding/shard/query/run.ts",
    find: "take(result, progress.tieScan !== noTieScan);",
    replace: "take(result, false);",
    tests: ["tests/sharding/shard/query/ties_test.ts"],
  },
  {
    name: "a query answers from an index that was dropped",
    file: "sharding/shard/query/run.ts",
    find: "if (mustRestart) return",
    replace: "if (false) return",
    tests: plans,
  },
  {
    name: "a query reads an index at a version that is not kept",
    file: "sharding/shard/query/step.ts",
    find: "  const held = hold();\n",
    replace: "  const held = { isEnded: false, release() {} };\n",
    tests: plans,
  },
  {
    name: "an index shows keys outside the range",
    file: "sharding/shard/query/examiner.ts",
    find: "if (this.#keys !== undefined && !this.#isInRange(treeKeyOf(key))) return false;",
    replace: "",
    ...odd,
  },
  {
    name: "an upper bound on a segment loses shorter segments",
    file: "sharding/shard/query/key_spans.ts",
    find: 'one <= "/" ? [at] : []',
    replace: "[]",
    tests: ["tests/sharding/shard/query/key_spans_test.ts"],
  },
  {
    name: "a stream through an index without the order of keys gets nowhere",
    file: "server/api/routes/keys/query.ts",
    find: 'this.#index = "";',
    replace: 'this.#index ??= "";',
    tests: plans,
  },
  {
    name: "a second page through an index is read at another version",
    file: "sharding/shard/query/examiner.ts",
    find: "version: this.#step.at,",
    replace: "version: Number.MAX_SAFE_INTEGER,",
    ...odd,
  },
];
