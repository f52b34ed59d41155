/**
 * Lists, cursors, counts and range deletes over HTTP.
 *
 * @module
 */
import { deepEqual, equal, notEqual } from "node:assert/strict";
import { appConfig } from "../../../../../server/requests/context/context.ts";
import { unpackMessage } from "../../../../../server/formats/message_pack.ts";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { silentLogger } from "../../../../../storage/env/mod.ts";
import {
  keysIn,
  placedCluster,
  unplacedCluster,
} from "../../../../sharding/router/placed_cluster.ts";
import { application, servingCount } from "../../../../support/server/application.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import {
  type Harness,
  harness,
  idleNode,
  lonePeers,
  problem,
  put,
} from "../../../../support/server/harness.ts";

async function filled(count: number, config = {}): Promise<Harness> {
  const h = harness(config);
  for (let index = 0; index < count; index++) {
    await put(h, `k${String(index).padStart(4, "0")}`, `v${index}`);
  }
  return h;
}

async function list(h: Harness, query: string) {
  const response = await h.send("GET", `/v1/kv?${query}`);
  equal(response.status, 200, query);
  return await response.json();
}

/** Begins the same list on each thread that serves data. Returns the last page. */
async function listOnEach(h: Harness, query: string) {
  for (let count = 1; count < servingCount(); count++) await list(h, query);
  return await list(h, query);
}

const keysOf = (page: { entries: { key: string }[] }) => page.entries.map((entry) => entry.key);

Deno.test("a list has the expected bytes", async () => {
  const h = harness();
  const one = await put(h, "a", "text");
  const two = await put(h, "b", '{ "n": 1,\n "m": [] }', "application/json");
  const three = await put(h, "c", "bytes", "image/png");
  const response = await h.send("GET", "/v1/kv");
  equal(
    await response.text(),
    `{"entries":[{"key":"a","value":"text","contentType":"text/plain","versionstamp":"${one}",` +
      `"expiresAt":null},{"key":"b","value":{ "n": 1,  "m": [] },"contentType":"application/json",` +
      `"versionstamp":"${two}","expiresAt":null},{"key":"c","valueBase64":"Ynl0ZXM=",` +
      `"contentType":"image/png","versionstamp":"${three}","expiresAt":null}],"cursor":null,` +
      `"versionstamp":"${three}"}`,
  );
});

const ranges: [string, string[]][] = [
  ["", ["k0000", "k0001", "k0002", "k0003"]],
  ["prefix=k000", ["k0000", "k0001", "k0002", "k0003"]],
  ["prefix=k0001", ["k0001"]],
  ["start=k0001", ["k0001", "k0002", "k0003"]],
  ["end=k0001", ["k0000"]],
  ["start=k0001&end=k0003", ["k0001", "k0002"]],
  ["prefix=k&start=a&end=k0001", ["k0000"]],
  ["prefix=j&start=k0001", []],
  ["start=k0003&end=k0001", []],
  ["start=k0001&end=k0001", []],
  ["reverse=true", ["k0003", "k0002", "k0001", "k0000"]],
  ["reverse&end=k0002", ["k0001", "k0000"]],
  ["keys_only=1", ["k0000", "k0001", "k0002", "k0003"]],
  ["prefix=%6b%30", ["k0000", "k0001", "k0002", "k0003"]],
  ["prefix=k%2B+/", []],
];
for (const [query, want] of ranges) {
  Deno.test(`GET /v1/kv?${query} lists the range`, async () => {
    const page = await list(await filled(4), query);
    deepEqual(keysOf(page), want);
    equal(page.cursor, null);
    if (query.startsWith("keys_only")) equal("value" in page.entries[0], false);
  });
}

Deno.test("a prefix of 0xff bytes has no end", async () => {
  const h = harness();
  await h.send("PUT", "/v1/kv/%ff%ff", { body: "x" });
  const page = await list(h, "prefix=%ff");
  deepEqual(page.entries.map((entry: { keyBase64: string }) => entry.keyBase64), ["//8="]);
});

for (const reverse of [false, true]) {
  // Guarantee: CON-3
  Deno.test(`every page of a cursor sees one version, reverse=${reverse}`, async () => {
    const h = await filled(7);
    const first = await list(h, `limit=3&reverse=${reverse}`);
    await put(h, "k0005", "changed");
    await put(h, "k00055", "new");
    await h.send("DELETE", "/v1/kv/k0001");
    // The cursor remembers the limit.
    const second = await list(h, `cursor=${first.cursor}`);
    const third = await list(h, `limit=2&reverse=${reverse}&cursor=${second.cursor}`);
    const entries = [...first.entries, ...second.entries, ...third.entries];
    const want = Array.from({ length: 7 }, (_, index) => `v${index}`);
    deepEqual(entries.map((entry) => entry.value), reverse ? want.reverse() : want);
    deepEqual(
      [first.versionstamp, second.versionstamp, third.cursor],
      [third.versionstamp, third.versionstamp, null],
    );
    // Its turns bring each page to another front, and those of earlier pages wait for their time.
    equal(h.database.holds.size, servingCount() - 1, "the last page lets the version go");
    h.clock.advance(61_000);
    equal(h.database.holds.size, 0);
  });
}

Deno.test("a limit has bounds, and 100 is the default", async () => {
  const h = await filled(101);
  equal((await list(h, "")).entries.length, 100);
  equal((await list(h, "limit=1")).entries.length, 1);
  equal((await list(h, "limit=9999")).entries.length, 101);
  equal((await list(h, "limit=10000")).entries.length, 101);
  for (const limit of ["0", "10001", "-1", "1.5", "x", ""]) {
    const refused = await h.send("GET", `/v1/kv?limit=${limit}`);
    equal((await problem(refused, 400, "invalid_request")).limit, 10_000);
  }
});

Deno.test("a cursor releases its version 60 s after its last page, and is valid while that is retained", async () => {
  const h = await filled(5);
  const first = await list(h, "limit=1");
  equal(h.database.holds.size, 1);
  h.clock.advance(59_000);
  const second = await list(h, `limit=1&cursor=${first.cursor}`);
  h.clock.advance(59_000);
  equal(h.database.holds.size, 1, "the second page put it off");
  h.clock.advance(3_000);
  equal(h.database.holds.size, 0);
  await put(h, "k0004", "too late");
  for (const renew of ["", "&renew=true", "&renew=false"]) {
    equal((await list(h, `limit=9&cursor=${second.cursor}${renew}`)).entries.at(-1).value, "v4");
  }
  h.clock.advance(1_000);
  h.database.watermark = h.database.lastVersion;
  const late = await h.send("GET", `/v1/kv?cursor=${second.cursor}`);
  await problem(late, 410, "cursor_expired");
  equal(h.clock.timerCount, 3, "only those that measure the process are left");
});

Deno.test("a cursor outlives a restart while its version is kept", async () => {
  const h = await filled(5);
  const first = await list(h, "limit=1");
  h.closing.abort();
  equal(h.database.holds.size, 0, "stopping lets every version go");
  const { app } = application({
    database: h.database,
    cluster: h.cluster,
    peers: lonePeers(h.clock),
    node: idleNode(),
    clock: h.clock,
    logger: silentLogger,
    config: appConfig(),
    closing: new AbortController().signal,
    onFatal() {},
  });
  const again = await app.request(`/v1/kv?limit=9&cursor=${first.cursor}`);
  equal((await again.json()).entries.length, 4);
  equal(h.database.holds.size, 0);
  await put(h, "later", "x");
  h.database.watermark = h.database.lastVersion;
  const gone = await app.request(`/v1/kv?limit=9&cursor=${first.cursor}`);
  await problem(gone, 410, "cursor_expired");
});

Deno.test("a cursor is refused where it is damaged or made for another range", async () => {
  const h = await filled(5);
  const { cursor } = await list(h, "prefix=k&limit=1");
  const damaged = cursor.slice(0, 5) + (cursor[5] === "A" ? "B" : "A") + cursor.slice(6);
  for (
    const query of [
      `cursor=${damaged}`,
      `cursor=${cursor.slice(0, -4)}`,
      "cursor=",
      "cursor=%ff",
      `prefix=k0&cursor=${cursor}`,
      `reverse=true&cursor=${cursor}`,
      `keys_only=true&cursor=${cursor}`,
      `count_only=true&cursor=${cursor}`,
    ]
  ) {
    await problem(await h.send("GET", `/v1/kv?${query}`), 400, "invalid_request");
  }
  equal((await list(h, `prefix=k&limit=9&cursor=${cursor}`)).entries.length, 4);
});

Deno.test("a list beyond the limit of cursors shares an older one, and still sees its own version", async () => {
  const h = await filled(4, { cursorCountMax: 2 * servingCount() });
  for (let count = 0; count < 5; count++) await listOnEach(h, "limit=1&prefix=k");
  await put(h, "k0003", "seen");
  const { cursor, versionstamp } = await list(h, "limit=1&prefix=k");
  equal(h.database.holds.size, 2 * servingCount());
  await put(h, "k0003", "too late");
  const second = await list(h, `limit=1&cursor=${cursor}`);
  const last = await list(h, `limit=9&cursor=${second.cursor}`);
  equal(last.versionstamp, versionstamp);
  equal(last.entries.at(-1).value, "seen");
  h.clock.advance(61_000);
  equal(h.database.holds.size, 0);
  h.database.watermark = h.database.lastVersion;
  await problem(
    await h.send("GET", `/v1/kv?cursor=${second.cursor}`),
    410,
    "cursor_expired",
  );
});

Deno.test("count_only counts", async () => {
  const h = await filled(5);
  const page = await list(h, "prefix=k&count_only=true&start=k0002");
  deepEqual(Object.keys(page), ["count", "versionstamp"]);
  equal(page.count, 3);
});

Deno.test("a list in MessagePack has raw bytes where JSON has base64", async () => {
  const h = harness();
  await put(h, "a", '{"n":1}', "application/json");
  await h.send("PUT", "/v1/kv/%ff", { body: new Uint8Array([1, 2]) });
  const response = await h.send("GET", "/v1/kv", { headers: { accept: "application/msgpack" } });
  const page = unpackMessage(await response.bytes()) as {
    entries: { key: unknown; value: unknown }[];
  };
  deepEqual(page.entries.map(({ key, value }) => [key, value]), [
    ["a", { n: 1 }],
    [Uint8Array.of(0xff), Uint8Array.of(1, 2)].map((bytes) => new Uint8Array(bytes)),
  ]);
});

Deno.test("DELETE removes a range in one step", async () => {
  const h = await filled(5);
  const headers = { "ankylo-session": "0".repeat(20) };
  const response = await h.send("DELETE", "/v1/kv?start=k0001&end=k0003", { headers });
  const body = await response.json();
  equal(body.deleted, 2);
  equal(response.headers.get("ankylo-session"), body.versionstamp);
  deepEqual(keysOf(await list(h, "")), ["k0000", "k0003", "k0004"]);
  equal((await (await h.send("DELETE", "/v1/kv?start=z&end=a")).json()).deleted, 0);
});

Deno.test("DELETE with a limit removes the first keys of a range, and tells if there are more", async () => {
  const h = harness();
  for (const key of ["a", "b1", "b2", "b3", "c"]) await put(h, key, "1");
  const remove = async (name: string) => {
    const headers = { "idempotency-key": name };
    const response = await h.send("DELETE", "/v1/kv?prefix=b&limit=2", { headers });
    const { deleted, more } = await response.json();
    return `${deleted} ${more}`;
  };
  equal(await remove("first"), "2 true");
  // The answer was lost: the keys that are left fit the limit now, but are still there.
  equal(await remove("first"), "2 true");
  equal(await remove("second"), "1 false");
  equal((await (await h.send("GET", "/v1/kv?count_only")).json()).count, 2);
  await problem(await h.send("DELETE", "/v1/kv?prefix=b&limit=0"), 400, "invalid_request");
});

Deno.test("DELETE of a range needs one, and refuses more than 10,000 keys", async () => {
  const h = harness();
  await problem(await h.send("DELETE", "/v1/kv"), 400, "invalid_request");
  const set = (index: number) => ({ op: "set", key: `k${index}`, value: "" });
  await h.post("/v1/batch", { operations: Array.from({ length: 10_000 }, (_, i) => set(i)) });
  await put(h, "l", "one too many");
  const refused = await problem(await h.send("DELETE", "/v1/kv?all=true"), 400, "invalid_request");
  equal(refused.limit, 10_000);
  equal((await (await h.send("DELETE", "/v1/kv?prefix=k")).json()).deleted, 10_000);
});

Deno.test("only all=true deletes all keys, and an empty bound deletes none", async () => {
  const h = await filled(3);
  const mistakes =
    "prefix= prefix prefix=&limit=10 start= start=&end= start=&end=z prefix=k&start= " +
    "start=k&end= limit=10 all= all=false all=true&prefix= all=true&prefix=k";
  for (const query of mistakes.split(" ")) {
    await problem(await h.send("DELETE", `/v1/kv?${query}`), 400, "invalid_request");
  }
  equal((await (await h.send("DELETE", "/v1/kv?all=true&limit=1")).json()).more, true);
  equal((await (await h.send("DELETE", "/v1/kv?all=true")).json()).deleted, 2);
});

Deno.test("a cursor comes alone, or with its whole query", async () => {
  const h = await filled(5);
  const parts = ["prefix=k", "where=/1^=k", "reverse", "keys_only"];
  const { cursor } = await list(h, `${parts.join("&")}&limit=1`);
  for (const query of ["limit=1", `${parts.join("&")}&limit=1`]) {
    deepEqual(keysOf(await list(h, `${query}&cursor=${cursor}`)), ["k0003"]);
  }
  for (const omitted of parts) {
    const query = parts.filter((part) => part !== omitted).join("&");
    await problem(await h.send("GET", `/v1/kv?${query}&cursor=${cursor}`), 400, "invalid_request");
  }
});

Deno.test("at= shows lists and counts as they were, on every page", async () => {
  const h = await filled(5);
  const then = (await list(h, "limit=1")).versionstamp;
  h.clock.advance(1_000);
  await h.send("DELETE", "/v1/kv?prefix=k000");
  await put(h, "k9", "new");
  deepEqual(keysOf(await list(h, "")), ["k9"]);
  equal((await list(h, `count_only&at=${then}`)).count, 5);
  equal((await list(h, "count_only&at=2026-09-21T14:13:21.5Z")).count, 5);
  const first = await list(h, `limit=2&at=${then}`);
  equal(first.versionstamp, then);
  const second = await list(h, `limit=2&at=${then}&cursor=${first.cursor}`);
  const third = await list(h, `cursor=${second.cursor}`);
  deepEqual(
    [...keysOf(first), ...keysOf(second), ...keysOf(third)],
    ["k0000", "k0001", "k0002", "k0003", "k0004"],
  );
});

Deno.test("at= with a time pages across nodes that measured a clock step differently", async () => {
  const [time, wallMicros] = ["2026-09-21T14:13:20.5Z", 1_790_000_000_500_000];
  const sample = { version: wallMicros - 5e6, offsetMicros: 1e6 };
  const scale = { samples: [sample], oldestVersion: 0, versionNow: wallMicros + 5e6 };
  const h = harness({}, idleNode({ timeScale: () => scale }));
  for (const key of "ab") await put(h, key, "1");
  h.clock.advance(5_000);
  const first = await list(h, `limit=1&at=${time}`);
  notEqual(first.versionstamp, versionstampText(wallMicros));
  sample.offsetMicros += 57;
  const second = await list(h, `limit=1&at=${time}&cursor=${first.cursor}`);
  deepEqual([keysOf(second), second.versionstamp], [["b"], first.versionstamp]);
});

Deno.test("at= refuses a future version, one that is not the cursor's, and a vacuumed one", async () => {
  const h = await filled(5);
  const { cursor, versionstamp } = await list(h, "limit=1");
  await put(h, "k9", "new");
  for (const query of [`at=${"0".repeat(16)}0000&cursor=${cursor}`, "at=2030-01-01T00:00:00Z"]) {
    await problem(await h.send("GET", `/v1/kv?${query}`), 400, "invalid_request");
  }
  h.database.watermark = h.database.lastVersion;
  for (const query of [`at=${versionstamp}`, `at=${versionstamp}&count_only`]) {
    const refused = await h.send("GET", `/v1/kv?${query}`);
    equal(typeof (await problem(refused, 410, "version_vacuumed")).oldest, "string");
  }
});

Deno.test("a list of an old version that is vacuumed before it is held has no second page", async () => {
  const h = await filled(5);
  const then = h.database.lastVersion;
  await put(h, "k9", "new");
  const hold = h.database.hold.bind(h.database);
  h.database.hold = (holder, options) => {
    h.database.watermark = h.database.lastVersion;
    return hold(holder, options);
  };
  const at = `0${then.toString(16)}`.padStart(16, "0") + "0000";
  const { cursor } = await list(h, `limit=1&at=${at}`);
  await problem(await h.send("GET", `/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
  equal((await list(h, "limit=1")).entries.length, 1, "the newest can still be held");
});

Deno.test("lists show expiresAt, and leave expired entries out", async () => {
  const h = await filled(1);
  await h.send("PUT", "/v1/kv/k0000x?ttl=1s", { body: "1" });
  const { entries } = await list(h, "");
  equal(entries[0].expiresAt, null);
  equal(entries[1].expiresAt, "2026-09-21T14:13:22.000002Z");
  h.clock.advance(1_001);
  deepEqual(keysOf(await list(h, "")), ["k0000"]);
  equal((await list(h, "count_only")).count, 1);
});

Deno.test("a cursor whose version an operator has released stays 410", async () => {
  const h = await filled(5);
  const { cursor } = await list(h, "limit=1");
  const [hold] = h.database.holds;
  equal(h.database.releaseHolder(hold.id), true);
  await problem(await h.send("GET", `/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
  equal(h.database.holds.size, 0);
});

Deno.test("a page whose version is released during the read is 410", async () => {
  const h = await filled(5);
  const { cursor } = await list(h, "limit=1");
  const scan = h.database.scan.bind(h.database);
  h.database.scan = (range, options) => {
    for (const { id } of [...h.database.holds]) h.database.releaseHolder(id);
    return scan(range, options);
  };
  await problem(await h.send("GET", `/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
});

Deno.test("a cursor holds its range only, and the common lease holds all keys", async () => {
  const h = await filled(5, { cursorCountMax: 2 * servingCount() });
  await listOnEach(h, "limit=1&prefix=k&end=k0003");
  await listOnEach(h, "limit=1&prefix=k");
  deepEqual(
    [...h.database.holds].map(({ range }) => range),
    [{ start: "k", end: "k0003" }, {}].flatMap((range) => Array(servingCount()).fill(range)),
  );
  await put(h, "l1", "x");
  await put(h, "l2", "x");
  const { cursor } = await list(h, "limit=1&prefix=l");
  equal(h.database.holds.size, 2 * servingCount(), "it shares the one of all keys");
  deepEqual(keysOf(await list(h, `cursor=${cursor}`)), ["l2"]);
});

Deno.test("a repeated delete with a limit takes no further keys of other shards", async () => {
  for (const open of [unplacedCluster, placedCluster]) {
    await using cluster = await open();
    const send = clientOf(cluster);
    for (const shard of [0, 1]) {
      const start = `{${keysIn(cluster, shard)[0]}}`;
      for (const key of [`${start}1`, `${start}2`, "~1", "~2", "~3"]) await cluster.put(key, "1");
      const headers = { "idempotency-key": `once ${shard}` };
      const path = `/v1/kv?start=${start}&limit=2`;
      const first = await send("DELETE", path, { headers });
      equal(first.body.deleted, 2);
      deepEqual(await send("DELETE", path, { headers }), first);
      equal((await send("GET", `/v1/kv?start=${start}&count_only=true`)).body.count, 3);
    }
  }
});
