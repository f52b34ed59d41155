/**
 * Bugs that are easy to make in samples and statistics.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const sampling = ["tests/storage/lsm/sampling_test.ts"];
const sampler = ["tests/sharding/shard/maintenance/sampler_test.ts"];
const distinct = ["tests/sharding/shard/statistics/distinct_test.ts"];

/** The table. */
export const statisticsBugs: readonly PlantedBug[] = [
  {
    name: "a sample has values that the memtable has replaced",
    file: "storage/lsm/sampling.ts",
    find: "!newer.some((memtable) => memtable.get(key, newestVersion) !== undefined)",
    replace: "true",
    tests: sampling,
  },
  {
    name: "a sample has values that a newer table has replaced",
    file: "storage/lsm/sampling.ts",
    find: "await run.mayHave(key)",
    replace: "false",
    tests: sampling,
  },
  {
    name: "a sample has an old version from the start of a block",
    file: "storage/lsm/sampling.ts",
    find: "table.index.find(key, versionMax) === block",
    replace: "true",
    tests: sampling,
  },
  {
    name: "a sample has expired values",
    file: "storage/lsm/sampling.ts",
    find: "due <= request.version || ",
    replace: "",
    tests: sampling,
  },
  {
    name: "a sample prefers the memtable",
    file: "storage/lsm/sampling.ts",
    find: "sink.limit = Math.min(sink.limit, share);",
    replace: "",
    tests: sampling,
  },
  {
    name: "a sample always reads the same blocks",
    file: "storage/lsm/sampling.ts",
    find: "evenlyOf(spans, share, random.fraction())",
    replace: "evenlyOf(spans, share, 0)",
    tests: sampling,
  },
  {
    name: "VACUUM ends while a draw keeps the tables that it replaced",
    file: "storage/engine.ts",
    find: "await this.#draws.finishOutdated();",
    replace: "",
    tests: sampling,
  },
  {
    name: "VACUUM waits for a draw at its slow pace",
    file: "storage/lsm/sampling.ts",
    find: "slices.makeHaste()",
    replace: "void slices",
    tests: sampling,
  },
  {
    name: "VACUUM ends before the replaced tables are removed",
    file: "storage/engine.ts",
    find: "await this.#files.awaitRemovals();",
    replace: "",
    tests: sampling,
  },
  {
    name: "a sample marks its node as damaged",
    file: "storage/reads/sstable_reader.ts",
    find: "return this.#readDataBlock(handle)",
    replace: "return this.#loadFromDisk(block)",
    tests: sampling,
  },
  {
    name: "a sample outlives its tree",
    file: "storage/memtable/memtables.ts",
    find: "tally.count = Infinity;",
    replace: "tally.count += 0;",
    tests: sampler,
  },
  {
    name: "a drop leaves a sample fresh",
    file: "sharding/shard/maintenance/sampler.ts",
    find: "tally.count + weight * this.#goneCount()",
    replace: "tally.count",
    tests: sampler,
  },
  {
    name: "samples take any amount of memory",
    file: "sharding/shard/maintenance/sampler.ts",
    find: "      this.#fit(sample.reservoir.memoryBytes);\n",
    replace: "",
    tests: sampler,
  },
  {
    name: "samples are drawn without a rest",
    file: "sharding/shard/maintenance/sampler.ts",
    find: "sample === undefined || mayRenew",
    replace: "true",
    tests: sampler,
  },
  {
    name: "a common value is counted once for each of its blocks",
    file: "sharding/shard/statistics/distinct.ts",
    find: "...borders.map(upToValue)",
    replace: "...borders",
    tests: distinct,
  },
  {
    name: "a value is counted once for each shard",
    file: "sharding/shard/statistics/distinct.ts",
    find: "new Set(values.flat()).size",
    replace: "values.flat().length",
    tests: distinct,
  },
];
