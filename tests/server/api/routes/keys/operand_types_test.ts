/**
 * The warning `mistyped_operand`, which must not depend on indexes, shards or the keys of other tenants.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { ExactClient } from "../../../../support/server/exact_client.ts";
import { built, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { numbersTo } from "../../../../support/share.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";

/** Queries, and the field of which they warn. */
const queries: Readonly<Record<string, string | undefined>> = {
  "where=price>=10": "price",
  "where=price>=10&count_only": "price",
  "where=price!=10&limit=2": "price",
  "where=n>=2026-01-01&sum=n": "n",
  "where=n^=1": "n",
  "where=nocase(n)=ten": "n",
  "where=open=1&group=n": "open",
  "where=open=yes&order=n": "open",
  "where=box=Graz": "box",
  "where=tags=1": "tags",
  "where=price:1,true": "price",
  "where=(n=1%20or%20price=1)": "price",
  "where=n=1&where=price<1": "price",
  "where=.>5": ".",
  "sum=price": "price",
  "group=open&avg=price": "price",
  "max=open": "open",
  "where=n=1&sum=mixed": "mixed",
  "where=n=-1": undefined,
  "where=n>=%22%22": undefined,
  "where=price=none": undefined,
  "where=nocase(price)=none": undefined,
  "where=price!=none&limit=2": undefined,
  "where=mixed=-1": undefined,
  'where=n:-1,"1"': undefined,
  'where=(n=-1%20or%20n="1")': undefined,
  "where=typo=1": undefined,
  "where=/2=none&where=price=1": undefined,
  "sum=mixed,box&min=price": undefined,
};

async function store(client: ExactClient, values: readonly [string, unknown][]): Promise<void> {
  const operations = values.map(([key, value]) => ({ op: "set", key, value }));
  equal((await client.send("POST /v1/batch", JSON.stringify({ operations }))).status, 200);
}

async function warnedField(
  client: ExactClient,
  query: string,
  headers?: Record<string, string>,
): Promise<string | undefined> {
  const reply = await client.send(`GET /v1/kv?${query}`, undefined, headers);
  equal(reply.status, 200, `${query}: ${reply.text}`);
  return fieldIn(reply);
}

function fieldIn({ headers }: { readonly headers: Headers }): string | undefined {
  const warning = headers.get("ankylo-warning") ?? "";
  return /mistyped_operand: .*? the field (?:nocase\()?([^ )]+)/.exec(warning)?.[1];
}

for (const shardCount of [1, 4]) {
  Deno.test(`a query warns if its types fit no value, with ${shardCount} shards`, async () => {
    await using cluster = await loneNode(shardCount);
    const client = new ExactClient(cluster);
    await store(
      client,
      numbersTo(20).map((n) => [
        `u/${n}`,
        { n, price: `$${n}`, open: n > 5, box: {}, tags: ["a"], mixed: n === 19 ? n : "none" },
      ]),
    );
    for (const indexes of [[], ["n", "price", "open", "mixed", "tags", "nocase(price)"]]) {
      for (const fields of indexes) {
        await client.send(`PUT /v1/admin/indexes?prefix=u/&fields=${fields}`);
        await built(cluster);
      }
      for (const [query, expected] of Object.entries(queries)) {
        for (const type of /group|count|sum|max/.test(query) ? ["json"] : ["json", "x-ndjson"]) {
          const field = await warnedField(client, `prefix=u/&${query}`, {
            accept: `application/${type}`,
          });
          deepEqual([query, type, indexes, field], [query, type, indexes, expected]);
        }
      }
    }
    const { headers } = await client.send("GET /v1/kv?prefix=u/&where=price>1");
    match(headers.get("ankylo-warning") ?? "", /no number, only text; .*double quotes/);
  });
}

Deno.test("the types of a field are found behind many entries that lack it", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  for (const part of "ab") {
    await store(client, numbersTo(700).map((n) => [`u/${part}${n}`, { n }]));
  }
  await store(client, [["u/y", { year: "1982", mixed: "a" }], ["u/z", { mixed: 1 }]]);
  equal(await warnedField(client, "prefix=u/&where=year>=2000"), "year");
  equal(await warnedField(client, "prefix=u/&where=mixed>=2000"), undefined);
});

Deno.test("the warning tells a limited token nothing about other keys", async () => {
  await using served = new ServedCluster(await loneNode());
  await served.grant("own", { "u/own/": "read" });
  await putAll(served.cluster, [
    ["u/other/1", { secret: "text", year: 1982 }],
    ["u/own/1", { year: "1982" }],
  ]);
  for (const indexes of [[], ["secret", "year"]]) {
    for (const fields of indexes) {
      const path = `/v1/admin/indexes?prefix=u/&fields=${fields}`;
      equal((await served.send("root", { method: "PUT", path })).status, 202);
      await built(served.cluster);
    }
    const found = [];
    for (const name of ["root", "own"]) {
      for (const query of ["where=secret=1", "sum=secret", "where=year=1"]) {
        found.push(fieldIn(await served.send(name, { path: `/v1/kv?prefix=u/&${query}` })));
      }
    }
    deepEqual(found, ["secret", "secret", undefined, undefined, undefined, "year"]);
  }
});
