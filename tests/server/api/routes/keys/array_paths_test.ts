/**
 * Array positions in every use of a field path, and unique indexes that pair the fields of an element.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { filterOf as clientFilterOf } from "../../../../../client/documents/documents.ts";
import { documentOf, valuesOf } from "../../../../../sharding/shard/documents/fields.ts";
import { parseField, parseSelection } from "../../../../../sharding/shard/documents/language.ts";
import { withoutPositions } from "../../../../../sharding/shard/documents/positions.ts";
import { oversizedText, uniqueTexts } from "../../../../../sharding/shard/indexes/unique_values.ts";
import { selector } from "../../../../../sharding/shard/query/selection.ts";
import { finishSteps } from "../../../../../storage/env/mod.ts";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import { putJson } from "../../../../support/sharding/entry_building.ts";
import { ExactClient } from "../../../../support/server/exact_client.ts";
import { loneNode } from "../../../../support/sharding/indexed_cluster.ts";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { numbersTo } from "../../../../support/share.ts";

const encoder = new TextEncoder();
const shirt = { sizes: [{ name: "S", stock: 0 }, { name: "M", stock: 5 }] };

function jsonValue(value: unknown) {
  const bytes = encoder.encode(typeof value === "string" ? value : JSON.stringify(value));
  return { bytes, contentType: "application/json" };
}

function parsed(value: unknown) {
  return documentOf(jsonValue(value).bytes, "json");
}

async function filled(values: readonly unknown[]): Promise<Harness> {
  const h = harness();
  const operations = values.map((value, at) => (
    { op: "set" as const, key: `k/${at}`, value: jsonValue(value) }
  ));
  await h.database.batch(operations, { deadlineMs: Infinity });
  return h;
}

async function sell(client: ExactClient, where: readonly string[], field: string) {
  const response = await client.send(
    "POST /v1/txn",
    JSON.stringify({
      checks: [{ key: "k/0", where }],
      mutations: [{ op: "add", key: "k/0", field, value: -1 }],
    }),
  );
  const { results, code } = JSON.parse(response.text);
  return { outcome: results?.[0] ?? code, warning: response.headers.get("ankylo-warning") };
}

/** Returns the combinations that a value holds in a unique index, sorted. */
function held(fields: string, value: unknown, hasArrayPaths = true): string[] {
  const index = {
    ...{ version: 7, prefix: "", fields, isUnique: true },
    ...{ arrayFields: 0, wholeVersion: 7, position: "" },
    ...!hasArrayPaths && { legacyRules: "names" as const },
  };
  return finishSteps(uniqueTexts(index, "user/ada", parsed(value)))
    .map((text) => text === oversizedText(index) ? "oversized" : text.replace("7 tuple ", ""))
    .sort();
}

Deno.test("a number in a path is a position in an array, and still a name in objects", () => {
  // The last column is the result before peer protocol 16.
  const cases: readonly (readonly [string, unknown, unknown[], unknown[]])[] = [
    ["a.1", ["x", "y"], ["y"], []],
    ['a."1"', ["x", "y"], ["y"], []],
    ["a.01", ["x", "y"], [], []],
    ["a.2", ["x", "y"], [], []],
    ["a.0", [null, "y"], [], []],
    ["a.0", "xy", [], []],
    ["a.length", ["x"], [], []],
    ["a.2024", { 2024: 3 }, [3], [3]],
    ["a.2024", [{ 2024: 3 }, { 2024: 4 }], [3, 4], [3, 4]],
    ["a.0", [{ 0: 3 }, { 0: 4 }], [3, 4], [3, 4]],
    ["a.0.0", [{ 0: 3 }, { 0: 4 }], [3], []],
    ["a.0.n", [{ 0: { n: 3 } }], [3], [3]],
    ["a.1.0", [[1, 2], [3, 4]], [3], []],
    ["a.0", [[1, 2], [3, 4]], [1, 2], []],
    ["a.b.0", [{ b: [1, 2] }, { b: [3, 4] }], [1, 3], []],
  ];
  for (const [path, a, values, older] of cases) {
    const [field, document] = [parseField(path), parsed({ a })];
    deepEqual(valuesOf(field, "", document), values, path);
    deepEqual(valuesOf(withoutPositions(field), "", document), older, path);
    const matched = ["x", "y", 1, 2, 3, 4]
      .filter((one) => clientFilterOf([`${path}=${one}`])({ key: "", value: { a } }));
    deepEqual(matched, values, `the client reads ${path}`);
  }
  deepEqual(valuesOf(parseField("a.1"), "", parsed('{"a":[1,9007199254740993]}')), [
    9007199254740993n,
  ]);
});

Deno.test("a selected element keeps its position", () => {
  const json = '{"a":[{"x":1,"y":2},{"x":3,"y":4},{"x":5}],"m":[[1,2],[3,4]],"o":{"1":7,"2":8}}';
  for (
    const [fields, selected] of [
      ["a.1.x", '{"a":[null,{"x":3}]}'],
      ["a.0.y,a.x", '{"a":[{"x":1,"y":2},{"x":3},{"x":5}]}'],
      ["a.2,a.y", '{"a":[{"y":2},{"y":4},{"x":5}]}'],
      ["m.1.1,o.1", '{"m":[null,[null,4]],"o":{"1":7}}'],
      ["a.3,a.2.y", "{}"],
    ]
  ) equal(finishSteps(selector(parseSelection(fields))(json)), selected);
});

Deno.test("conditions, order, groups and totals read positions", async () => {
  const h = await filled([
    { t: ["a", "b"], n: [1, 9] },
    { t: ["b", "a"], n: [2, 3] },
    { t: ["a"] },
  ]);
  const ask = async (query: string) => await (await h.send("GET", `/v1/kv?${query}`)).json();
  const keys = async (query: string) =>
    (await ask(query)).entries.map(({ key }: { key: string }) => key).join();
  equal(await keys("where=t.0=a"), "k/0,k/2");
  equal(await keys("where=t.0!=a"), "k/1");
  equal(await keys("where=!t.1"), "k/2");
  equal(await keys("order=n.1"), "k/1,k/0,k/2");
  deepEqual((await ask("group=t.0&sum=n.1")).groups, [
    { value: "a", count: 2, sum: { "n.1": 9 } },
    { value: "b", count: 1, sum: { "n.1": 3 } },
  ]);
});

Deno.test("a condition guards the array element that arithmetic changes", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  await client.put("k/0", JSON.stringify(shirt));
  const failed = { outcome: "check_failed", warning: null };
  deepEqual(await sell(client, ["sizes.0.stock!=0"], "sizes.0.stock"), failed);
  deepEqual(await sell(client, ['sizes."\\u0030".stock!=0'], "sizes.0.stock"), failed);
  deepEqual(await sell(client, ["sizes.1.name=M", "sizes.1.stock>=1"], "sizes.1.stock"), {
    outcome: 4,
    warning: null,
  });
});

Deno.test("a write is refused if different elements can meet its conditions", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const text = JSON.stringify({
    ...shirt,
    box: { name: "S", stock: 3 },
  });
  equal(await client.put("k/0", text), 200);
  for (const where of [["sizes.name=S", "sizes.stock>=1"], ["sizes.stock>=1"], ["sizes.name=M"]]) {
    equal((await sell(client, where, "sizes.0.stock")).outcome, "invalid_request");
  }
  const unpaired = ["sizes.name=S", "sizes.stock>=1"];
  equal((await sell(client, unpaired, "box.stock")).outcome, "invalid_request");
  equal(await client.get("/v1/kv/k/0"), text);
  const checks = unpaired.map((condition) => ({ key: "k/0", where: [condition] }));
  const mutations = [{ op: "set", key: "k/1", value: 1 }];
  equal((await client.send("POST /v1/txn", JSON.stringify({ checks, mutations }))).status, 200);
  equal((await sell(client, ["box.name=S", "box.stock>=1"], "box.stock")).outcome, 2);
  equal((await sell(client, ["sizes.name=S", "sizes.name=M"], "box.stock")).outcome, 1);
});

Deno.test("on any shard, unpaired conditions refuse a write but not a read with an idempotency key", async () => {
  await using cluster = await placedCluster();
  const client = new ExactClient(cluster);
  await client.put("k/0", JSON.stringify(shirt));
  const checks = [{ key: "k/0", where: ["sizes.name=S", "sizes.stock>=1"] }];
  const statusOf = async (name: string, rest: object): Promise<number> => {
    const body = JSON.stringify({ checks, ...rest });
    return (await client.send("POST /v1/txn", body, { "idempotency-key": name })).status;
  };
  for (const key of ["k/0", "k/1", "k/2", "k/3", "k/4"]) {
    equal(await statusOf(`read ${key}`, { reads: [{ key }] }), 200);
    equal(await statusOf(`write ${key}`, { mutations: [{ op: "set", key, value: 1 }] }), 400);
  }
});

Deno.test("totals are refused if a group shares an array with another of their fields", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const items = [{ sku: "a", qty: 1 }, { sku: "b", qty: 5 }];
  await client.put("k/0", JSON.stringify({ items, tags: [1, 2], box: items[0], total: 7 }));
  const send = (query: string) => client.send(`GET /v1/kv?prefix=k/&${query}`);
  for (
    const query of ["sku&sum=items.qty", "sku&max=items.qty", "sku,items.qty", "qty&sum=items.qty"]
  ) {
    const { status, text } = await send(`group=items.${query}`);
    const json = JSON.parse(text);
    deepEqual([status, json.parameter, json.key], [400, "group", "k/0"], query);
  }
  for (
    const [query, sums] of Object.entries({
      "group=items.0.sku&sum=items.0.qty": [1],
      "group=box.sku&sum=box.qty": [1],
      "group=box.sku&sum=items.qty": [6],
      "group=items.sku&sum=total": [7, 7],
    })
  ) {
    const json = JSON.parse((await send(query)).text);
    deepEqual(json.groups.flatMap(({ sum }: { sum: object }) => Object.values(sum)), sums, query);
  }
});

Deno.test("a write is refused for an array that is stored while the write is on its way", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const { database } = cluster.member().node;
  const run = database.run.bind(database);
  database.run = async (command, options) => {
    await run(putJson("k/0", shirt), { deadlineMs: options.deadlineMs });
    return await run(command, options);
  };
  const where = ["sizes.name=S", "sizes.stock>=1"];
  equal((await sell(client, where, "sizes.0.stock")).outcome, "invalid_request");
});

Deno.test("a compound unique index pairs the fields of one element, at every level", () => {
  const l = [{ p: 1, id: 17 }, { p: 2, id: 42 }, { p: 3 }, { p: 4, id: {} }, 5, null];
  deepEqual(held("l.p,l.id", { l }), ["1 17", "2 42"]);
  deepEqual(held("l.p,l.id", { l: l.slice(0, 2) }, false), ["1 17", "1 42", "2 17", "2 42"]);
  deepEqual(held("l.p,t,/2,l.id", { l, t: [8, 8] }), ['1 8 "ada" 17', '2 8 "ada" 42']);
  deepEqual(held("l.0.p,l.1.id", { l }), ["1 42"]);
  deepEqual(held("l.p,l.id", { l: { p: [1, 2], id: 3 } }), ["1 3", "2 3"]);
  deepEqual(held("l.p,l.id", { l: [[l[0]], [l[1]]] }), ["1 17", "2 42"]);
  deepEqual(held("l.p,l.id,none", { l }), []);
  const o = [{ n: 1, l: l.slice(0, 2) }, { n: 2, l: [{ p: 5, id: [6, 7] }] }];
  deepEqual(held("o.n,o.l.p,o.l.id", { o }), ["1 1 17", "1 2 42", "2 5 6", "2 5 7"]);
  deepEqual(held("l.p,l.id", '{"l":[{"p":1,"id":9007199254740993}]}'), ["1 9007199254740993"]);
});

Deno.test("only combinations across arrays are limited", () => {
  const logins = (count: number) => ({ l: numbersTo(count).map((n) => ({ p: n, id: n })) });
  deepEqual(held("l.p,l.id", logins(33), false), ["oversized"]);
  equal(held("l.p,l.id", logins(1_100)).length, 1_100);
  equal(held("l.p,l.id", { l: { p: numbersTo(32), id: numbersTo(32) } }).length, 1_024);
  deepEqual(held("l.p,l.id", { l: { p: numbersTo(33), id: numbersTo(32) } }), ["oversized"]);
});

Deno.test("repeated elements do not count towards the limit, as under the older rules", () => {
  const value = { l: numbersTo(600).map(() => ({ p: 1, id: 2 })), t: [3, 4] };
  for (const hasArrayPaths of [false, true]) {
    deepEqual(held("l.p,l.id,t", value, hasArrayPaths), ["1 2 3", "1 2 4"]);
  }
});

Deno.test("strict and orAbsent checks read positions, in reads and in writes across shards", async () => {
  await using cluster = await placedCluster();
  const client = new ExactClient(cluster);
  await client.put("shirt", JSON.stringify(shirt));
  await client.put("text", JSON.stringify(shirt), "text/plain");
  await client.put("expired?ttl=1s", JSON.stringify(shirt));
  await cluster.run(2_000);
  const upserts = numbersTo(4).map((n) => ({
    op: "merge",
    key: `o/${n}`,
    value: {},
    upsert: true,
  }));
  for (
    const [key, where, orAbsent, status] of [
      ["shirt", "sizes.0.stock!=0", false, 409],
      ["shirt", "sizes.1.stock!=0", false, 200],
      ["shirt", "sizes.0.stock>0", true, 409],
      ["shirt", "sizes.1.stock>0", true, 200],
      ["text", "sizes.1.stock!=0", false, 409],
      ["text", "!sizes.2", true, 409],
      ["expired", "sizes.0.stock>0", true, 200],
      ["expired", "sizes.1.stock!=0", false, 409],
    ] as const
  ) {
    for (const mutations of [[], upserts]) {
      const body = JSON.stringify({ checks: [{ key, where: [where], orAbsent }], mutations });
      equal((await client.send("POST /v1/txn", body)).status, status, body);
    }
  }
});
