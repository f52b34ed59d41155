import { deepEqual, equal } from "node:assert/strict";
import { ShardMap } from "../../../../../sharding/shard/model/shard_map.ts";
import { harness, problem, put } from "../../../../support/server/harness.ts";

function withShards(shardCount: number) {
  const h = harness();
  h.cluster.shardMap = new ShardMap(shardCount, { kind: "tag" });
  const read = async (path: string) => await (await h.send("GET", `/v1/shards${path}`)).json();
  return { h, read };
}

Deno.test("GET /v1/shards shows hashes, leader, size, load and copies", async () => {
  const { h, read } = withShards(2);
  h.cluster.shardTroubles.set(1, {
    leader: undefined,
    state: "leaderless",
    sizeBytes: undefined,
    writesPerSecond: undefined,
    replicas: [
      { node: "node1", zone: "b", isAlive: true, lagMs: 12.6 },
      { node: "node2", zone: "", isAlive: false, lagMs: undefined },
    ],
  });
  deepEqual(await read(""), {
    count: 2,
    shards: [{
      id: 1,
      start: 0,
      end: 2 ** 31,
      leader: "node1",
      state: "ok",
      sizeBytes: 1_000,
      putsPerSecond: 1.3,
      replicas: [{ node: "node1", zone: "", alive: true, lagMs: 0 }],
    }, {
      id: 2,
      start: 2 ** 31,
      end: 2 ** 32,
      leader: null,
      state: "leaderless",
      sizeBytes: null,
      putsPerSecond: null,
      replicas: [
        { node: "node1", zone: "b", alive: true, lagMs: 13 },
        { node: "node2", zone: "", alive: false, lagMs: null },
      ],
    }],
  });
});

Deno.test("GET /v1/shards?order=worst puts those first that need somebody", async () => {
  const { h, read } = withShards(4);
  h.cluster.shardTroubles.set(1, { state: "short" }).set(2, { state: "leaderless" })
    .set(3, { state: "lagging" });
  const idsOf = async (query: string) =>
    (await read(query)).shards.map(({ id }: { id: number }) => id);
  deepEqual(await idsOf("?order=worst"), [3, 4, 2, 1]);
  deepEqual(await idsOf("?order=worst&limit=1"), [3]);
  deepEqual(await idsOf("?limit=2"), [1, 2]);
});

Deno.test("GET /v1/shards?bins= gathers neighbours, without a gap", async () => {
  const { h, read } = withShards(5);
  h.cluster.shardTroubles.set(4, { state: "short" });
  const { count, bins } = await read("?bins=2");
  const start = h.cluster.shardMap.hashesOf(2).start;
  deepEqual(
    [count, bins],
    [5, [
      { start: 0, end: start, count: 2, states: { ok: 2 } },
      { start, end: 2 ** 32, count: 3, states: { short: 1, ok: 2 } },
    ]],
  );
  equal((await read("?bins=120")).bins.length, 5);
  await problem(await h.send("GET", "/v1/shards?bins=2&limit=1"), 400, "invalid_request");
});

Deno.test("GET /v1/shards/locate tells the shard of any key", async () => {
  const { h, read } = withShards(8);
  const { shardMap } = h.cluster;
  h.cluster.shardTroubles.set(shardMap.shardOf("\xff"), { leader: "node3" });
  deepEqual(await read("/locate?key=%FF"), {
    shard: shardMap.shardOf("\xff") + 1,
    leader: "node3",
  });
  equal((await read("/locate?key=a%2F%7Bt%7D")).shard, shardMap.shardOf("t") + 1);
  await problem(await h.send("GET", "/v1/shards/locate"), 400, "invalid_request");
  await problem(await h.send("GET", "/v1/shards/locate?key="), 400, "invalid_request");
  const long = `/v1/shards/locate?key=${"a".repeat(2_049)}`;
  await problem(await h.send("GET", long), 400, "key_too_large");
});

Deno.test("Ankylo-Shard names the shards that have answered", async () => {
  const { h } = withShards(4);
  const { shardMap } = h.cluster;
  await put(h, "{a}1", "1");
  const toldBy = async (method: string, path: string, body?: object) => {
    const headers = { "ankylo-explain": "1", "content-type": "application/json" };
    const init = { headers, ...(body !== undefined && { body: JSON.stringify(body) }) };
    return (await h.send(method, path, init)).headers.get("ankylo-shard");
  };
  const shardOf = (key: string) => String(shardMap.shardOf(key) + 1);
  const both = [shardOf("a"), shardOf("b")].sort().join(", ");
  equal(both.length, 4, "two shards");
  equal(await toldBy("GET", "/v1/kv/%7Ba%7D1"), shardOf("a"));
  equal(await toldBy("GET", "/v1/kv?prefix=%7Ba%7D"), shardOf("a"));
  equal(await toldBy("GET", "/v1/kv"), "1, 2, 3, 4");
  const reads = ["{a}1", "{b}1"];
  equal(await toldBy("POST", "/v1/txn", { reads }), both);
  const operations = reads.map((key) => ({ op: "get", key }));
  equal(await toldBy("POST", "/v1/batch", { operations }), both);
});

Deno.test("GET /v1/shards marks the copies that come and leave", async () => {
  const { h, read } = withShards(1);
  const moves = [undefined, "leaving", "coming"] as const;
  h.cluster.shardTroubles.set(0, {
    replicas: moves.map((move, at) => ({
      node: `n${at}`,
      zone: "",
      isAlive: true,
      lagMs: 0,
      move,
    })),
  });
  const [{ replicas }] = (await read("")).shards;
  deepEqual(replicas.map(({ move }: { move?: string }) => move), moves);
});

Deno.test("GET /v1/shards can list all shards of the largest cluster", async () => {
  equal((await withShards(1_024).read("?limit=1024")).shards.length, 1_024);
});
