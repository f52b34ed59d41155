/**
 * Queries over HTTP: refusals, bounds, explanations, and nodes of an older version.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { AppConfig } from "../../../../../server/requests/context/context.ts";
import { unpackMessage } from "../../../../../server/formats/message_pack.ts";
import { PeerCallError } from "../../../../../consensus/mod.ts";
import { Reservation } from "../../../../../storage/env/mod.ts";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { jsonEntry } from "../../../../sharding/shard/query/lanes.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";

const stream = { headers: { accept: "application/x-ndjson" } };

async function filled(values: readonly unknown[], config: Partial<AppConfig> = {}) {
  const h = harness(config);
  const operations = values.map((value, at) => (
    { op: "set" as const, key: `k${String(at).padStart(5, "0")}`, value: jsonEntry("", value) }
  ));
  await h.database.batch(operations, { deadlineMs: Infinity });
  return h;
}

function numbers(length: number): { n: number }[] {
  return Array.from({ length }, (_, n) => ({ n }));
}

async function ask(h: Harness, query: string) {
  const answer = await h.send("GET", `/v1/kv?${query}`);
  equal(answer.status, 200, query);
  return await answer.json();
}

async function tooLarge(h: Harness, query: string, init?: RequestInit) {
  return await problem(await h.send("GET", `/v1/kv?${query}`, init), 400, "query_too_large");
}

Deno.test("a query that cannot be read is refused with its parameter", async () => {
  const h = await filled(numbers(3));
  const plain = (await ask(h, "limit=1")).cursor;
  const own = (await ask(h, "limit=1&where=n&order=n")).cursor;
  const cases = {
    where: ["where=", "where=a~1", "where=a=%ff", "where=a&".repeat(17), "where=a&delimiter=/"],
    order: ["order=a,b,c,d,e", "order=a&reverse", "order=a&order=b", "order="],
    select: ["select=/1", "select=a&keys_only", `where=${"a".repeat(8_192)}&select=a`],
    group: ["group=a,b,c,d,e", "group=a&limit=1", "group=a&count_only", "group=a&order=a"],
    index: ["index=country,lat", "index=", "index=-n", "index=n&delimiter=/"],
    explain: [`explain&cursor=${own}`],
    cursor: [`cursor=${plain}&where=n`, `cursor=${own}&where=m`, `cursor=${own}&order=-n`],
  };
  const refused = async (method: string, query: string, init?: RequestInit) =>
    (await problem(await h.send(method, `/v1/kv?${query}`, init), 400, "invalid_request"))
      .parameter;
  for (const [parameter, queries] of Object.entries(cases)) {
    for (const query of queries) equal(await refused("GET", query), parameter, query);
  }
  equal(await refused("GET", "group=n", stream), "group");
  equal(await refused("DELETE", "prefix=k&where=n=1"), "where");
  equal((await ask(h, `count_only&${"where=n&".repeat(16)}`)).count, 3);
});

// Guarantee: QRY-1
Deno.test("a page, a count and groups examine a bounded number of entries, and a stream any", async () => {
  const h = await filled(numbers(11), { queryEntryCountMax: 10 });
  for (
    const query of ["where=n=10", "where=n&count_only", "group=n", "order=n", "where=m&explain"]
  ) {
    const { examined, limit, advice } = await tooLarge(h, query);
    deepEqual([examined, limit, typeof advice], [11, 10, "string"]);
  }
  await tooLarge(h, "order=n", stream);
  equal((await ask(h, "where=n&count_only&start=k00001")).count, 10);
  equal((await ask(h, "count_only&index=none")).count, 11);
  equal((await ask(h, "select=n")).entries.length, 11);
  equal((await ask(h, "where=n>=8&limit=1")).entries[0].value.n, 8);
  match(await (await h.send("GET", "/v1/kv?where=n=10", stream)).text(), /^\{"key":"k00010".*\n$/);
  deepEqual([h.server.memory.queries.usedBytes, h.server.streams.used], [0, 0]);
});

Deno.test("an order gives 10,000 results of any number of matches, and groups are as many", async () => {
  const h = await filled(numbers(10_001));
  const first = await ask(h, "order=-n&limit=9999&keys_only");
  const second = await ask(h, `cursor=${first.cursor}&limit=1000`);
  deepEqual([first.entries[0].key, second.entries.length], ["k10000", 1]);
  equal((await tooLarge(h, `cursor=${second.cursor}`)).parameter, "order");
  equal((await tooLarge(h, "order=n", stream)).limit, 10_000);
  equal((await tooLarge(h, "group=n")).parameter, "group");
  equal((await ask(h, "group=n&where=n>0")).groups.length, 10_000);
});

Deno.test("an order gives ten pages if they have more than 10,000 results", async () => {
  const h = await filled(numbers(10_012));
  let page = await ask(h, "order=-n&limit=1001&keys_only");
  const keys = [];
  for (let pageCount = 1; pageCount <= 10; pageCount++) {
    if (pageCount > 1) page = await ask(h, `cursor=${page.cursor}`);
    keys.push(...page.entries.map(({ key }: { key: string }) => Number(key.slice(1))));
  }
  deepEqual(keys, Array.from({ length: 10_010 }, (_, at) => 10_011 - at));
  equal((await tooLarge(h, `cursor=${page.cursor}`)).limit, 10_010);
});

Deno.test("a group or total over objects gets a warning, and one over missing fields none", async () => {
  const h = await filled([{ a: 1, b: 1, list: [{}] }, { a: { x: 1 }, box: { x: 1 } }, { b: null }]);
  const expected = {
    "group=a": ["a"],
    "group=box": ["box"],
    "group=.": ["."],
    "group=b,list": ["list"],
    "sum=box,b&max=box": ["box"],
    "group=b": [],
    "group=a.x&sum=b": [],
    "group=/1": [],
  };
  for (const [query, fields] of Object.entries(expected)) {
    const warning = (await h.send("GET", `/v1/kv?${query}`)).headers.get("ankylo-warning") ?? "";
    const named = warning.matchAll(/object_field: the field (\S+)/g).map(([, field]) => field);
    deepEqual([...named], fields, query);
  }
});

Deno.test("a stream goes on over pieces without a match", async () => {
  const h = await filled(numbers(30));
  const query = h.database.query.bind(h.database);
  h.database.query = (range, options) => query(range, { ...options, examinedCountMax: 3 });
  h.clock.yield = () => Promise.resolve();
  const text = await (await h.send("GET", "/v1/kv?where=n:3,4,28&reverse", stream)).text();
  deepEqual(text.trim().split("\n").map((line) => JSON.parse(line).value.n), [28, 4, 3]);
});

Deno.test("a query ends without memory, without a client and with the server, and gives all back", async () => {
  const h = await filled(numbers(10), { querySizeBytesInFlightMax: 2_000 });
  await problem(await h.send("GET", "/v1/kv?order=n"), 429, "overloaded");
  equal((await ask(h, "order=n&limit=2")).entries.length, 2);
  const query = h.database.query.bind(h.database);
  h.database.query = (range, options) => {
    h.clock.advance(1_000);
    return query(range, options);
  };
  const gone = { signal: AbortSignal.abort() };
  await problem(await h.send("GET", "/v1/kv?order=n&limit=2", gone), 408, "request_timeout");
  h.closing.abort();
  await problem(await h.send("GET", "/v1/kv?where=n=1"), 503, "stopping");
  equal(h.server.memory.queries.usedBytes, 0);
});

Deno.test("a stream that has begun goes on while others use the memory for queries", async () => {
  const h = await filled(numbers(30));
  const query = h.database.query.bind(h.database);
  h.database.query = (range, options) => query(range, { ...options, examinedCountMax: 3 });
  h.clock.yield = () => Promise.resolve();
  const { queries } = h.server.memory;
  const others = new Reservation(queries);
  others.resize(2 ** 52);
  const text = await (await h.send("GET", "/v1/kv?where=n:3,28", stream)).text();
  deepEqual(text.trim().split("\n").map((line) => JSON.parse(line).value?.n), [3, 28]);
  others.resize(0);
  equal(queries.usedBytes, 0);
});

Deno.test("explain tells what was read, and that a field has text or is not there", async () => {
  const h = await filled([{ zip: "1010" }, { zip: "8010" }, { zip: "1010" }]);
  const explain = async (query: string) => {
    const { versionstamp: _, ...figures } = await ask(h, `explain&${query}`);
    return figures;
  };
  const figures = {
    invalidJson: 0,
    validated: 3,
    ...{ plan: "scan", estimated: 3, cost: 3, rivals: [], examined: 3, matched: 2 },
    ...{ partitions: null, statistics: null, advice: null },
  };
  deepEqual(await explain('where=zip="1010"&count_only'), figures);
  deepEqual(await explain('where=zip="1010"&order=zip'), { ...figures, plan: "scan and sort" });
  deepEqual(await explain("limit=1"), { ...figures, estimated: 2, cost: 2, examined: 2 });
  match((await explain("where=zip=1010")).advice, /zip contains strings.*"1010"/);
  match((await explain("where=zip&where=size=1010")).advice, /have no field size: check/);
  equal((await explain('where=zip="9"&where=size!=1')).advice, null);
  equal((await explain("where=size=1&prefix=none")).advice, null);
});

Deno.test("groups show a segment that is not UTF-8 as bytes, and MessagePack has selected fields", async () => {
  const h = harness();
  await put(h, "k/%ff", '{"a":1,"b":2}', "application/json");
  deepEqual((await ask(h, "group=/2")).groups, [{ valueBase64: "/w==", count: 1 }]);
  const headers = { accept: "application/msgpack" };
  const answer = await h.send("GET", "/v1/kv?select=b", { headers });
  const { entries } = unpackMessage(await answer.bytes()) as { entries: { value: unknown }[] };
  deepEqual(entries[0].value, { b: 2 });
});

Deno.test("a query fails and releases its snapshot if a replica never starts to serve queries", async () => {
  await using cluster = await placedCluster();
  const send = clientOf(cluster);
  cluster.member("c").node.peers.handle("query", () => {
    throw new PeerCallError("not_implemented", "Cannot serve the request: no handler for query");
  });
  equal((await send("GET", "/v1/kv?where=a")).status, 503);
  ok(Array.isArray((await send("GET", "/v1/kv")).body.entries));
  deepEqual(cluster.member().node.database.holders().filter(({ kind }) => kind === "read"), []);
});
