/**
 * Planted bugs of KV Connect: commits that happen twice, and answers after which Deno gives up.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const file = "server/api/kv_connect/atomic_write.ts";
const tests = ["tests/server/api/kv_connect/atomic_write_test.ts"];

/** Every one of them. */
export const kvConnectBugs: readonly PlantedBug[] = [
  {
    name: "a commit of Deno KV that may have happened is answered before anybody knows",
    file,
    find: '!isInDoubt || error.code === "stopped" || clock',
    replace: 'error.code !== "stopped" || clock',
    tests,
  },
  {
    name: "a commit of Deno KV has another name each time a node tries it",
    file,
    find: "        request,\n        isInDoubt,",
    replace:
      "request: { ...request, id: crypto.getRandomValues(new Uint8Array(identitySizeBytes)) }, isInDoubt,",
    tests,
  },
  {
    name: "a commit of Deno KV has no name on its way to a node with data",
    file: "server/requests/forwarding/proxy.ts",
    find: '(traits.retry === "generated_key" ? crypto.randomUUID() : undefined)',
    replace: "undefined",
    tests: ["tests/server/requests/forwarding/proxy_test.ts"],
  },
  {
    name: "Deno gives up because a node has too much to do",
    file: "server/api/kv_connect/early_answer.ts",
    find: "status >= 500 || retryable ||",
    replace: "status >= 500 ||",
    tests: ["tests/server/api/kv_connect/routes_test.ts"],
  },
  {
    name: "a list of Deno KV ends where keys of other clients begin",
    file: "server/api/kv_connect/snapshot_read.ts",
    find: "if (!hasMore || found.length === limit) return found;",
    replace: "if (!hasMore || entries.length === wanted) return found;",
    tests: ["tests/server/api/kv_connect/snapshot_read_test.ts"],
  },
  {
    name: "a stamped key in another shard has the version at which it was prepared",
    file: "sharding/shard/commands/commit.ts",
    find: "return key.endsWith(prepared)",
    replace: "return key === prepared",
    tests: ["tests/sharding/router/transactions_test.ts"],
  },
  {
    name: "a stamped key is read before its commit is settled",
    file: "sharding/shard/commands/locks.ts",
    find: "true || this.#isStamped(key, name) ||",
    replace: "true ||",
    tests: ["tests/sharding/shard/commands/locks_test.ts"],
  },
  {
    name: "a refused attempt ends the doubt about a commit",
    file: "server/api/kv_connect/atomic_write.ts",
    find: "isInDoubt ||=",
    replace: "isInDoubt =",
    tests: ["tests/server/api/kv_connect/atomic_write_test.ts"],
  },
  {
    name: "an expiry counts by the clock of one node",
    file: "server/api/kv_connect/atomic_write.ts",
    find: "node.agreedMicros() ?? versionNow",
    replace: "exchange.context.clock.wallMicros()",
    tests: ["tests/server/api/kv_connect/atomic_write_test.ts"],
  },
];
