/**
 * Bugs that are easy to make in queries.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const random = ["tests/server/api/routes/keys/query_random_test.ts"];
const routes = ["tests/server/api/routes/keys/query_test.ts"];

/** The table. */
export const queryBugs: readonly PlantedBug[] = [
  {
    name: "a query shows a second page at another version",
    file: "server/api/routes/keys/query.ts",
    find: "isExplained, snapshot, ...start };",
    replace: "isExplained, ...start };",
    tests: random,
  },
  {
    name: "the cursor of a query forgets its conditions",
    file: "server/api/routes/keys/range.ts",
    find: "query: text && parseQuery(text),",
    replace: "query: text && parseQuery({ ...text, where: [] }),",
    tests: random,
  },
  {
    name: "the next page of a query with an order repeats the last entry",
    file: "sharding/shard/query/examiner.ts",
    find: "rank, after) <= 0",
    replace: "rank, after) < 0",
    tests: random,
  },
  {
    name: "a query puts entries without a value first in a falling order",
    file: "sharding/shard/query/ranking.ts",
    find: "compareIn(order[place].isFalling, left.values[place], right.values[place])",
    replace:
      "(order[place].isFalling ? -1 : 1) * compareValues(left.values[place], right.values[place])",
    tests: random,
  },
  {
    name: "a query overlooks a name that is written with an escape",
    file: "sharding/shard/documents/filter.ts",
    find: 'return bytes.includes("\\\\");',
    replace: "return false;",
    tests: ["tests/sharding/shard/documents/filter_test.ts", ...random],
  },
  {
    name: "a query finds fields that all objects inherit",
    file: "sharding/shard/documents/fields.ts",
    find: "Object.hasOwn(item, field[nameCount])",
    replace: "field[nameCount] in item",
    tests: ["tests/sharding/shard/documents/fields_test.ts", ...random],
  },
  {
    name: "a query returns entries before a slower shard has come as far",
    file: "sharding/shard/query/run.ts",
    find: "if (isPast(bar, progress)) open.delete(progress);",
    replace: "open.delete(progress);",
    tests: ["tests/sharding/shard/query/run_test.ts"],
  },
  {
    name: "a query asks only the first placed shard",
    file: "sharding/shard/reads/query.ts",
    find: "runQuery(range, options, { lanes, clock })",
    replace: "runQuery(range, options, { lanes: lanes.slice(0, 1), clock })",
    tests: ["tests/sharding/router/placed_reads_test.ts"],
  },
  {
    name: "a query that was stopped answers with a part",
    file: "server/api/routes/keys/query.ts",
    find: "  if (found.stoppedBy !== undefined) await checkWhole(exchange, request, found);\n",
    replace: "",
    tests: routes,
  },
  {
    name: "the stream of a query keeps its memory",
    file: "server/api/routes/keys/range_stream.ts",
    find: "unanswered.defer(() => pieces.end?.());",
    replace: "",
    tests: routes,
  },
  {
    name: "totals: long numbers are added as doubles",
    file: "sharding/shard/query/totals_input.ts",
    find: "const texts = spelled && gatherItems(field, spelled, same);",
    replace: "const texts = spelled && items;",
    tests: ["tests/sharding/shard/query/field_scanner_test.ts"],
  },
  {
    name: "a scan of a document takes both values of a repeated name",
    file: "sharding/shard/query/field_scanner.ts",
    find: "if ((named & seen) !== 0) return declined;",
    replace: "",
    tests: ["tests/sharding/shard/query/field_scanner_test.ts"],
  },
  {
    name: "totals: a sum of short numbers leaves the safe integers",
    file: "sharding/shard/query/exact_sum.ts",
    find: "if (Math.abs(this.#pending) > 2 ** 52) this.#carry();",
    replace: "",
    tests: ["tests/sharding/shard/query/field_scanner_test.ts"],
  },
  {
    name: "totals: an index that meets the conditions skips the values",
    file: "sharding/shard/query/coverage.ts",
    find: " || query.totals?.measures.length",
    replace: "",
    tests: ["tests/server/api/routes/keys/query_coverage_test.ts"],
  },
  {
    name: "shard by shard: a total resumes at the last key of another shard",
    file: "sharding/shard/query/step.ts",
    find: "if (examiner.examinedCount > countBefore) last",
    replace: "last",
    tests: ["tests/sharding/shard/query/shard_by_shard_test.ts"],
  },
  {
    name: "shard by shard: a total ends at a shard that was split",
    file: "sharding/shard/query/run.ts",
    find: " || result.isShardLost === true",
    replace: "",
    tests: ["tests/sharding/shard/query/shard_by_shard_test.ts"],
  },
];
