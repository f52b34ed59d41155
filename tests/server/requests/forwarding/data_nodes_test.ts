import { deepEqual, equal, rejects } from "node:assert/strict";
import { type AppConfig, appConfig } from "../../../../server/requests/context/context.ts";
import { DataNodes } from "../../../../server/requests/forwarding/data_nodes.ts";
import { type PeerChannel, ShardError } from "../../../../server/node/mod.ts";
import { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { memberView, MemoryCluster } from "../../../support/server/memory_cluster.ts";

function setUp(config: Partial<AppConfig> = {}) {
  const cluster = new MemoryCluster();
  cluster.shown = ["node1", "node2", "node3"].map((name) =>
    memberView(name, { zone: name === "node2" ? "west" : "east" })
  );
  const clock = new ManualClock();
  const away = new Set<number>();
  const peers = { isConnected: (nodeId: number) => !away.has(nodeId) } as PeerChannel;
  const nodes = new DataNodes({ cluster, clock, peers, config: appConfig(config) });
  const next = async () => (await nodes.spread({ deadlineMs: clock.monotonicMs() + 1_000 }))?.name;
  const three = async () => [await next(), await next(), await next()].toSorted();
  return { cluster, clock, away, nodes, next, three };
}

Deno.test("DataNodes.leader() is the leader, if it holds data and is connected", () => {
  const { cluster, away, nodes } = setUp();
  cluster.lead(2);
  equal(nodes.leader()?.name, "node2");
  away.add(2);
  equal(nodes.leader(), undefined);
  cluster.lead(undefined);
  equal(nodes.leader(), undefined);
  // A router goes by the leader of the members, which may hold no data.
  cluster.shown = [memberView("node4", { role: "witness" })];
  cluster.lead(4);
  equal(nodes.leader(), undefined);
});

Deno.test("DataNodes.leader() is nobody with several shards, so that all nodes with data are asked", () => {
  const { cluster, nodes } = setUp();
  cluster.lead(2);
  cluster.shardMap = new ShardMap(2, { kind: "tag" });
  equal(nodes.leader(), undefined);
});

Deno.test("DataNodes choose the leader of a key's shard, or its holders, and learn of changes within a second", async () => {
  const { cluster, clock, nodes } = setUp();
  cluster.shardMap = new ShardMap(2, { kind: "tag" });
  const place = cluster.shardMap.shardOf("k");
  const copy = (node: string) => ({ node, zone: "", isAlive: true, lagMs: 0 });
  const replicas = [copy("node2"), { ...copy("node3"), move: "coming" as const }];
  cluster.shardTroubles.set(place, { leader: "node2", replicas });
  const leaderName = async () => {
    nodes.shardOf("k");
    await Promise.resolve();
    return nodes.leader(nodes.shardOf("k"))?.name;
  };
  equal(await leaderName(), "node2");
  const next = async () => (await nodes.spread({ deadlineMs: 1_000 }, nodes.shardOf("k")))?.name;
  deepEqual([await next(), await next(), await next()], ["node2", "node2", "node2"]);
  nodes.suspect(memberView("node2"));
  deepEqual([await next(), await next()].toSorted(), ["node1", "node3"]);
  cluster.shardTroubles.set(place, { leader: "node3" });
  equal(await leaderName(), undefined);
  clock.advance(1_001);
  equal(await leaderName(), "node3");
});

Deno.test("DataNodes.spread() takes in turn all nodes with data that are there and not far behind", async () => {
  const { cluster, three } = setUp();
  cluster.shown = [
    memberView("node1", { role: "router", state: "router" }),
    memberView("node2"),
    memberView("node3", { role: "learner", state: "learner" }),
    memberView("node4", { role: "witness", state: "witness" }),
    memberView("node5", { isAlive: false }),
    memberView("node6", { lagEntries: 10_001 }),
    memberView("node7"),
    memberView("node8", { state: "expected" }),
  ];
  deepEqual(await three(), ["node2", "node3", "node7"]);
});

Deno.test("DataNodes.spread() keeps what it knows for a moment, and asks again then", async () => {
  const { cluster, clock, next, three } = setUp();
  deepEqual(await three(), ["node1", "node2", "node3"]);
  cluster.shown = [];
  clock.advance(250);
  deepEqual(await three(), ["node1", "node2", "node3"]);
  clock.advance(1);
  equal(await next(), undefined);
  cluster.failure = new ShardError("no_leader", "Cannot tell: nobody leads");
  clock.advance(251);
  await rejects(next(), { code: "no_leader" });
});

Deno.test("DataNodes.suspect() leaves a node out for a while, unless there is no other", async () => {
  const { cluster, clock, nodes, three } = setUp();
  cluster.lead(2);
  const suspect = (nodeId: number) => nodes.suspect(memberView(`node${nodeId}`));
  suspect(2);
  equal(nodes.leader(), undefined);
  equal((await three()).includes("node2"), false);
  for (const nodeId of [1, 3]) suspect(nodeId);
  deepEqual(await three(), ["node1", "node2", "node3"]);
  clock.advance(1_000);
  equal(nodes.leader()?.name, "node2");
  equal(clock.timerCount, 0);
});

Deno.test("nearest-zone takes the nodes of the zone, and all where there is none", async () => {
  const near = setUp({ readPolicy: "nearest-zone", zone: "east" });
  deepEqual(await near.three(), ["node1", "node1", "node3"]);
  const far = setUp({ readPolicy: "nearest-zone", zone: "north" });
  deepEqual(await far.three(), ["node1", "node2", "node3"]);
});

Deno.test("least-outstanding takes the node that has the fewest requests to answer", async () => {
  const { nodes, next } = setUp({ readPolicy: "least-outstanding" });
  const begin = (nodeId: number) => nodes.begin(memberView(`node${nodeId}`));
  const ends = [1, 1, 2, 3].map(begin);
  ends[3]();
  ends[3]();
  equal(await next(), "node3");
  begin(3);
  begin(3);
  equal(await next(), "node2");
});

Deno.test("least-latency takes the fastest node until that is busy, and tries slow ones again", async () => {
  const { clock, nodes, three } = setUp({ readPolicy: "least-latency" });
  const took = (name: string, tookMs: number) =>
    nodes.answered(memberView(name), clock.monotonicMs() - tookMs);
  const chosen = async () => [...new Set(await three())];
  deepEqual(await chosen(), ["node1", "node2", "node3"]);
  took("node1", 50);
  took("node2", 2);
  took("node3", 5);
  took("node2", 10);
  deepEqual(await chosen(), ["node2"], "one slow answer changes nothing");
  const end = nodes.begin(memberView("node2"));
  deepEqual(await chosen(), ["node3"]);
  end();
  clock.advance(1_000);
  took("node2", 2);
  nodes.begin(memberView("node3"));
  deepEqual(await chosen(), ["node1", "node2"], "node3 has not answered its trial");
});
