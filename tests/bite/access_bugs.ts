/**
 * Planted bugs that let strangers in, or let one client shut the others out.
 *
 * @module
 */
import type { PlantedBug } from "./bite.ts";

/** Every one of them. */
export const accessBugs: readonly PlantedBug[] = [
  {
    name: "the peer port takes whoever dials",
    file: "consensus/peers/greeter_deno.ts",
    find: 'if (!this.#isProven("dialer", hello, challenge, answer)) {',
    replace: "if (answer.length === 0) {",
    tests: ["tests/consensus/peers/greeter_deno_test.ts"],
  },
  {
    name: "a dialer takes its own proof for the listener's",
    file: "consensus/peers/handshake.ts",
    find: "  out.latin1Prefixed(who);",
    replace: "  void who;",
    tests: ["tests/consensus/peers/greeter_deno_test.ts"],
  },
  {
    name: "a path with .. means another one after a proxy",
    file: "server/middleware/serve.ts",
    find: "if (hasDotSegment(exchange.path)) {",
    replace: "if (hasDotSegment(exchange.query)) {",
    tests: ["tests/server/forwarding/passed_requests_test.ts"],
  },
  {
    name: "an escaped dot is no dot",
    file: "server/wire/url.ts",
    find: "(?:\\.|%2e){1,2}",
    replace: "\\.{1,2}",
    tests: ["tests/server/wire/url_test.ts"],
  },
  {
    name: "a web page may use a name of its own for this machine",
    file: "server/middleware/page_guard.ts",
    find: "      this.#checkHost(hostOf(origin));\n",
    replace: "",
    tests: ["tests/server/middleware/page_guard_test.ts"],
  },
  {
    name: "a page of another site orders an open node about",
    file: "server/middleware/page_guard.ts",
    find: "if (isOwn || (page",
    replace: "if (isOwn || site !== null || (page",
    tests: ["tests/server/middleware/page_guard_test.ts"],
  },
  {
    name: "a stored page runs as a page of the node",
    file: "server/routes/key.ts",
    find: "if (!plainTypes.test(value.contentType)) confine(response);",
    replace: "",
    tests: ["tests/server/routes/key_test.ts"],
  },
  {
    name: "too many connections end the process",
    file: "server/api_listener.ts",
    find: "server.finished.then(again, again);",
    replace: "server.finished.then(again);",
    tests: ["tests/server/api_listener_test.ts"],
  },
  {
    name: "a file finds no descriptor behind many connections",
    file: "storage/env/disk_deno.ts",
    find: "!isShortage(error) || this.#reserve?.giveOne() !== true",
    replace: "isShortage(error)",
    tests: ["tests/storage/env/descriptors_deno_test.ts"],
  },
  {
    name: "one client takes every place there is",
    file: "server/middleware/shares.ts",
    find: "this.#isShared() ? this.#usedBy.get(client) ?? 0 : 0",
    replace: "0",
    tests: ["tests/server/middleware/shares_test.ts"],
  },
  {
    name: "a client deletes files outside the archive",
    file: "server/archive/archive_tasks.ts",
    find: "pastPattern.test(given)",
    replace: 'given !== ""',
    tests: ["tests/server/routes/backups_test.ts"],
  },
  {
    name: "an item with an empty key in its terms ends the node",
    file: "server/routes/queue_item.ts",
    find: "length >= 1 && ",
    replace: "",
    tests: ["tests/server/routes/queue_item_test.ts"],
  },
  {
    name: "an early answer works without a place",
    file: "server/kv_connect/early_answer.ts",
    find: "this.#exchange.keepPlace()",
    replace: "() => {}",
    tests: ["tests/server/kv_connect/early_answer_test.ts"],
  },
  {
    name: "a message of Deno KV has millions of parts",
    file: "server/kv_connect/messages.ts",
    find: "++this.#count <=",
    replace: "this.#count <=",
    tests: ["tests/server/kv_connect/atomic_write_test.ts"],
  },
  {
    name: "sums of a huge bigint stall every replica",
    file: "sharding/shard/commands/kv_number.ts",
    find: " || bytes.length > numberSizeBytesMax",
    replace: "",
    tests: ["tests/sharding/shard/commands/kv_number_test.ts"],
  },
  {
    name: "a loop of short reads keeps everybody waiting",
    file: "server/middleware/time_slice.ts",
    find: "await clock.yield();",
    replace: "",
    tests: ["tests/server/middleware/time_slice_test.ts"],
  },
];
