/**
 * Planted bugs in the exchange between clusters. The simulation of links has to catch each by itself.
 *
 * @module
 */
import type { Change, PlantedBug } from "./mutant_runner.ts";

const giver = "server/links/giver.ts";
const taker = "server/links/taker.ts";
const trees = "server/links/tree_reads.ts";

const changes: Record<string, Change> = {
  "a write is sent back to where it came from": {
    file: trees,
    find: "return isOld ? undefined : pack(key, record, change);",
    replace: "return pack(key, record, change);",
  },
  "a decision is not passed on": {
    file: trees,
    find: "writes.length > 0 && toldAt <= after &&",
    replace: "writes.length > 0 &&",
  },
  "a page has what its giver knows now, not at its version": {
    file: giver,
    find:
      'const known = states.knowledgeOf(link, version, await states.read("taken", version));\n    const rest',
    replace: "const known = states.knowledgeOf(link, reads.newestVersion);\n    const rest",
  },
  "a copy takes buckets with as many keys to be equal": {
    file: giver,
    find: "own[at]?.sum === sum && own[at].count === count",
    replace: "own[at]?.count === count",
  },
  "a restored cluster knows all writes of its former past": {
    file: "server/links/states.ts",
    find: "Math.min(upTo, pasts.at(at + 1)?.after ?? upTo)",
    replace: "upTo",
  },
  "a write travels without the name of its cluster": {
    file: giver,
    find: "withWriter(withoutCounters(envelope), writer, out)",
    replace: "write.envelope",
  },
  "a taker knows only what the last page has told": {
    file: taker,
    find: "united(states.taken.knowledge, learnt)",
    replace: "learnt",
  },
  "ranks go by the own clock": {
    file: "server/links/directory.ts",
    find: "sorted[Math.floor((sorted.length - 1) / 2)]",
    replace: "0",
  },
  "a page ends inside a commit": {
    file: giver,
    find: "const count = fittingCount(rest, { ask, known });",
    replace: "const count = Math.min(rest.length, rest.length < 9 ? 2 : 100);",
  },
};

/** Every one of them. */
export const simBugs: readonly PlantedBug[] = Object.entries(changes).map(([name, change]) => ({
  name: `simulated links: ${name}`,
  ...change,
  tests: ["tests/sim/links/simulate_links_test.ts"],
}));
