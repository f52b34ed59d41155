/**
 * Planted bugs of the client: writes that happen twice or out of order, and nodes that are left out.
 *
 * @module
 */
import type { PlantedBug } from "./bite.ts";

const file = "client/mod.ts";
const tests = ["tests/client/mod_test.ts"];

/** Every one of them. */
export const clientBugs: readonly PlantedBug[] = [
  {
    name: "the client's writes have no name by which a node knows them again",
    file,
    find: 'if (isWrite) headers["idempotency-key"] ??=',
    replace: 'if (isWrite) headers["x-request-id"] =',
    tests,
  },
  {
    name: "the client's calls overtake each other on one key",
    file,
    find: "json && !blocked.has(key) && path",
    replace: "json && path",
    tests,
  },
  {
    name: "the client's calls that fail together come back to the same node",
    file,
    find: "if (url === this.#nextUrl) this.#failureCount++;",
    replace: "this.#failureCount++;",
    tests,
  },
  {
    name: "the client takes a stranger with the leader's address for the leader",
    file,
    find: "if (seen.clusterId === clusterId && seen.node",
    replace: "if (seen.node",
    tests,
  },
  {
    name: "the client's watch loses the rest of a commit that was cut",
    file,
    find: "if (id) yield { id, events",
    replace: "if (data) yield { id: id ?? JSON.parse(data).versionstamp, events",
    tests,
  },
];
