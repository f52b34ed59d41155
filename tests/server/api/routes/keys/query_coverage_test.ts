/**
 * Queries that rely on what index entries prove, compared byte for byte with a scan.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { Mutation } from "../../../../../server/node/mod.ts";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { SeededRandom } from "../../../../../storage/env/mod.ts";
import { commitVerbatim } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf, fetchOf } from "../../../../support/server/cluster_client.ts";
import { transaction } from "../../../../support/sharding/entry_building.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { numbersTo, withShare } from "../../../../support/share.ts";

const fieldTexts = [
  ...["1", "1.0", "1.00000000000000000001", "-0", "0", "2", "1e999", "-1e999", "true", "null"],
  ...["9007199254740993", "9007199254740992", "-9007199254740993", `1${"0".repeat(199)}1`],
  ...["[1,1]", "[1,2]", "[1,null]", "[]", "{}", '[2,"x"]', '"x"', '"\\u0001\\u0000é"', '"\\ud800"'],
  `"${"x".repeat(300)}"`,
];
const forms: readonly (readonly [contentType: string, spell: (json: string) => string])[] = [
  ["application/json", (json) => json],
  ["application/json", (json) => `\ufeff${json}`],
  ["application/json", (json) => ` ${json}`],
  ["application/json", (json) => json.replace(":", ":\r\n\t")],
  ["application/json", (json) => json.slice(0, -1)],
  ["application/geo+json", (json) => json],
  ["text/plain", (json) => json],
];
const conditions = ["", "where=a=1&", "where=a>=0&", "where=a:1,2,x&", "where=!a&", "where=a!=1&"];
const shapes = [
  ...["count_only", "group=a", "group=b", "group=b,a", "group=/2,a", "group=/2,/4"],
  ...[
    "group=a&sum=a&max=a",
    "group=b&sum=a&max=a",
    "limit=7",
    "exact",
    "order=-a",
    "select=a",
    "select=b&order=a",
  ],
];

// Guarantee: QRY-1
Deno.test(
  "groups, totals, selections and pages through an index have the bytes that a scan gives",
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(100))) {
      const random = new SeededRandom(seed);
      const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)];
      await using cluster = await loneNode(1 + seed % 2);
      await createIndexes(cluster, "c/", "a", "a,b");
      // Every field text and every form occurs, in combinations that the seed chooses.
      const documents = [
        ...[...fieldTexts, ...fieldTexts].map((a) => ({ a, form: forms[0] })),
        ...forms.flatMap((form) => ["1", pick(fieldTexts)].map((a) => ({ a, form }))),
      ];
      const keys = documents.map((_, place) => `c/${random.below(3)}/${place}`);
      const mutations = documents.map(({ a, form: [contentType, spell] }, place): Mutation => {
        const bytes = new TextEncoder().encode(spell(`{"a":${a},"b":${pick(fieldTexts)}}`));
        const isExpiring = place < fieldTexts.length && random.below(4) === 0;
        const value = { bytes, contentType, ttlMicros: isExpiring ? 1 : undefined };
        return { op: "set", key: keys[place], value };
      });
      await commitVerbatim(cluster, transaction({ mutations }));
      const at = versionstampText(await putAll(cluster, [["c/0", {}]]));
      await putAll(cluster, keys.map((key) => [key, { a: 2, b: "later" }]));
      const fetch = fetchOf(cluster);
      const ask = (query: string) =>
        cluster.world.scheduler.until(
          fetch(`http://127.0.0.1/v1/kv?prefix=c/&at=${at}&${query}`).then(async (response) => {
            const text = await response.text();
            // A group cannot share an array with an operand.
            if (
              query.includes("group=a&sum=a") && /reach into one array/.test(text)
            ) return "refused";
            equal(response.status, 200, `${query}: ${text}`);
            return text.replace(/"cursor":"[^"]*"/, "");
          }),
        );
      for (const query of conditions.flatMap((where) => shapes.map((shape) => where + shape))) {
        const scanned = await ask(`${query}&index=none`);
        for (const index of ["a", "a,b"]) {
          equal(await ask(`${query}&index=${index}`), scanned, `${query} through ${index}`);
        }
      }
    }
  }),
);

Deno.test("groups by indexed fields read the index and no values", async () => {
  await using cluster = await loneNode();
  await createIndexes(cluster, "c/", "a,b");
  await putAll(cluster, numbersTo(40).map((n) => [`c/${n}`, { a: n % 2, b: n % 4, c: n }]));
  const send = clientOf(cluster);
  const planOf = async (query: string) => {
    const { plan, cost } = (await send("GET", `/v1/kv?prefix=c/&explain&${query}`)).body;
    return [plan, cost];
  };
  deepEqual(await planOf("group=b"), ["index a,b", 20]);
  deepEqual(await planOf("group=b,a&where=a=1"), ["index a,b", 10]);
  deepEqual(await planOf("group=c"), ["scan", 40]);
  deepEqual(await planOf("group=a&sum=b"), ["scan", 40]);
});

Deno.test("invalid JSON that meets a negated condition is returned as bytes", async () => {
  await using cluster = await loneNode();
  const value = { bytes: new TextEncoder().encode('{"a":'), contentType: "application/json" };
  await commitVerbatim(cluster, transaction({ mutations: [{ op: "set", key: "c/1", value }] }));
  const { entries } = (await clientOf(cluster)("GET", "/v1/kv?where=!a")).body;
  equal(entries[0].valueBase64, value.bytes.toBase64());
});
