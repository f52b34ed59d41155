import { deepEqual, equal } from "node:assert/strict";
import { ShardMap } from "../../../../../sharding/shard/model/shard_map.ts";
import { harness, idleNode, problem, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

Deno.test("GET /v1/hot names keys and prefixes with their shards, and does without silent nodes", async () => {
  const h = harness();
  h.cluster.shardMap = new ShardMap(4, { kind: "tag" });
  h.cluster.shown = ["node1", "node2"].map((name) => memberView(name));
  const read = async (query = "") => await (await h.send("GET", `/v1/hot${query}`)).json();
  deepEqual(await read(), { keys: [], prefixes: [], contended: [] });
  await put(h, "user/1", "1");
  for (let count = 0; count < 300; count++) await h.send("GET", "/v1/kv/user/1");
  const { keys: [key], prefixes: [prefix] } = await read();
  deepEqual([key.key, key.shard], ["user/1", h.cluster.shardMap.shardOf("user/1") + 1]);
  equal(key.perSecond > 0, true);
  deepEqual(prefix, { prefix: "user/", perSecond: key.perSecond });
  await problem(await h.send("GET", "/v1/hot?limit=0"), 400, "invalid_request");
});

Deno.test("GET /v1/hot names the keys of failed checks and of lock waits", async () => {
  const h = harness({}, idleNode({ lockWaits: () => [["total", 7], ["stock", 1]] }));
  await put(h, "stock", "1");
  await put(h, "leader", "1");
  const post = (path: string, body: object) =>
    h.send("POST", path, {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    });
  const checks = ["absent", "stock"].map((key) => ({ key, versionstamp: null }));
  const operations = [{ op: "set", key: "leader", value: 2, ifNoneMatch: "*" }];
  for (let count = 0; count < 3; count++) {
    await problem(await post("/v1/txn", { checks }), 409, "check_failed");
    const headers = { "if-none-match": "*" };
    await problem(await h.send("PUT", "/v1/kv/leader", { headers }), 412, "precondition_failed");
    equal((await (await post("/v1/batch", { operations })).json()).results[0].status, 412);
  }
  const once = { checks: [{ key: "rare", versionstamp: "00000000000000010000" }] };
  await problem(await post("/v1/txn", once), 409, "check_failed");
  deepEqual((await (await h.send("GET", "/v1/hot")).json()).contended, [
    { key: "total", shard: 1, failedChecksPerSecond: 0, lockWaitsPerSecond: 7 },
    { key: "stock", shard: 1, failedChecksPerSecond: 0.1, lockWaitsPerSecond: 1 },
    { key: "leader", shard: 1, failedChecksPerSecond: 0.2, lockWaitsPerSecond: 0 },
  ]);
});

Deno.test("GET /v1/hot names the prefixes of lists, but not as keys", async () => {
  const h = harness();
  for (let count = 0; count < 200; count++) await h.send("GET", "/v1/kv?prefix=order/");
  const { keys, prefixes } = await (await h.send("GET", "/v1/hot")).json();
  deepEqual([keys, prefixes.length, prefixes[0].prefix], [[], 1, "order/"]);
});
