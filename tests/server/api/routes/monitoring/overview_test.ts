import { deepEqual, equal } from "node:assert/strict";
import { productVersion } from "../../../../../server/formats/version.ts";
import { ShardMap } from "../../../../../sharding/shard/model/shard_map.ts";
import { harness, idleNode, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

Deno.test("GET /v1/overview tells of a lone node", async () => {
  const h = harness();
  const overview = await (await h.send("GET", "/v1/overview")).json();
  equal(overview.metaLeader, "node1");
  deepEqual([overview.canWrite, overview.canLoseCount, overview.problems], [true, 0, []]);
  const [{ name, alive, leadsCount, version }] = overview.nodes;
  deepEqual([name, alive, leadsCount, version], ["node1", true, 1, productVersion]);
});

Deno.test("GET /v1/overview counts the nodes that may fail by the shard with the fewest to spare", async () => {
  const h = harness();
  h.cluster.shardMap = new ShardMap(2, { kind: "tag" });
  h.cluster.shown = [1, 2, 3, 4, 5].map((number) => memberView(`node${number}`));
  h.server.context.peers.isConnected = () => true;
  const canLoseCount = async () =>
    (await (await h.send("GET", "/v1/overview")).json()).canLoseCount;
  equal(await canLoseCount(), 2);
  const copy = (node: string) => ({ node, zone: "", isAlive: true, lagMs: 0 });
  const coming = ["node4", "node5"].map((node) => ({ ...copy(node), move: "coming" as const }));
  h.cluster.shardTroubles.set(1, {
    replicas: [...["node1", "node2", "node3"].map(copy), ...coming],
  });
  equal(await canLoseCount(), 1);
});

Deno.test("GET /v1/overview does not count a node that has lost files", async () => {
  for (const [nodeCount, want] of [[1, [false, 0]], [3, [true, 0]], [5, [true, 1]]] as const) {
    const h = harness();
    h.cluster.shown = Array.from({ length: nodeCount }, (_, at) => memberView(`node${at + 1}`));
    h.server.context.peers.isConnected = () => true;
    Object.assign(h.cluster, { cannotStore: true, damage: "NODE was deleted while the node ran" });
    const { canWrite, canLoseCount, problems } = await (await h.send("GET", "/v1/overview")).json();
    deepEqual([canWrite, canLoseCount], want);
    equal(problems[0].detail, "Data files on node1 were lost: NODE was deleted while the node ran");
    deepEqual([problems[0].code, problems[0].severity], ["data_damaged", "critical"]);
  }
});

Deno.test("GET /v1/overview does without silent nodes, and knows nothing of them", async () => {
  const h = harness({}, idleNode(), undefined);
  h.cluster.shardMap = new ShardMap(4, { kind: "tag" });
  h.cluster.shown = ["node1", "node2", "node3"].map((name) =>
    memberView(name, { isAlive: name === "node1" })
  );
  h.cluster.dataLeader = undefined;
  const overview = await (await h.send("GET", "/v1/overview")).json();
  deepEqual([overview.canWrite, overview.canLoseCount], [false, 0]);
  const { alive, seenAt, lagMs, getsPerSecond, disk } = overview.nodes[1];
  deepEqual([alive, seenAt, lagMs, getsPerSecond, disk], [false, null, null, null, null]);
  deepEqual(overview.problems.map(({ code }: { code: string }) => code), [
    "no_quorum",
    "node_silent",
  ]);
});

Deno.test("GET /v1/overview knows a leader that does not tell by the last event, if it is there", async () => {
  const h = harness();
  h.cluster.isMetaLeader = false;
  const event = { sequence: 1, kind: "election", groupId: 1, term: 1, reason: "" } as const;
  h.cluster.happened = [
    { ...event, node: "node1", atMicros: 1_000_000 },
    { ...event, node: "node2", atMicros: 2_000_000, groupId: 2 },
  ];
  const read = async () => {
    const { metaLeader, metaLeaderSince } = await (await h.send("GET", "/v1/overview")).json();
    return [metaLeader, metaLeaderSince];
  };
  deepEqual(await read(), ["node1", "1970-01-01T00:00:01.000Z"]);
  h.cluster.happened = [{ ...event, node: "node9", atMicros: 1_000_000 }];
  deepEqual(await read(), [null, null]);
});

Deno.test("GET /v1/series counts each read and write, also those of a batch", async () => {
  const h = harness();
  await put(h, "a", "1");
  await h.send("GET", "/v1/kv/a");
  await h.post("/v1/batch", {
    operations: [
      { op: "get", key: "a" },
      { op: "get", key: "a" },
      { op: "set", key: "b", value: 1 },
    ],
  });
  h.clock.advance(2_000);
  const { stepMs, start, columns } = await (await h.send("GET", "/v1/series")).json();
  equal(stepMs, 2_000);
  equal(columns.getsPerSecond.length, 150);
  const seconds = (Date.parse(start) + 149 * stepMs - h.clock.wallMicros() / 1_000) / 1_000;
  equal(seconds > -2 && seconds <= 0, true, `the last step ends ${seconds} s from now`);
  const ratio = columns.getsPerSecond.at(-1) / columns.putsPerSecond.at(-1);
  equal(Math.round(ratio * 10), 15);
  equal(columns.getP99Ms.at(-1) > 0, true);
  equal(columns.getsPerSecond[0], null);
  const hour = await (await h.send("GET", "/v1/series?window=1h")).json();
  deepEqual([hour.stepMs, hour.columns.putP99Ms.length], [15_000, 240]);
});

Deno.test("until a node knows its members it is not ready, and GET /v1/overview waits", async () => {
  const h = harness();
  const { shown } = h.cluster;
  h.cluster.shown = [];
  equal((await h.send("GET", "/readyz")).status, 503);
  h.clock.sleep = () => Promise.resolve(void (h.cluster.shown = shown));
  equal((await (await h.send("GET", "/v1/overview")).json()).nodes.length, 1);
  equal((await h.send("GET", "/readyz")).status, 200);
});
