/**
 * Planted bugs in the exchange between clusters. The simulation of links has to catch each by itself.
 *
 * @module
 */
import type { Change, PlantedBug } from "./bite.ts";

const giver = "sharding/links/giver.ts";
const taker = "sharding/links/taker.ts";
const trees = "sharding/links/tree_reads.ts";

const changes: Record<string, Change> = {
  "a write is sent back to where it came from": {
    file: trees,
    find: "return isOld ? undefined : packKey(key, record, isKnown);",
    replace: "return packKey(key, record, isKnown);",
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
  "a piece of a commit raises the knowledge of all keys": {
    file: taker,
    find: "const place: Place = end === undefined || version === 0",
    replace: "const place: Place = end === undefined || version === 0 || !isCopy",
  },
  "a copy leaves the keys that the giver has let go": {
    file: taker,
    find: "changes = [...changes, ...gone.changes]",
    replace: "changes = [...changes]",
  },
  "a copy takes buckets with as many keys to be equal": {
    file: giver,
    find: "own[at]?.sum === sum && own[at].count === count",
    replace: "own[at]?.count === count",
  },
  "a write that is known is taken as new": {
    file: taker,
    find: "if (!fresh.some((write) => covers(own, write))) return",
    replace: "if (true) return",
  },
  "a restored cluster knows all writes of its former past": {
    file: "sharding/links/states.ts",
    find: "Math.min(upTo, pasts.at(at + 1)?.after ?? upTo)",
    replace: "upTo",
  },
  "ranks go by the own clock": {
    file: "sharding/links/directory.ts",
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
