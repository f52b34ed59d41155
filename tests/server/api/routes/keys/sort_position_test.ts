import { deepEqual, equal, match, ok } from "node:assert/strict";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";

type Send = ReturnType<typeof clientOf>;

async function pageOf(
  send: Send,
  query: string,
  after?: string,
): Promise<{ keys: string[]; after?: string }> {
  const position = after === undefined ? "" : `&after=${encodeURIComponent(after)}`;
  const { status, body } = await send("GET", `/v1/kv?${query}${position}`);
  equal(status, 200, JSON.stringify(body));
  const keys = body.entries.map((one: Record<string, string>) => one.key ?? one.keyBase64);
  return { keys, after: body.after };
}

Deno.test("a position is exact for large integers, missing values, long strings and binary keys", async () => {
  await using cluster = await loneNode();
  const send = clientOf(cluster);
  const long = "é".repeat(2_000);
  const values = ["true", "9007199254740992", "9007199254740993", `"${long}a"`, `"${long}b"`, "{}"];
  const headers = { "content-type": "application/json" };
  for (const [at, value] of values.entries()) {
    for (const key of [`k/${9 - at}`, `k/${9 - at}%FF`]) {
      await send("PUT", `/v1/kv/${key}`, { headers, body: `{"n":${value}}` });
    }
  }
  await createIndexes(cluster, "k/", "n");
  for (const query of ["n&index=n", "-n&index=n", "n&index=none", "-n,/2&keys_only"]) {
    const all = await pageOf(send, `prefix=k/&order=${query}`);
    equal(all.keys.length, 2 * values.length);
    let after: string | undefined;
    for (const key of [...all.keys, undefined]) {
      const page = await pageOf(send, `prefix=k/&limit=1&order=${query}`, after);
      equal(page.keys[0], key, `${query} after ${after}`);
      after = page.after;
      ok((after?.length ?? 0) < 500);
    }
  }
});

Deno.test("a list skips nothing after a long string whose key has changed", async () => {
  await using cluster = await loneNode();
  const send = clientOf(cluster);
  const row = (end: string) => [`k/${end}`, { s: "x".repeat(300) + end }] as const;
  for (const [order, expected] of [["s", ["k/a", "k/c"]], ["-s", ["k/c", "k/a"]]] as const) {
    await putAll(cluster, ["a", "b", "c"].map(row));
    const { after } = await pageOf(send, `prefix=k/&order=${order}&limit=2`);
    await send("DELETE", "/v1/kv/k/b");
    deepEqual((await pageOf(send, `prefix=k/&order=${order}`, after)).keys, expected);
  }
});

for (const [layout, open] of Object.entries({ "one shard": loneNode, placed: placedCluster })) {
  Deno.test(`a position outside the range does not widen a tie scan: ${layout}`, async () => {
    await using cluster = await open();
    const send = clientOf(cluster);
    const keys = Array.from({ length: 600 }, (_, at) => `k/${"abc"[at % 3]}/${1_000 + at}`).sort();
    const rows = keys.map((key, at) => [key, { state: 1, n: -at }] as const);
    for (let at = 0; at < rows.length; at += 200) await putAll(cluster, rows.slice(at, at + 200));
    await createIndexes(cluster, "k/", "state,n");
    const query = "prefix=k/b/&order=state&index=state,n&limit=3";
    deepEqual((await pageOf(send, query, '[1,"k/a/"]')).keys, keys.slice(200, 203));
    deepEqual((await pageOf(send, query, `[1,"${keys[250]}"]`)).keys, keys.slice(251, 254));
    deepEqual((await pageOf(send, query, '[1,"k/c/"]')).keys, []);
  });
}

Deno.test("a position that does not fit the order is refused", async () => {
  await using cluster = await loneNode();
  const send = clientOf(cluster);
  const positions = ["", "k", "[]", '["k"]', "[1,2]", '[1,2,"k"]', '[[1],"k"]', '[{},"k"]'];
  const queries = [
    ...[...positions, '[1,{"base64":"*"}]', `[1,"${"k".repeat(9_000)}"]`, "[".repeat(9_000)]
      .map((position) => `order=n&after=${encodeURIComponent(position)}`),
    'after=["k"]',
    'order=n&count_only&after=[1,"k"]',
  ];
  for (const query of queries) {
    const { status, body } = await send("GET", `/v1/kv?${query}`);
    deepEqual([status, body.parameter], [400, "after"], query.slice(0, 50));
    match(body.code, /invalid_request/);
  }
});
