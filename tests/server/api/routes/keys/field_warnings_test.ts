/**
 * The warning `unknown_field`, which must not depend on the layout of the shards.
 *
 * @module
 */
import { deepEqual, match } from "node:assert/strict";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { ExactClient } from "../../../../support/server/exact_client.ts";
import { built, loneNode } from "../../../../support/sharding/indexed_cluster.ts";
import { numbersTo } from "../../../../support/share.ts";

/** Queries, and the fields of which they warn. */
const queries: Readonly<Record<string, readonly string[]>> = {
  "prefix=score/&order=-value": ["value"],
  "prefix=score/&where=value>6&where=value<9": ["value"],
  "prefix=score/&where=.>600": [],
  "prefix=none/&where=typo=1": [],
  "prefix=u/&where=/2=none&where=typo=1": [],
  "prefix=u/&where=typo!=1&order=-key,n&limit=3": ["typo", "key"],
  "prefix=u/&where=value.n=1&count_only": ["value.n"],
  "prefix=u/&group=typo": ["typo"],
  "prefix=u/&group=n,a&sum=n,b,box&max=c": ["a", "b", "c"],
  "prefix=u/&where=n=5&select=n,typo": ["typo"],
  "prefix=u/&where=n=5&where=typo=1": ["typo"],
  "prefix=u/&where=n=299&where=rare=2": [],
  "prefix=u/&where=n=-1": [],
  "prefix=u/&where=rare=2": [],
  "prefix=u/&order=n&keys_only&limit=3": [],
  "prefix=u/&start=u/1297&select=rare&limit=2": ["rare"],
  "prefix=u/&start=u/1297&select=rare&limit=3": [],
  "prefix=u/&select=rare&limit=2&reverse": [],
};

const setups = {
  "one shard": loneNode,
  "four shards": () => loneNode(4),
  "placed shards": placedCluster,
};
for (const [name, open] of Object.entries(setups)) {
  Deno.test(`a query warns of the fields that no examined value has, on ${name}`, async () => {
    await using cluster = await open();
    const client = new ExactClient(cluster);
    await client.put("score/a", "50");
    const operations = numbersTo(300).map((n) => (
      { op: "set", key: `u/${1_000 + n}`, value: { n, box: {}, rare: n === 299 ? 1 : null } }
    ));
    await client.send("POST /v1/batch", JSON.stringify({ operations }));
    for (const indexes of [[], ["n", "rare"]]) {
      for (const fields of indexes) {
        await client.send(`PUT /v1/admin/indexes?prefix=u/&fields=${fields}`);
        await built(cluster);
      }
      for (const [query, expected] of Object.entries(queries)) {
        for (const type of /group|count/.test(query) ? ["json"] : ["json", "x-ndjson"]) {
          const accept = `application/${type}`;
          const { status, headers } = await client.send(`GET /v1/kv?${query}`, undefined, {
            accept,
          });
          const fields = headers.get("ankylo-warning")?.match(/(?<=has the field )[^;]+/g) ?? [];
          deepEqual([query, type, indexes, status, fields], [query, type, indexes, 200, expected]);
        }
      }
    }
    const { headers } = await client.send("GET /v1/kv?prefix=score/&order=-value");
    match(headers.get("ankylo-warning") ?? "", /^unknown_field: .*order=-\./);
  });
}
