/**
 * Totals and groups of several fields over HTTP: their semantics, limits and independence of the plan.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { AppConfig } from "../../../../../server/requests/context/context.ts";
import type { Mutation } from "../../../../../server/node/mod.ts";
import { parseExactJson } from "../../../../../server/formats/exact_json.ts";
import { unpackMessage } from "../../../../../server/formats/message_pack.ts";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { SeededRandom } from "../../../../../storage/env/mod.ts";
import { commit, placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { fetchOf } from "../../../../support/server/cluster_client.ts";
import { ExactClient } from "../../../../support/server/exact_client.ts";
import { type Harness, harness, problem } from "../../../../support/server/harness.ts";
import { transaction } from "../../../../support/sharding/entry_building.ts";
import { createIndexes, loneNode } from "../../../../support/sharding/indexed_cluster.ts";
import { numbersTo, withShare } from "../../../../support/share.ts";

const encoder = new TextEncoder();

function jsonValue(json: string) {
  return { bytes: encoder.encode(json), contentType: "application/json" };
}

async function filled(values: readonly unknown[], config: Partial<AppConfig> = {}) {
  const h = harness(config);
  const operations = values.map((value, at) => ({
    op: "set" as const,
    key: `k/${at}`,
    value: jsonValue(typeof value === "string" ? value : JSON.stringify(value)),
  }));
  await h.database.batch(operations, { deadlineMs: Infinity });
  return h;
}

/** Returns the text of a response, without its versionstamp. */
async function ask(h: Harness, query: string): Promise<string> {
  const response = await h.send("GET", `/v1/kv?${query}`);
  const text = await response.text();
  equal(response.status, 200, text);
  return text.replace(/,"versionstamp":"\w+"/, "");
}

async function tooLarge(h: Harness, query: string) {
  return await problem(await h.send("GET", `/v1/kv?${query}`), 400, "query_too_large");
}

Deno.test("totals skip missing and non-numeric values, and are null without a number", async () => {
  const h = await filled([
    { g: "a", n: 0.1, at: "2026-02" },
    { g: "a", n: [0.1, 0.1, "7", [0.3]], at: "2026-01" },
    { g: "b", n: "9", at: true },
    { g: "b", n: null, at: {} },
    { n: -0.2 },
    "17",
  ]);
  deepEqual(JSON.parse(await ask(h, "sum=n,at,n&avg=n&min=n,at&max=n,at,none")), {
    count: 6,
    sum: { n: 0.4, at: null },
    avg: { n: 0.08 },
    min: { n: -0.2, at: "2026-01" },
    max: { n: 0.3, at: "2026-02", none: null },
  });
  deepEqual(JSON.parse(await ask(h, "group=g&sum=n")).groups, [
    { value: "a", count: 2, sum: { n: 0.6 } },
    { value: "b", count: 2, sum: { n: null } },
    { value: null, count: 2, sum: { n: -0.2 } },
  ]);
  equal(await ask(h, "prefix=none&avg=n&count_only"), '{"count":0,"avg":{"n":null}}');
  equal(await ask(h, "prefix=none&avg=n&group=g"), '{"groups":[]}');
  equal(JSON.parse(await ask(h, "explain&sum=n&where=g=a")).matched, 2);
});

// Guarantee: QRY-4
Deno.test("sums and extremes keep the stored digits", async () => {
  const cases: readonly (readonly [string, string, string])[] = [
    ["sum", "1e308,1e-308,-1e308", "1e-308"],
    ["sum", "1e308,1e308", "2e+308"],
    ["sum", "1e20,1e-20", `1${"0".repeat(20)}.${"0".repeat(19)}1`],
    ["sum", "9007199254740991,1,1", "9007199254740993"],
    ["sum", "1e22,1e22", `2${"0".repeat(22)}`],
    ["sum", "0.10000000000000000001,19.90,-0,0e99999999999", "20.00000000000000000001"],
    ["sum", `1.${"0".repeat(100_000)},1e-400,1e999,-1e999,-1`, "1e-400"],
    ["max", "0.1,0.10000000000000000001,0.1", "0.10000000000000000001"],
    ["min", "-0.1,-0.10000000000000000001,0,1e-400", "-0.10000000000000000001"],
    ["max", "1e999,2e999,1e308", "2e+999"],
    ["min", "1234567890123456789,1234567890123456788", "1234567890123456788"],
    ["avg", "1,0,0", String(1 / 3)],
    [
      "avg",
      "-1234567890123456789,-1234567890123456790,-1234567890123456790",
      "-1234567890123456790",
    ],
    ["avg", "1e308,1e308", "1e+308"],
  ];
  for (const [kind, numbers, wanted] of cases) {
    const apart = numbers.split(",").map((text) => `{"a":{"n": ${text}}}`);
    for (const values of [apart, apart.toReversed(), [`{"a":{"n":[${numbers}]}}`]]) {
      const text = await ask(await filled(values), `${kind}=a.n`);
      equal(text, `{"count":${values.length},"${kind}":{"a.n":${wanted}}}`);
    }
  }
});

Deno.test("a number with too many digits fails the totals, and is named", async () => {
  for (const text of ["1e1024", "1e-1025", "1e99999999999999999999999", "7".repeat(200_000)]) {
    const h = await filled([{ n: 1, m: 1 }, `{"n":${text},"m":2}`]);
    const { key, parameter, limit } = await tooLarge(h, "sum=m&max=n");
    deepEqual([key, parameter, limit], ["k/1", "max", 1_024]);
    equal(await ask(h, "sum=m"), '{"count":2,"sum":{"m":3}}');
    equal(await ask(h, "sum=n&where=m=1"), '{"count":1,"sum":{"n":1}}');
  }
});

Deno.test("several fields group by each combination of their values", async () => {
  const h = await filled([
    { a: [2, 1, 1], b: ["x", "y"], n: 1 },
    { a: 1, b: "x", n: 2 },
    { b: {} },
  ]);
  deepEqual(JSON.parse(await ask(h, "group=a,b&sum=n")).groups, [
    { value: [1, "x"], count: 2, sum: { n: 3 } },
    { value: [1, "y"], count: 1, sum: { n: 1 } },
    { value: [2, "x"], count: 1, sum: { n: 1 } },
    { value: [2, "y"], count: 1, sum: { n: 1 } },
    { value: [null, null], count: 1, sum: { n: null } },
  ]);
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  await client.put("z/%ff", '{"a":12345678901234567890,"__proto__":0.5}');
  match(
    await client.get("/v1/kv?group=/2,a&sum=__proto__"),
    /"value":\[\{"valueBase64":"\/w=="\},12345678901234567890\],"count":1,"sum":\{"__proto__":0.5\}/,
  );
  const headers = { accept: "application/msgpack" };
  const packed = await client.send("GET /v1/kv?group=/2,/1&sum=a&min=b", undefined, headers);
  const { groups: [{ value, ...rest }] } = unpackMessage(packed.bytes) as {
    groups: { value: [Uint8Array, string] }[];
  };
  deepEqual([[...value[0]], value[1]], [[0xff], "z"]);
  deepEqual(rest, { count: 1, sum: { a: 12345678901234567890n }, min: { b: null } });
});

Deno.test("groups are limited in number, size and the work that arrays multiply", async () => {
  const wide = numbersTo(1_000);
  const product = await filled([{ a: wide, b: wide, c: wide, d: wide }]);
  equal((await tooLarge(product, "group=a,b,c,d")).parameter, "group");

  const side = numbersTo(100);
  const full = await filled([{ a: side, b: side, n: 0.5 }, { a: -1 }]);
  const { groups } = JSON.parse(await ask(full, "group=a,b&avg=n&where=n"));
  deepEqual([groups.length, groups[0].avg], [10_000, { n: 0.5 }]);
  equal((await tooLarge(full, "group=a,b")).parameter, "group");

  const long = await filled([{ a: side, b: "x".repeat(200_000) }]);
  for (const query of ["group=a,b", "group=a&max=b"]) {
    equal((await tooLarge(long, query)).parameter, "group");
  }

  const ten = numbersTo(10);
  const repeated = await filled(side.map(() => ({ a: ten, b: ten })), { queryEntryCountMax: 500 });
  ok(Number((await tooLarge(repeated, "group=a,b")).examined) < 600);
  equal(JSON.parse(await ask(repeated, "group=a&sum=b")).groups.length, 10);
  const few = await filled(ten.map((n) => ({ n })), { queryEntryCountMax: 9 });
  equal((await tooLarge(few, "sum=n")).limit, 9);
  equal(few.server.memory.queries.usedBytes, 0);
});

Deno.test("invalid totals are refused with their parameter", async () => {
  const h = harness();
  const many = numbersTo(16).map((n) => `f${n}`).join();
  const cases = {
    sum: ["sum=", "sum=-a", "sum=/2", "sum=a&limit=1", "sum=a&order=a", "sum=a&delimiter=/"],
    avg: ["avg=a&select=a", "avg=a&reverse", "avg=a&cursor=x"],
    max: [`sum=${many}&max=a`],
    group: ["group=a,a", "group=a,-b", "group=a,b&count_only"],
    paged: ["min=a&count_only&paged"],
  };
  for (const [parameter, queries] of Object.entries(cases)) {
    for (const query of queries) {
      const found = await problem(await h.send("GET", `/v1/kv?${query}`), 400, "invalid_request");
      equal(found.parameter, parameter, query);
    }
  }
  const headers = { accept: "application/x-ndjson" };
  await problem(await h.send("GET", "/v1/kv?sum=a", { headers }), 400, "invalid_request");
});

interface Sale {
  readonly tags: readonly string[];
  readonly shop: number;
  /** In units of 10^-24. */
  readonly amounts: readonly bigint[];
}

const places = 24;

function decimal(units: bigint): string {
  const digits = String(units < 0n ? -units : units).padStart(places + 1, "0");
  return `${units < 0n ? "-" : ""}${digits.slice(0, -places)}.${digits.slice(-places)}`;
}

function unitsOf(number: unknown): bigint | null {
  if (number === null) return null;
  const [mantissa, power = "0"] = JSON.stringify(number).split("e");
  const [whole, fraction = ""] = mantissa.split(".");
  return BigInt(whole + fraction) * 10n ** BigInt(places + Number(power) - fraction.length);
}

function expectedGroups(sales: readonly Sale[]): unknown[] {
  return ["x", "y", "z", null].flatMap((tag) =>
    [1, 2].flatMap((shop) => {
      const own = sales.filter((sale) =>
        sale.shop === shop && (tag === null ? sale.tags.length === 0 : sale.tags.includes(tag))
      );
      const all = own.flatMap(({ amounts }) => amounts).sort((a, b) => a < b ? -1 : 1);
      const sum = all.length === 0 ? null : all.reduce((a, b) => a + b);
      return own.length === 0
        ? []
        : [[[tag, shop], own.length, sum, all.at(0) ?? null, all.at(-1) ?? null]];
    })
  );
}

const layouts = {
  "one shard": () => loneNode(1),
  "4 shards": () => loneNode(4),
  "placed shards": placedCluster,
};
for (const [layout, open] of Object.entries(layouts)) {
  // Guarantee: QRY-4
  Deno.test(
    `totals equal integer arithmetic under every plan and at past versions, on ${layout}`,
    withShare({ few: 1, sweep: 2 }, async (share) => {
      for (const seed of share.of(numbersTo(50))) {
        const random = new SeededRandom(seed);
        const some = <Item>(draw: () => Item) => Array.from({ length: random.below(3) }, draw);
        await using cluster = await open();
        await createIndexes(cluster, "s/", "shop", "tags,amounts");
        const sales = new Map<string, Sale>();
        const snapshots: [number, Sale[]][] = [];
        for (let round = 0; round < 3; round++) {
          const written = new Map(
            numbersTo(60).map(() => [`s/${random.below(120)}`, {
              tags: some(() => "xyz"[random.below(3)]),
              shop: random.below(3),
              amounts: some(() =>
                BigInt(random.below(2_001) - 1_000) * 10n ** BigInt(random.below(44)) +
                BigInt(random.below(2))
              ),
            }]),
          );
          const mutations = [...written].map(([key, sale]): Mutation => {
            sales.set(key, sale);
            const amounts = `"amounts":[${sale.amounts.map(decimal)}]`;
            const json = `{"tags":${JSON.stringify(sale.tags)},"shop":${sale.shop},${amounts}}`;
            return { op: "set", key, value: jsonValue(json) };
          });
          snapshots.push([await commit(cluster, transaction({ mutations })), [...sales.values()]]);
        }
        // Short steps, so that many partial results are merged.
        const { database } = cluster.member().node;
        const query = database.query.bind(database);
        database.query = (range, options) => query(range, { ...options, sizeBytesMax: 2_000 });
        const fetch = fetchOf(cluster);
        for (const [version, all] of snapshots) {
          for (const index of ["none", "shop", "tags,amounts"]) {
            const url =
              "http://127.0.0.1/v1/kv?prefix=s/&where=shop>0&group=tags,shop&sum=amounts" +
              `&min=amounts&max=amounts&index=${index}&at=${versionstampText(version)}`;
            const text = await cluster.world.scheduler.until(fetch(url).then((one) => one.text()));
            const { groups } = parseExactJson(text) as {
              groups: Record<string, { amounts: unknown }>[];
            };
            deepEqual(
              groups.map((
                { value, count, sum, min, max },
              ) => [value, count, ...[sum, min, max].map(({ amounts }) => unitsOf(amounts))]),
              expectedGroups(all),
            );
          }
        }
      }
    }),
  );
}
