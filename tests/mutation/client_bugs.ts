/**
 * Planted bugs of the client: writes that happen twice or out of order, and nodes that are left out.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

/** Every one of them. */
export const clientBugs: readonly PlantedBug[] = [
  {
    name: "the client's writes have no name by which a node knows them again",
    file: "client/connection/connection.ts",
    find: 'headers["idempotency-key"] ??=',
    replace: 'headers["x-request-id"] =',
    tests: ["tests/client/mod_test.ts"],
  },
  {
    name: "the client's calls overtake each other on one key",
    file: "client/keys/call_queue.ts",
    find: "json && isInOrder &&",
    replace: "json &&",
    tests: ["tests/client/keys/call_queue_test.ts"],
  },
  {
    name: "the client's calls that fail together come back to the same node",
    file: "client/connection/connection.ts",
    find: "if (url === this.#nextUrl) this.#shared.failureCount++;",
    replace: "this.#shared.failureCount++;",
    tests: ["tests/client/connection/connection_test.ts"],
  },
  {
    name: "the client takes a stranger with the leader's address for the leader",
    file: "client/connection/routing.ts",
    find: "this.#probes.get(one)?.id === id",
    replace: "this.#probes.get(one)?.id",
    tests: ["tests/client/connection/routing_test.ts"],
  },
  {
    name: "the client abandons a slow node that answers its probes",
    file: "client/connection/liveness.ts",
    find: "if (isAlive) node.answeredCount++;",
    replace: "",
    tests: ["tests/client/connection/liveness_test.ts"],
  },
  {
    name: "the client's watch loses the rest of a commit that was cut",
    file: "client/changes/watch.ts",
    find: "if (id) yield { id, events",
    replace: "if (data) yield { id: id ?? JSON.parse(data).versionstamp, events",
    tests: ["tests/client/changes/watch_test.ts"],
  },
  {
    name: "the client's mirror asks for ever with a token that has ended",
    file: "client/changes/watch.ts",
    find: "!isMirror || !isPositionLost",
    replace: "!isMirror",
    tests: ["tests/client/changes/watch_test.ts"],
  },
  {
    name: "the client's write takes another token for its next try",
    file: "client/connection/connection.ts",
    find: "this.closing.signal.throwIfAborted();",
    replace:
      "this.closing.signal.throwIfAborted(); if (tryCount) headers.authorization = `Bearer ${tokenOf(this.#options, { endsAt })}`;",
    tests: ["tests/client/connection/connection_test.ts"],
  },
  {
    name: "the client's write that may have happened is called refused by a quota",
    file: "client/keys/batch_results.ts",
    find: "doubt ?? error",
    replace: "error",
    tests: ["tests/client/connection/connection_test.ts"],
  },
  {
    name: "the client's backoff does not grow with contention",
    file: "client/transactions/retry_budget.ts",
    find: "attemptMs * this.#backoffFactor",
    replace: "100",
    tests: ["tests/client/transactions/transaction_test.ts"],
  },
  {
    name: "the client sends a commit that its timeout cuts short",
    file: "client/transactions/transaction.ts",
    find: "if (!budget.canCommit) {",
    replace: "if (false) {",
    tests: ["tests/client/transactions/transaction_test.ts"],
  },
  {
    name: "the client repeats a rejected write that its timeout cuts short",
    file: "client/connection/connection.ts",
    find: "now() + nextTryMs >= endsAt",
    replace: "now() >= endsAt",
    tests: ["tests/client/transactions/transaction_test.ts"],
  },
  {
    name: "a newcomer takes a free lock ahead of its waiters",
    file: "client/locks/lock.ts",
    find: "if (!blocker) {",
    replace: "if (!blocker || !queue.hasJoined) {",
    tests: ["tests/client/locks/lock_queue_test.ts"],
  },
  {
    name: "a holder counts its TTL from the response to a renewal",
    file: "client/locks/renewal.ts",
    find: "this.#since = sent;",
    replace: "this.#since = instant();",
    tests: ["tests/client/locks/lock_queue_test.ts"],
  },
  {
    name: "every attempt to renew is cut short on a slow link",
    file: "client/connection/connection.ts",
    find: "attemptMsMax *= 2;",
    replace: "attemptMsMax *= 1;",
    tests: ["tests/client/locks/lock_queue_test.ts"],
  },
  {
    name: "a limited list in a transaction leaves its last key unchecked",
    file: "client/transactions/transaction_ranges.ts",
    find: "{ end: `${reached}\\0` }",
    replace: "{ end: reached }",
    tests: ["tests/client/transactions/transaction_ranges_test.ts"],
  },
  {
    name: "a range read in a transaction does not validate the earlier reads",
    file: "client/transactions/read_set.ts",
    find: "if (this.#checks.size === 1) return",
    replace: "if (true) return",
    tests: ["tests/client/transactions/transaction_ranges_test.ts"],
  },
  {
    name: "a transaction gives up on a where that it chose from stale reads",
    file: "client/transactions/transaction.ts",
    find: "await reads.validate();",
    replace: "",
    tests: ["tests/client/transactions/transaction_ranges_test.ts"],
  },
  {
    name: "a transaction counts from a value that its callback has modified",
    file: "client/transactions/transaction.ts",
    find: "structuredClone(found)",
    replace: "found",
    tests: ["tests/client/transactions/transaction_ranges_test.ts"],
  },
  {
    name: "a commit does not wait for an extension in flight",
    file: "client/queues/queue_delivery.ts",
    find: "if (earlier.length > 0) await",
    replace: "if (false) await",
    tests: ["tests/client/queues/queue_delivery_test.ts"],
  },
  {
    name: "a commit ignores an extension with an unknown outcome",
    file: "client/queues/queue_delivery.ts",
    find: "all.filter((one) => one.#extension)",
    replace: "all.slice(0, 0)",
    tests: ["tests/client/queues/queue_delivery_test.ts"],
  },
  {
    name: "a worker counts the attempt of a job that it aborted",
    file: "client/queues/queue_job.ts",
    find: "{ interrupted: true, reason,",
    replace: "{ reason,",
    tests: ["tests/client/queues/queue_worker_test.ts"],
  },
  {
    name: "a batch reports a write that may have been applied as unavailable",
    file: "client/keys/batch_results.ts",
    find: 'if (!isFinal(error) && failure?.code !== "unknown") failure = error;',
    replace: "if (!isFinal(error)) failure ??= error;",
    tests: ["tests/client/keys/batch_results_test.ts"],
  },
];
