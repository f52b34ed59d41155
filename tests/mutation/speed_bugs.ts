/**
 * Bugs that are easy to make in the short cuts of pages and queries, and in the pace of builds.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const page = {
  file: "server/formats/page_json.ts",
  tests: ["tests/server/formats/page_json_test.ts"],
};
const step = {
  file: "sharding/shard/query/examiner.ts",
  tests: [
    "tests/sharding/shard/query/path_test.ts",
    "tests/server/api/routes/keys/query_random_test.ts",
  ],
};

const scheduler = {
  file: "consensus/group/scheduler.ts",
  tests: ["tests/consensus/group/scheduler_test.ts"],
};

/** The table. */
export const speedBugs: readonly PlantedBug[] = [
  {
    name: "scheduling: a group waits for the later timer of another",
    ...scheduler,
    find: "atMs + 1 <= this.#paceAtMs",
    replace: "this.#paceAtMs === Infinity",
  },
  {
    name: "scheduling: the pace timer forgets groups that are not due",
    ...scheduler,
    find: "this.#armPace(nextMs);",
    replace: "this.#armPace(Infinity);",
  },
  {
    name: "scheduling: a wave does not hold back the next one",
    ...scheduler,
    find: "const isOpen = this.#waveTimer === undefined;",
    replace: "const isOpen = true;",
  },
  {
    name: "scheduling: a node stays busy after a pause",
    ...scheduler,
    find: "if (nowMs - this.#committedAtMs > pauseMsMax) this.#streakCount = 0;",
    replace: "",
  },
  {
    name: "scheduling: deferred messages are never sent",
    ...scheduler,
    find: "for (const one of groups) one.sendDeferred();",
    replace: "",
  },
  {
    name: "scheduling: the groups of a single shard elect their leaders independently",
    file: "server/node/admin/leader_affinity.ts",
    find: "other.campaign({ isForced: false });",
    replace: "",
    tests: ["tests/server/node/admin/leader_affinity_test.ts"],
  },
  {
    name: "scheduling: every round of samples begins with the first shard",
    file: "sharding/shard/maintenance/sampler.ts",
    find: "this.#firstPlace = place;",
    replace: "",
    tests: ["tests/sharding/shard/maintenance/sampler_test.ts"],
  },
  {
    name: "a short cut: a change record skips the key after the previous one",
    file: "storage/memtable/key_tree.ts",
    find: "key < after;",
    replace: "true;",
    tests: ["tests/storage/memtable/key_tree_test.ts"],
  },
  {
    name: "a table reports a key in a missed block as absent",
    file: "storage/reads/sstable_reader.ts",
    find: "if (misses(this, block)) return blockMiss;",
    replace: "if (misses(this, block)) return undefined;",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "the engine reports a missed key as absent",
    file: "storage/engine.ts",
    find: "if (found === blockMiss) return ifCold;",
    replace: "if (found === blockMiss) return undefined;",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "a get finishes with no value after a miss",
    file: "storage/reads/short_reads.ts",
    find: "found === blockMiss ? blockMiss : get.finish(found)",
    replace: "get.finish(found === blockMiss ? undefined : found)",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "a read that caught its miss has a result",
    file: "storage/cache/block_miss.ts",
    find: "return isAborted ? blockMiss : result;",
    replace: "return result;",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "a multi-get that caught its miss has a result",
    file: "storage/reads/short_reads.ts",
    find: "if (!isAborted) return result;",
    replace: "return result;",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "a rehearsal keeps a trial that took a missed key for absent",
    file: "storage/reads/read_task.ts",
    find: "if (guessed.size === 0) results[at]",
    replace: "if (guessed.size >= 0) results[at]",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "the lookup of a disposed task finds nothing",
    file: "storage/reads/read_task.ts",
    find: "invariant(pins.releaseCount === releaseCount,",
    replace: "invariant(pins.releaseCount >= releaseCount,",
    tests: ["tests/storage/reads/read_task_test.ts"],
  },
  {
    name: "a cold get keeps its version while it waits for the disk",
    file: "sharding/shard/reads/point_reader.ts",
    find: "task.get(lookup, restart)",
    replace: "task.get(lookup, () => this.#lookUp(get, version))",
    tests: ["tests/sharding/shard/reads/cold_reads_test.ts"],
  },
  {
    name: "a short cut: a page copies a value that only begins as JSON",
    ...page,
    find: 'typeof scanJson(entry.bytes, depthMax) === "object"',
    replace: 'typeof scanJson(entry.bytes.subarray(0, 1), depthMax) === "object"',
  },
  {
    name: "a short cut: a page copies bytes that are not UTF-8",
    ...page,
    find: "if (isUtf8(page)) ",
    replace: "",
  },
  {
    name: "a short cut: an odd key matches without a look at its value",
    ...step,
    find: "!(this.#isTold || document) || isOdd(path, entry.key)",
    replace: "!(this.#isTold || document)",
  },
  {
    name: "a short cut: a rank comes from an index that has only a part of the order",
    ...step,
    find: "path.given.length === order.length;",
    replace: "true;",
  },
  {
    name: "a short cut: a build takes no pause for clients that read",
    file: "sharding/shard/maintenance/builder.ts",
    find: " + localCount + confirmedCount",
    replace: "",
    tests: ["tests/sharding/shard/maintenance/builder_test.ts"],
  },
];
