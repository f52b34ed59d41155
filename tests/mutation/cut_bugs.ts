/**
 * Planted bugs that let a read of a range tell of keys which its token may not read.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/server/requests/access/cut_test.ts"];

/** Every one of them. */
export const cutBugs: readonly PlantedBug[] = [
  {
    name: "a query reads the keys between two prefixes of a token",
    file: "sharding/shard/query/run.ts",
    find: "const part = commonRange(range, within);",
    replace: "const part = commonRange(range, within) && range;",
    tests,
  },
  {
    name: "a cut answer does not say so",
    file: "server/requests/access/cut.ts",
    find: "exchange.response.isCut = true;\n  return hullOf(parts);",
    replace: "return hullOf(parts);",
    tests,
  },
  {
    name: "a forged cursor goes on before the keys of its token",
    file: "server/requests/access/cut.ts",
    find: "database.scan(parts[0], options)",
    replace: "database.scan(range, options)",
    tests,
  },
  {
    name: "an order goes on behind a key that may not be read",
    file: "server/api/routes/keys/range.ts",
    find: ': rights.has("read", before.key);',
    replace: ": true;",
    tests,
  },
  {
    name: "a cursor ends the lease of another token",
    file: "server/api/routes/keys/cursor_leases.ts",
    find: "lease.list.callerId === callerId",
    replace: "true",
    tests,
  },
  {
    name: "a query examines the keys of others through a wider index",
    file: "sharding/shard/query/planner.ts",
    find: "confinement === undefined || isReadable(",
    replace: "true || isReadable(",
    tests,
  },
  {
    name: "explain counts the partitions of others",
    file: "server/api/routes/keys/query_plans.ts",
    find: 'partitionings.filter((rule) => rights.covers("read", keysOf(rule)))',
    replace: "partitionings",
    tests: ["tests/server/api/routes/keys/query_tenants_test.ts"],
  },
  {
    name: "a watch that catches up tells of keys outside",
    file: "sharding/shard/watch/hub.ts",
    find: "within: watch.request.within,",
    replace: "",
    tests,
  },
  {
    name: "a watch on placed shards tells of keys outside",
    file: "sharding/router/pulled_changes.ts",
    find: "if (within !== undefined && !isWithin(within, event.key, event.kind)) continue;",
    replace: "",
    tests,
  },
  {
    name: "Deno KV lists a range outside",
    file: "server/api/kv_connect/snapshot_read.ts",
    find: 'else rights.checkRange("read", read);',
    replace: "",
    tests,
  },
];
