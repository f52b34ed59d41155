/**
 * Bugs in key caches, multi-gets, and the use of what index entries prove.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const gets = ["tests/storage/reads/multi_get_test.ts"];
const queries = ["tests/server/api/routes/keys/query_coverage_test.ts"];
const step = { file: "sharding/shard/query/examiner.ts", tests: queries };
const page = {
  file: "server/formats/page_json.ts",
  tests: ["tests/server/formats/page_json_test.ts"],
};

/** The table. */
export const lookupBugs: readonly PlantedBug[] = [
  {
    name: "lookups: a key cache takes the first key of a block for its newest entry",
    file: "storage/cache/key_cache.ts",
    find: "let previous = cursor.key;",
    replace: 'let previous = "";',
    tests: gets,
  },
  {
    name: "lookups: a get takes a cached entry above its version",
    file: "storage/reads/sstable_reader.ts",
    find: " && newest.version <= version",
    replace: "",
    tests: gets,
  },
  {
    name: "lookups: a multi-get passes a table whose key cache lacks a key",
    file: "storage/reads/multi_get.ts",
    find: "table.mayContain(key)",
    replace: "table.findCached(key, hashOfKey(key))",
    tests: gets,
  },
  {
    name: "lookups: a multi-get returns expired and dropped values",
    file: "storage/engine.ts",
    find: "this.#ifLive(keys[place], version, found)",
    replace: "found?.kind === EntryKind.value ? found : undefined",
    tests: gets,
  },
  {
    name: "lookups: a multi-get reads below the horizon",
    file: "storage/engine.ts",
    find: "if (version < this.#memtables.largestHorizon) return [];",
    replace: "",
    tests: gets,
  },
  {
    name: "lookups: blocks are evicted while key caches stay",
    file: "storage/cache/block_cache.ts",
    find: "if (this.#isFull || this.#sizeBytes + chargeBytes <= this.capacityBytes) break;",
    replace: "break;",
    tests: gets,
  },
  {
    name: "lookups: key caches displace blocks while reads mostly miss",
    file: "storage/cache/block_cache.ts",
    find: "isHot && this.#spendHits()",
    replace: "this.#spendHits()",
    tests: gets,
  },
  {
    name: "lookups: a prefix with entries only in a memtable seems vacant",
    file: "storage/lsm/engine_reads.ts",
    find: "if (memtables.all.some((memtable) => hasEntry(memtable.cursor()))) return false;",
    replace: "",
    tests: gets,
  },
  {
    name: "lookups: a value outside a batch is read at another version",
    ...step,
    find: "treeKeyOf(key), this.#step.at)",
    replace: "treeKeyOf(key), Number.MAX_SAFE_INTEGER)",
  },
  {
    name: "lookups: a key with an array counts in the group of one entry",
    ...step,
    find: "if (!hasSeveral) return this.#countGrouped(",
    replace: "return this.#countGrouped(",
  },
  {
    name: "lookups: a value that lacks a field is taken for a document",
    ...step,
    find: "field.length > 0 && !isNegated",
    replace: "field.length > 0",
    filter: "negated condition",
  },
  {
    name: "lookups: the matches of overflow entries are not sorted",
    ...step,
    find: " && !this.#hasOddMatch",
    replace: "",
    tests: ["tests/server/api/routes/keys/query_plans_test.ts", ...queries],
  },
  {
    name: "lookups: a page copies the line breaks of a matched document",
    ...page,
    find: 'kind === "control" || ',
    replace: "",
  },
];
