/**
 * Mutants that show only at a particular size, arrangement or point of interruption.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

/** Each is caught by a test that enumerates or draws that dimension. */
export const cornerCaseBugs: readonly PlantedBug[] = [
  {
    name: "corner case: the key cache bounds the size of a value instead of its end",
    file: "storage/cache/key_cache.ts",
    find: "|| valueEnd > valueEndMax",
    replace: "|| valueEnd - valueStart > valueEndMax",
    tests: ["tests/storage/cache/key_cache_test.ts"],
  },
  {
    name: "corner case: a nested table shortens the range of the table around it",
    file: "storage/env/collections.ts",
    find: "else if (last.end < end) result",
    replace: "else result",
    tests: ["tests/storage/mvcc/collect_ranges_test.ts"],
  },
  {
    name: "corner case: an expired batch releases its readers before earlier entries",
    file: "consensus/group/proposals.ts",
    find: "this.#passReaders(batch);\n      return this.#recycle(batch);",
    replace: "return this.#recycle(batch);",
    tests: ["tests/consensus/group/proposals_model_test.ts"],
  },
  {
    name: "corner case: a split resumes at the position of its first target",
    file: "sharding/resharding/shard_copy.ts",
    find: "starts.toSorted()[0]",
    replace: "starts.find((start) => start !== undefined)",
    tests: ["tests/sharding/resharding/interrupted_copy_test.ts"],
  },
  {
    name: "corner case: a promotion overlooks a partition drop",
    file: "storage/archive/archive_route.ts",
    find: "|| route.changes ||",
    replace: "|| route.changes?.declarations.length ||",
    tests: ["tests/server/backup/standby/promotion_check_test.ts"],
  },
  {
    name: "corner case: a log segment claims versions whose idempotency records it lacks",
    file: "sharding/backup/log_reader.ts",
    find: "{ ...part, ...found }",
    replace: "{ ...part, records: found?.records }",
    tests: ["tests/server/backup/archiving/log_parts_test.ts"],
  },
  {
    name: "corner case: a receiver counts the writes beyond its cut of a page as seen",
    file: "server/links/taker.ts",
    find: "within(theirs, [{ end }])",
    replace: "within(theirs, [{ end: page.end }])",
    tests: ["tests/server/links/page_cuts_test.ts"],
  },
  {
    name: "corner case: a redrive does not check that a job ID is still free",
    file: "server/queues/dead_letters.ts",
    find: "checks.push({ key: recordKey(",
    replace: "if (holder.record) checks.push({ key: recordKey(",
    tests: ["tests/server/queues/races_test.ts"],
  },
];
