/**
 * Watches over HTTP: their parameters and their answers.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { ShardError } from "../../../../../server/node/mod.ts";
import { harness, problem, put } from "../../../../support/server/harness.ts";
import { Listener, watching } from "../event_listener.ts";

Deno.test("a watch sends the sets and deletes under a prefix, from now on", async () => {
  const h = harness();
  await put(h, "a/0", "before");
  const response = await h.send("GET", "/v1/watch?prefix=a/");
  equal(response.headers.get("content-type"), "text/event-stream");
  equal(response.headers.get("cache-control"), "no-store");
  equal(response.headers.get("x-accel-buffering"), "no");
  const listener = new Listener(h, response);
  await listener.take(2);
  const versionstamp = await put(h, "a/1", "one");
  await put(h, "b/1", "other");
  deepEqual(await listener.next(), {
    event: "set",
    id: versionstamp,
    data: { key: "a/1", value: "one", contentType: "text/plain", versionstamp, expiresAt: null },
  });
  await h.send("DELETE", "/v1/kv/a/1");
  const deleted = await listener.next();
  deepEqual([deleted?.event, deleted?.data?.key], ["delete", "a/1"]);
  deepEqual(Object.keys(deleted?.data ?? {}), ["key", "versionstamp"]);
  await listener.cancel();
  equal(h.database.watches.size, 0);
});

Deno.test("key= watches exactly one key, also one that is not text", async () => {
  const h = harness();
  const listener = await watching(h, "?key=%FF");
  await put(h, "%FFx", "no");
  await put(h, "%FF", "yes", "application/octet-stream");
  const { data } = await listener.next() ?? {};
  deepEqual([data?.keyBase64, data?.valueBase64], ["/w==", btoa("yes")]);
});

Deno.test("prev shows the value before, or null", async () => {
  const h = harness();
  const first = await put(h, "a", '{\n"n":1}', "application/json");
  const listener = await watching(h, "?prev");
  await h.send("DELETE", "/v1/kv/a");
  await put(h, "a", "two");
  const [deleted, set] = await listener.take(2);
  deepEqual(deleted?.data?.prev, {
    value: { n: 1 },
    contentType: "application/json",
    versionstamp: first,
    expiresAt: null,
  });
  equal(set?.data?.prev, null);
});

Deno.test("a watch begins after from= or Last-Event-ID, which wins", async () => {
  const h = harness();
  const first = await put(h, "a", "1");
  h.clock.advance(1_000);
  const second = await put(h, "a", "2");
  const valueOf = async (query: string, headers = {}) => {
    const listener = await watching(h, query, headers);
    return (await listener.next())?.data?.value;
  };
  equal(await valueOf(`?from=${first}`), "2");
  equal(await valueOf("?from=2026-09-21T14:13:21.5Z"), "2");
  equal(await valueOf(`?from=${second}`, { "last-event-id": first }), "2");
  h.clock.advance(1_000);
  const late = watching(h, `?from=${first}`, { "last-event-id": second });
  const third = await put(h, "a", "3");
  equal((await (await late).next())?.id, third);
});

Deno.test("from= with a vacuumed version is answered with a reset that names the oldest one", async () => {
  const h = harness();
  const first = await put(h, "a", "1");
  h.clock.advance(1_000);
  const oldest = await put(h, "a", "2");
  h.database.watermark = h.database.lastVersion;
  const listener = await watching(h, `?from=${first}`);
  const reset = await listener.next();
  deepEqual([reset?.event, reset?.id], ["reset", undefined]);
  deepEqual(
    [reset?.data?.reason, reset?.data?.oldest, reset?.data?.resume],
    ["vacuumed", oldest, first],
  );
  match(String(reset?.data?.detail), /have been vacuumed/);
  equal(await listener.next(), undefined);
});

Deno.test("a watch sends expiries and progress", async () => {
  const h = harness();
  await h.send("PUT", "/v1/kv/a?ttl=1s", { body: "x" });
  const listener = await watching(h);
  h.clock.advance(1_500);
  h.database.expire();
  const expired = await listener.next();
  deepEqual([expired?.event, expired?.data?.key], ["expire", "a"]);
  h.clock.advance(5_000);
  h.database.progress();
  const progress = await listener.next();
  equal(progress?.event, "progress");
  equal(String(progress?.id) > String(expired?.id), true);
});

const refused: readonly [string, Record<string, string>?][] = [
  ["?key=a&prefix=a"],
  ["?key="],
  ["?from=yesterday"],
  ["?from=2030-01-01T00:00:00Z"],
  ["?progress=99ms"],
  ["?progress=soon"],
  ["?prev=perhaps"],
  ["?limit=1"],
  ["", { "last-event-id": "yesterday" }],
];
for (const [query, headers = {}] of refused) {
  Deno.test(`a watch with ${query} ${JSON.stringify(headers)} is refused`, async () => {
    const h = harness();
    await problem(await h.send("GET", `/v1/watch${query}`, { headers }), 400, "invalid_request");
    equal(h.database.watches.size, 0);
  });
}

Deno.test("HEAD of a watch opens none", async () => {
  const h = harness();
  const response = await h.send("HEAD", "/v1/watch?prefix=a");
  deepEqual([response.status, response.headers.get("content-type")], [200, "text/event-stream"]);
  equal(h.database.watches.size, 0);
});

// Guarantee: REQ-4
Deno.test("initial tells the present state, then each change after it once", async () => {
  const h = harness();
  for (const key of ["a1", "a2", "b"]) await put(h, key, key);
  const response = await h.send("GET", "/v1/watch?prefix=a&initial=true");
  // It belongs to the changes: the state was read before.
  await put(h, "a1", "new");
  const listener = new Listener(h, response);
  const told = (await listener.take(5)).map((one) => [one?.event, one?.data?.value, !!one?.id]);
  deepEqual(told, [
    [undefined, undefined, false],
    ["set", "a1", false],
    ["set", "a2", false],
    ["progress", undefined, true],
    ["set", "new", true],
  ]);
  equal(h.database.holds.size, 0, "the state lets its version go");
  await listener.cancel();
});

Deno.test("initial sends a large state in pieces, and an early end lets it go", async () => {
  const h = harness();
  for (let at = 0; at < 5; at++) await put(h, `k${at}`, "x".repeat(200_000));
  const listener = new Listener(h, await h.send("GET", "/v1/watch?initial"));
  const keys = (await listener.take(6)).map((one) => one?.data?.key);
  deepEqual(keys, [undefined, "k0", "k1", "k2", "k3", "k4"]);
  const cut = new Listener(h, await h.send("GET", "/v1/watch?initial"));
  await cut.take(2);
  equal(h.database.holds.size, 1);
  await cut.cancel();
  equal(h.database.holds.size, 0);
  await listener.cancel();
});

Deno.test("initial is for those who have seen nothing", async () => {
  const h = harness();
  const first = await put(h, "a", "1");
  const second = await put(h, "a", "2");
  const listener = await watching(h, "?initial=true", { "last-event-id": first });
  deepEqual((await listener.next())?.id, second);
  await problem(await h.send("GET", `/v1/watch?initial&from=${first}`), 400, "invalid_request");
  await problem(await h.send("GET", `/v1/watch?at=${first}`), 400, "invalid_request");
});

Deno.test("initial tells no old state as the present one on a node that finds no leader", async () => {
  const h = harness();
  h.database.fresh = () => Promise.reject(new ShardError("no_leader", "Cannot answer"));
  for (const [query, status] of [["", 200], ["?initial", 503]] as const) {
    const response = await h.send("GET", `/v1/watch${query}`);
    await response.body?.cancel();
    equal(response.status, status);
  }
});

Deno.test("a new watch begins at the time of versions, whatever the clock of its node says", async () => {
  const h = harness();
  const reached: number[] = [];
  Object.defineProperty(h.database, "versionNow", { value: 77 });
  h.database.reach = (version) => Promise.resolve(void reached.push(version));
  await (await h.send("GET", "/v1/watch")).body?.cancel();
  deepEqual(reached, [77]);
});

Deno.test("a watch whose first state cannot be held is closed", async () => {
  const h = harness();
  const watch = h.database.watch.bind(h.database);
  let openedCount = 0;
  h.database.watch = (request) => {
    openedCount++;
    return watch(request);
  };
  h.database.hold = () => {
    throw new ShardError("version_vacuumed", "Cannot hold");
  };
  await problem(await h.send("GET", "/v1/watch?initial"), 410, "version_vacuumed");
  deepEqual([openedCount, h.database.watches.size], [1, 0]);
});

Deno.test("a partitioned node refuses new and resumed watches", async () => {
  const h = harness();
  const from = await put(h, "a", "1");
  h.database.get = () => Promise.reject(new ShardError("no_leader", "Cannot answer"));
  for (const query of ["", `?from=${from}`]) {
    await problem(await h.send("GET", `/v1/watch${query}`), 503, "no_leader");
  }
});
