import { deepEqual, equal } from "node:assert/strict";
import { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { harness, problem, put } from "../../../support/server/harness.ts";
import { memberView } from "../../../support/server/memory_cluster.ts";

Deno.test("GET /v1/hot names keys and prefixes with their shards, and does without silent nodes", async () => {
  const h = harness();
  h.cluster.shardMap = new ShardMap(4, { kind: "tag" });
  h.cluster.shown = ["node1", "node2"].map((name) => memberView(name));
  const read = async (query = "") => await (await h.send("GET", `/v1/hot${query}`)).json();
  deepEqual(await read(), { keys: [], prefixes: [] });
  await put(h, "user/1", "1");
  for (let count = 0; count < 300; count++) await h.send("GET", "/v1/kv/user/1");
  const { keys: [key], prefixes: [prefix] } = await read();
  deepEqual([key.key, key.shard], ["user/1", h.cluster.shardMap.shardOf("user/1") + 1]);
  equal(key.perSecond > 0, true);
  deepEqual(prefix, { prefix: "user/", perSecond: key.perSecond });
  await problem(await h.send("GET", "/v1/hot?limit=0"), 400, "invalid_request");
});
