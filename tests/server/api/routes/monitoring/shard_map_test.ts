import { deepEqual, notEqual } from "node:assert/strict";
import {
  join,
  placedCluster,
  settle,
  unplacedCluster,
} from "../../../../sharding/router/placed_cluster.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";

Deno.test("The shard map names each leader by its identity, after a split and a failure too", async () => {
  await using cluster = await placedCluster();
  const get = async (name: string, path: string) =>
    (await clientOf(cluster, { cluster: cluster.member(name).node.cluster })("GET", path)).body;
  const leaders = async () => {
    const { shards, nodes } = await get("a", "/v1/shards/map");
    return shards.map((
      one: { start: number; leader: number },
    ) => [one.start, nodes[one.leader]?.id]);
  };
  // These applications have no peer connections, over which they would learn process IDs.
  const { memberId: b } = await get("b", "/v1/identity");
  const { memberId: c } = await get("c", "/v1/identity");
  notEqual(b, c);
  deepEqual(await leaders(), [[0, b], [2 ** 31, c]]);
  await settle(cluster, { kind: "split", shard: 1 });
  cluster.kill("c");
  await cluster.run(2_000);
  deepEqual(await leaders(), [[0, b], [2 ** 30, b], [2 ** 31, undefined]]);
});

Deno.test("A router's shard map has no shards, but names a leader of its cluster", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  await join(cluster, "r", "router");
  const mapOf = async (name: string) =>
    (await clientOf(cluster, { cluster: cluster.member(name).node.cluster })(
      "GET",
      "/v1/shards/map",
    )).body;
  const [router, follower] = [
    await mapOf("r"),
    await mapOf(
      cluster.names.find((name) => !cluster.member(name).node.cluster.isDataLeader) ?? "",
    ),
  ];
  deepEqual([router.shards, router.nodes.length, router.nodes], [[], 1, follower.nodes]);
});
