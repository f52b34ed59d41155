/**
 * `/v1/cluster`, `/v1/events`, `/v1/admin/cluster/{verb}`, and what health routes say of a cluster.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { ShardError } from "../../../../../server/node/mod.ts";
import { ShardMap } from "../../../../../sharding/shard/model/shard_map.ts";
import { harness, problem, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

Deno.test("GET /v1/cluster shows the members, their state and their lag", async () => {
  const h = harness();
  h.cluster.shown = [
    memberView("node1"),
    memberView("node2", { isAlive: false, lagEntries: undefined, zone: "b" }),
  ];
  h.cluster.metaLeader = undefined;
  const body = await (await h.send("GET", "/v1/cluster")).json();
  deepEqual([body.dataLeader, body.metaLeader, body.dataTerm], ["node1", null, 2]);
  deepEqual(body.shardLeaders, ["node1"]);
  deepEqual(body.members[1], {
    name: "node2",
    nodeId: 2,
    role: "data",
    state: "voter",
    zone: "b",
    alive: false,
    draining: false,
    lagEntries: null,
    shardCount: 1,
    comingCount: 0,
    peerAddress: "127.0.0.1:4513",
    url: "http://127.0.0.1:4512",
    version: null,
    protocol: null,
  });
});

Deno.test("GET /v1/events lists the oldest first, after a sequence number", async () => {
  const h = harness();
  h.cluster.happened = [1, 2, 3].map((sequence) => ({
    sequence,
    atMicros: sequence * 1_000_000,
    kind: "election",
    node: "node1",
    groupId: 2,
    term: sequence,
    reason: "election time-out",
  }));
  const read = async (query: string) =>
    (await (await h.send("GET", `/v1/events${query}`)).json()).events;
  deepEqual((await read("?limit=1"))[0], {
    sequence: 3,
    time: "1970-01-01T00:00:03.000Z",
    kind: "election",
    node: "node1",
    group: 2,
    groupName: "data",
    term: 3,
    outcome: null,
    reason: "election time-out",
  });
  h.cluster.shardMap = new ShardMap(4, { kind: "tag" });
  equal((await read("?limit=1"))[0].groupName, "shard 1");
  equal((await read("?after=1")).length, 2);
  equal((await read("")).length, 3);
  await problem(await h.send("GET", "/v1/events?limit=0"), 400, "invalid_request");
});

const orders: [string, object, object][] = [
  [
    "add",
    { name: "n4", peerAddress: "h:1", role: "learner", zone: "z" },
    { kind: "add", name: "n4", peerAddress: "h:1", role: "learner", zone: "z" },
  ],
  [
    "add",
    { name: "n4", peerAddress: "h:1" },
    { kind: "add", name: "n4", peerAddress: "h:1", role: "data", zone: "" },
  ],
  ["remove", { name: "n4" }, { kind: "remove", name: "n4", isForced: false }],
  ["remove", { name: "n4", force: true }, { kind: "remove", name: "n4", isForced: true }],
  ["promote", { name: "n4" }, { kind: "promote", name: "n4" }],
  ["transfer", {}, { kind: "transfer", to: undefined }],
  ["transfer", { to: "n2" }, { kind: "transfer", to: "n2" }],
  ["failover", { to: "n2" }, { kind: "failover", to: "n2" }],
  ["drain", { name: "n1" }, { kind: "drain", name: "n1" }],
  ["drain", { name: "n1", shards: true }, { kind: "drain", name: "n1", isEmptying: true }],
  ["undrain", { name: "n1" }, { kind: "undrain", name: "n1" }],
  [
    "settings",
    { autoReplaceAfter: "5m" },
    { kind: "set", settings: { autoReplaceAfterMs: 300_000 } },
  ],
  ["settings", { leaderLayout: "spread" }, { kind: "set", settings: { leaderLayout: "spread" } }],
  [
    "settings",
    { splitSizeBytes: 0, splitWritesPerSecond: 9 },
    { kind: "set", settings: { splitSizeBytes: 0, splitWritesPerSecond: 9 } },
  ],
  [
    "move",
    { shard: 2, from: "n1", to: "n4", dryRun: true },
    { kind: "move", shard: 2, from: "n1", to: "n4", isDry: true },
  ],
  ["give-up", { names: ["n4"], dryRun: true }, { kind: "give_up", names: ["n4"], isDry: true }],
  ["rebalance", { replicas: 3 }, { kind: "rebalance", replicaCount: 3, isDry: undefined }],
  ["rebalance", { dryRun: true }, { kind: "rebalance", replicaCount: undefined, isDry: true }],
];
for (const [verb, body, want] of orders) {
  Deno.test(`the verb ${verb} takes ${JSON.stringify(body)}`, async () => {
    const h = harness();
    const response = await h.post(`/v1/admin/cluster/${verb}`, body);
    const { changes: _, ...result } = await response.json();
    deepEqual(result, { done: true, nodeId: null });
    deepEqual(h.cluster.commands, [verb === "settings" ? { ...want, author: "" } : want]);
  });
}

const badOrders: [string, object][] = [
  ["settings", { autoReplaceAfter: "1ms" }],
  ["cancel", { only: "all" }],
  ["add", { name: "n4" }],
  ["add", { name: "n4", peerAddress: "h" }],
  ["add", { name: "n4", peerAddress: "h:0" }],
  ["add", { name: "n4", peerAddress: "h:65536" }],
  ["add", { name: "n4", peerAddress: "h:1", role: "king" }],
  ["remove", { name: 4 }],
  ["remove", { name: "n4", force: "yes" }],
  ["give-up", { names: "n4" }],
  ["give-up", { names: [4] }],
  ["failover", {}],
  ["drain", { name: "n1", more: 1 }],
  ["settings", {}],
  ["settings", { splitSizeBytes: -1 }],
  ["move", { shard: 1, from: "n1" }],
  ["move", { shard: 0, from: "n1", to: "n2" }],
  ["rebalance", { replicas: 0 }],
];
for (const [verb, body] of badOrders) {
  Deno.test(`the verb ${verb} refuses ${JSON.stringify(body)}`, async () => {
    const h = harness();
    await problem(await h.post(`/v1/admin/cluster/${verb}`, body), 400, "invalid_request");
    deepEqual(h.cluster.commands, []);
  });
}

Deno.test("a refused change is 409 with its reason, and an unknown member 404", async () => {
  const h = harness();
  h.cluster.outcome = { isDone: false, code: "last_voter", reason: "it is the last voter" };
  const refused = await problem(
    await h.post("/v1/admin/cluster/remove", { name: "node1" }),
    409,
    "refused",
  );
  deepEqual(
    [refused.reason, refused.detail],
    ["last_voter", "Operation refused: it is the last voter"],
  );
  h.cluster.outcome = { isDone: false, code: "changing", reason: "wait" };
  const late = await h.post("/v1/admin/cluster/remove", { name: "node1" });
  equal((await problem(late, 409, "changing")).retryable, true);
  h.cluster.outcome = { isDone: true, nodeId: 3, isChanging: true };
  const removed = await h.post("/v1/admin/cluster/remove", { name: "node3" });
  deepEqual(await removed.json(), { done: true, nodeId: 3, changing: true });
  h.cluster.outcome = { isDone: false, code: "unknown_member", reason: "who?" };
  await problem(await h.post("/v1/admin/cluster/drain", { name: "x" }), 404, "not_found");
  await problem(await h.post("/v1/admin/cluster/dance", {}), 404, "not_found");
  h.cluster.failure = new ShardError("no_leader", "Cannot run it: nobody leads");
  const leaderless = await h.post("/v1/admin/cluster/drain", { name: "node1" });
  equal(leaderless.headers.get("retry-after"), "1");
  await problem(leaderless, 503, "no_leader");
});

Deno.test("a follower does not lead, is a replica within its lag, and is ready", async () => {
  const h = harness();
  h.cluster.isMetaLeader = false;
  h.cluster.isDataLeader = false;
  h.cluster.lagMs = 1_500;
  const body = await problem(await h.send("GET", "/leader"), 503, "no_leader");
  equal(body.leader, false);
  equal((await h.send("HEAD", "/leader")).status, 503);
  equal(await (await h.send("GET", "/replica?max_lag=2s")).text(), '{"replica":true,"lagMs":1500}');
  equal((await problem(await h.send("GET", "/replica?max_lag=1s"), 503, "no_leader")).lagMs, 1_500);
  equal((await h.send("GET", "/readyz")).status, 200);
});

Deno.test("a node without data is no replica, and is ready while there is a leader", async () => {
  const h = harness();
  h.cluster.holdsData = false;
  h.cluster.lagMs = undefined;
  h.cluster.shown = [memberView("node1", { role: "witness" }), memberView("node2")];
  await problem(await h.send("GET", "/replica"), 503, "no_leader");
  equal((await h.send("GET", "/readyz")).status, 200);
  h.cluster.dataLeader = undefined;
  await problem(await h.send("GET", "/readyz"), 503, "no_leader");
  h.cluster.shown = [memberView("node1", { role: "router" }), memberView("node2")];
  equal((await h.send("GET", "/readyz")).status, 200);
});

// Guarantee: CON-5
Deno.test("a member of a cluster reports the consistency of a read, and passes the session on", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  h.cluster.shown = [memberView("node1"), memberView("node2")];
  const headers = { "ankylo-session": stamp, "ankylo-explain": "1" };
  const read = (query: string) => h.send("GET", `/v1/kv/a?${query}`, { headers });
  const served = async (query: string) => (await read(query)).headers.get("ankylo-consistency");
  equal(await served("consistency=linearizable"), "linearizable");
  equal(await served("consistency=eventual"), "eventual");
  equal(await served("consistency=bounded&max_staleness=500ms"), "bounded");
  equal(await served("consistency=bounded"), "bounded");
  const sessionVersion = Number.parseInt(stamp.slice(0, 16), 16);
  deepEqual(h.database.asked, [
    { kind: "eventual", sessionVersion },
    { kind: "bounded", maxStalenessMicros: 500_000, sessionVersion },
    { kind: "bounded", maxStalenessMicros: 5_000_000, sessionVersion },
  ]);
});

Deno.test("an order that moves shards is answered with the moves", async () => {
  const h = harness();
  const moves = [{ shard: 2, from: ["n1"], to: ["n4"] }];
  h.cluster.outcome = { isDone: true, moves };
  const response = await h.post("/v1/admin/cluster/rebalance", {});
  deepEqual(await response.json(), { done: true, nodeId: null, moves });
});

Deno.test("give-up is answered with the shards that it recovers", async () => {
  const h = harness();
  h.cluster.outcome = { isDone: true, recoveries: [{ shard: 2, from: "n1", lastVersion: 5_000 }] };
  const response = await h.post("/v1/admin/cluster/give-up", { names: ["n4"] });
  deepEqual((await response.json()).recoveries, [
    { shard: 2, from: "n1", lastWrite: "1970-01-01T00:00:00.005Z" },
  ]);
});

Deno.test("GET /v1/cluster shows the number of replicas, and when shards are split", async () => {
  const h = harness();
  const read = async () => {
    const { replicas, settings: { values: _, ...settings } } =
      await (await h.send("GET", "/v1/cluster")).json();
    return [replicas, settings];
  };
  const never = {
    autoReplaceAfterMs: 0,
    splitSizeBytes: 0,
    splitWritesPerSecond: 0,
    leaderLayout: "auto" as const,
  };
  deepEqual(await read(), [null, { ...never, splitSizeIsDefault: false }]);
  const settings = { ...never, splitSizeBytes: 5, splitWritesPerSecond: 7 };
  const view = { ...await h.cluster.view(), replicaCount: 3, settings, isSplitSizeDefault: true };
  h.cluster.view = () => Promise.resolve(view);
  deepEqual(await read(), [3, { ...settings, splitSizeIsDefault: true }]);
});
