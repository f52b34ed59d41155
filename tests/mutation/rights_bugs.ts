/**
 * Planted bugs that let a token past its rights.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/requests/access/gate_test.ts"];

/** Every one of them. */
export const rightsBugs: readonly PlantedBug[] = [
  {
    name: "rights: a transaction checks and reads any key",
    file: "server/requests/access/gate.ts",
    find: 'for (const key of reads) rights.checkKey("read", key);',
    replace: "void reads;",
    tests,
  },
  {
    name: "rights: read is enough to write in a batch",
    file: "server/requests/access/gate.ts",
    find: 'for (const key of writes) rights.checkKey("write", key);',
    replace: 'for (const key of writes) rights.checkKey("read", key);',
    tests,
  },
  {
    name: "rights: a range delete with a limit looks outside",
    file: "server/api/routes/keys/range.ts",
    find: 'exchange.caller.rights.checkRange("write", readRange(query));',
    replace: "",
    tests,
  },
  {
    name: "rights: not_unique names the key of another tenant",
    file: "server/requests/access/gate.ts",
    find: '!rights.has("read", result.key)',
    replace: "false",
    tests,
  },
  {
    name: "rights: an item has a worker write any key",
    file: "server/requests/access/gate.ts",
    find: 'for (const key of terms.undelivered) rights.checkKey("write", key);',
    replace: "void terms;",
    tests,
  },
  {
    name: "rights: every token sees the events",
    file: "server/api/routes/admin/cluster.ts",
    find: 'operation: "getEvents",',
    replace: 'operation: "getEvents", access: "token",',
    tests,
  },
  {
    name: "rights: two prefixes open the keys between them",
    file: "server/requests/access/rights.ts",
    find: "return key >= start;",
    replace: "return key >= this.#spans[level][0].start;",
    tests: ["tests/server/requests/access/rights_test.ts"],
    filter: "nest, touch",
  },
];
