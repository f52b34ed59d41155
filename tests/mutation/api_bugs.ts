/**
 * Bugs that are easy to make where clients wait for changes, queues, and large deletes.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const queue = ["tests/server/api/routes/queues/queue_test.ts"];
const line = ["tests/server/api/routes/queues/queue_line_test.ts"];

/** The table. */
export const apiBugs: readonly PlantedBug[] = [
  {
    name: "a linked site accepts another site's versionstamp as a session",
    file: "server/formats/sessions.ts",
    find: "version <= (site.untaggedUpTo ?? Infinity)",
    replace: "version >= 0",
    tests: ["tests/server/links/sessions_test.ts"],
  },
  {
    name: "a site tags its sessions while a linked one rejects tags",
    file: "server/links/session_tags.ts",
    find: "rows.every(({ root })",
    replace: "rows.some(({ root })",
    tests: ["tests/server/links/sessions_test.ts"],
  },
  {
    name: "a list of folders leaps over the key behind a folder",
    file: "server/api/routes/keys/folders.ts",
    find: ": folder.end;",
    replace: ": `${folder.end}\\0`;",
    tests: ["tests/server/api/routes/keys/folders_test.ts"],
  },
  {
    name: "a browser without a token gets a problem in place of the form for one",
    file: "server/api/routes/monitoring/dashboard.ts",
    find: 'problem.code === "unauthorized" && isBrowser(exchange)',
    replace: 'problem.code === "forbidden" && isBrowser(exchange)',
    tests: ["tests/server/api/routes/monitoring/dashboard_test.ts"],
  },
  {
    name: "a delete with a limit that is repeated says that nothing is left",
    file: "server/api/routes/keys/range.ts",
    find: "hasMore || await hasKeys(exchange, readRange(query))",
    replace: "hasMore",
    tests: ["tests/server/api/routes/keys/range_test.ts"],
  },
  {
    name: "a client that was cut while it read the state goes on without the rest",
    file: "server/api/routes/keys/watch_stream.ts",
    find: 'this.#state === undefined ? progressText(this.#sentVersion, this.#tag) : ""',
    replace: "progressText(this.#sentVersion, this.#tag)",
    tests: ["tests/server/api/routes/keys/watch_test.ts"],
  },
  {
    name: "a read that waits misses that its key has gone",
    file: "server/api/routes/keys/key_wait.ts",
    find: "? await hadValue(exchange, key, after)",
    replace: "? false",
    tests: ["tests/server/api/routes/keys/key_wait_test.ts"],
  },
  {
    name: "reads that wait keep others out",
    file: "server/requests/exchange/request_resources.ts",
    find: "this.#leave();\n    const fromMs",
    replace: "const fromMs",
    tests: ["tests/server/api/routes/keys/key_wait_test.ts"],
  },
  {
    name: "admission counts the time of a slow upload as latency",
    file: "server/requests/pipeline/serve.ts",
    find: "as latency.\n    exchange.resources.arrivalMs = undefined;",
    replace: "as latency.",
    tests: ["tests/server/requests/exchange/request_resources_test.ts"],
  },
  {
    name: "a queue forgets items that were due before those that it has given away",
    file: "server/queues/line.ts",
    find: "Math.min(first?.due ?? nextDue, version - lateMicros)",
    replace: "version",
    tests: queue,
  },
  {
    name: "a retried transaction that only enqueues enqueues again",
    file: "server/queues/transaction.ts",
    find: "head.length === 0 || isById",
    replace: "isById",
    tests: ["tests/server/api/routes/queues/queue_enqueue_test.ts"],
  },
  {
    name: "a lease overwrites another item with its new name",
    file: "server/queues/moves.ts",
    find: "{ key: newKey, version: null }",
    replace: "{ key, version }",
    tests: ["tests/server/api/routes/queues/queue_moves_test.ts"],
  },
  {
    name: "an exhausted item waits for another take",
    file: "server/queues/moves.ts",
    find: "if (hasMarker(target))",
    replace: "if (!hasMarker(target))",
    tests: ["tests/server/api/routes/queues/queue_moves_test.ts"],
  },
  {
    name: "a redrive takes a last attempt that an older release keeps among the dead",
    file: "server/queues/dead_letters.ts",
    find: "job.due <= dueMax",
    replace: "job.due > 0",
    tests: ["tests/server/api/routes/queues/queue_jobs_test.ts"],
  },
  {
    name: "an item that fails comes again without a pause",
    file: "server/queues/leasing.ts",
    find: "until + (pausesMs[tryCount] ?? 0) * 1_000",
    replace: "until",
    tests: line,
  },
  {
    name: "a put that is repeated learns the id of an item that is not there",
    file: "server/queues/enqueue.ts",
    find: "newItemName(firstDue,",
    replace: "newItemName(due,",
    tests: queue,
  },
  {
    name: "a queue takes the version of an idle database for the time",
    file: "server/queues/line.ts",
    find: "looking = this.#lookNow(memory)",
    replace: "looking = this.#look(memory)",
    tests: line,
  },
  {
    name: "a delay counts from the last write",
    file: "server/queues/time.ts",
    find: "versionNow - version > ageMicrosMax",
    replace: "version < 0",
    tests: line,
  },
  {
    name: "the terms of an item may name a key that cannot be",
    file: "server/queues/formats/queue_item.ts",
    find: "item.terms.undelivered.every(isKey)",
    replace: "true",
    tests: line,
  },
  {
    name: "a node without a leader tells an old state as the present one",
    file: "server/api/routes/keys/watch.ts",
    find: "if (hasState) await",
    replace: "if (false) await",
    tests: ["tests/server/api/routes/keys/watch_test.ts"],
  },
];
