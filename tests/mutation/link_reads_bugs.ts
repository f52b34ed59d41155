/**
 * Planted bugs of the reads, the holds and the sweep of links.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/links/reads_test.ts"];
const treeReads = { file: "server/links/tree_reads.ts", tests };
const reads = { file: "server/links/reads.ts", tests };
const holdTests = ["tests/server/links/holds_test.ts"];
const sweep = { file: "server/links/sweep.ts", tests: ["tests/server/links/sweep_test.ts"] };

export const linkReadsBugs: readonly PlantedBug[] = [
  {
    name: "a key that was told is not offered to who knows its writes",
    ...treeReads,
    find: "toldAt <= after &&",
    replace: "",
  },
  {
    name: "a delete whose record has gone is not offered",
    ...treeReads,
    find: "writes.length > 0 && toldAt",
    replace: "toldAt",
  },
  {
    name: "the going of a record is offered",
    ...treeReads,
    find: "if (isOnlyRecord && !isStored) return undefined;",
    replace: "",
  },
  {
    name: "the sum of a bucket is blind to versions",
    ...treeReads,
    find: "version | 0, version / 2 ** 32 | 0, 0]",
    replace: "0]",
  },
  {
    name: "a page of changes goes as far as the quickest shard has come",
    ...reads,
    find: "if (version < stop) {",
    replace: "if (parts.every((part) => part.version < part.stop)) {",
  },
  {
    name: "a page of records goes beyond the slowest shard",
    ...reads,
    find: "next === undefined || row[0] < next",
    replace: 'row[0] !== ""',
  },
  {
    name: "a commit that VACUUM has taken counts as one that never was",
    ...reads,
    find: "(version > horizon ? false : undefined)",
    replace: "horizon < 0",
  },
  {
    name: "damage is not mended for links",
    file: "sharding/shard/database_local.ts",
    find: "return this.#attempt(limits, () => read(this.#context(limits)));",
    replace: "return Promise.resolve(read(this.#context(limits)));",
    tests: ["tests/server/links/trees_test.ts"],
  },
  {
    name: "horizons pass the positions of links",
    file: "sharding/cluster/archive_positions.ts",
    find: "if (links.length === 0) return archives;",
    replace: "if (links.length >= 0) return archives;",
    tests: holdTests,
  },
  {
    name: "VACUUM takes the commit at the position of a link",
    file: "server/links/holds.ts",
    find: "hold.position - 1",
    replace: "hold.position",
    tests: holdTests,
    filter: "keeps its commit",
  },
  {
    name: "the sweep passes entries that a late commit may still bring",
    ...sweep,
    find: 'dueKeyOf(at + 1, "")',
    replace: 'dueKeyOf(now + 1, "")',
  },
  {
    name: "the sweep passes entries that it has not tidied",
    ...sweep,
    find: 'if (outcome !== "committed") return false;',
    replace: "",
  },
  {
    name: "the sweep sleeps while the shards are idle",
    ...sweep,
    find: "Math.max(at, reads.versionNow)",
    replace: "at",
  },
];
