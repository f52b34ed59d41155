/**
 * Health, status, metrics, jobs and documents over HTTP.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { ShardError } from "../../../../../server/node/mod.ts";
import { ShardMap } from "../../../../../sharding/shard/model/shard_map.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

Deno.test("a healthy single node is live, ready, leader and replica", async () => {
  const h = harness();
  for (
    const [path, want] of [
      ["/livez", '{"live":true}'],
      ["/readyz", '{"ready":true}'],
      ["/leader", '{"leader":true}'],
      ["/replica?max_lag=2s", '{"replica":true,"lagMs":0}'],
    ]
  ) {
    equal(await (await h.send("GET", path)).text(), want);
    equal((await h.send("HEAD", path)).status, 200);
  }
  await problem(await h.send("GET", "/replica?max_lag=2"), 400, "invalid_request");
  await problem(await h.send("GET", "/livez?verbose"), 400, "invalid_request");
});

Deno.test("/readyz/replicas waits for the replicas to vote, while /readyz does not", async () => {
  const h = harness();
  h.cluster.whyJoining = "shard 3: this node's replica does not vote yet";
  equal((await h.send("GET", "/readyz")).status, 200);
  const { detail } = await problem(await h.send("GET", "/readyz/replicas"), 503, "no_leader");
  match(String(detail), /shard 3/);
  h.cluster.whyJoining = undefined;
  equal(await (await h.send("GET", "/readyz/replicas")).text(), '{"ready":true}');
  h.closing.abort();
  await problem(await h.send("GET", "/readyz/replicas"), 503, "stopping");
});

Deno.test("lost files fail /readyz/replicas on a member, but not on a single node", async () => {
  const h = harness();
  Object.assign(h.cluster, { cannotStore: true, damage: "NODE was deleted" });
  equal((await h.send("GET", "/readyz/replicas")).status, 200);
  h.cluster.shown = ["node1", "node2", "node3"].map((name) => memberView(name));
  await problem(await h.send("GET", "/readyz/replicas"), 503, "no_leader");
  equal((await h.send("GET", "/readyz")).status, 200);
});

Deno.test("a node with a wrong clock is ready, and says so", async () => {
  const h = harness();
  h.cluster.clockProblem = "the clock is wrong";
  const response = await h.send("GET", "/readyz");
  equal(await response.text(), '{"ready":true,"warning":"the clock is wrong"}');
});

Deno.test("readiness names slow disk syncs, as a warning or as a cause", async () => {
  const h = harness();
  h.cluster.slowSyncMs = 700;
  const warning = "Disk syncs are slow (700 ms), which delays writes and elections";
  deepEqual(await (await h.send("GET", "/readyz")).json(), { ready: true, warning });
  h.database.failure = new ShardError("no_leader", "Cannot read");
  const body = await problem(await h.send("GET", "/readyz"), 503, "no_leader");
  equal(body.detail, `Not ready: Cannot read; ${warning}`);
});

Deno.test("a node that stops is live and not ready", async () => {
  const h = harness();
  h.closing.abort();
  equal((await h.send("GET", "/livez")).status, 200);
  for (const path of ["/readyz", "/leader", "/replica"]) {
    await problem(await h.send("GET", path), 503, "stopping");
  }
});

Deno.test("a node with a full disk is ready for reads, and says what it has no room for", async () => {
  const h = harness(
    {},
    idleNode({ shortage: "Cannot make a file: 9 bytes are wanted, 3 are free" }),
  );
  deepEqual(await (await h.send("GET", "/readyz")).json(), {
    ready: true,
    warning: "The disk is full: Cannot make a file: 9 bytes are wanted, 3 are free",
  });
});

Deno.test("a node whose reads fail is not ready, and says why", async () => {
  const h = harness();
  h.database.failure = new ShardError("no_leader", "Cannot read: nobody leads");
  const body = await problem(await h.send("GET", "/readyz"), 503, "no_leader");
  equal(body.detail, "Not ready: Cannot read: nobody leads");
});

Deno.test("a node is ready while some placed shards have a leader, and tells of the others", async () => {
  const h = harness();
  h.database.failure = new ShardError("no_leader", "Cannot read: nobody leads");
  h.cluster.shardMap = new ShardMap(2, { kind: "tag" });
  h.cluster.leaderless = "1 of 3 voters are there";
  const [lost, led] = [undefined, "node1"].map((leader) => ({ leader, term: 1 }));
  h.cluster.viewed = { replicaCount: 3, shards: [lost, led] };
  deepEqual(await (await h.send("GET", "/readyz")).json(), {
    ready: true,
    warning: "Shards without a leader: 1 of 2; 1 of 3 voters are there",
  });
  for (const worse of [{ shards: [lost, lost] }, { metaLeader: undefined }]) {
    h.cluster.viewed = { replicaCount: 3, shards: [lost, led], ...worse };
    await problem(await h.send("GET", "/readyz"), 503, "no_leader");
  }
});

Deno.test("a node with damaged data is ready, and names the damage", async () => {
  const h = harness();
  h.cluster.damage = "Cannot read 000001.sst at 4096";
  const answer = await h.send("GET", "/readyz");
  deepEqual(await answer.json(), {
    ready: true,
    warning: "Data is corrupt: Cannot read 000001.sst at 4096",
  });
  h.cluster.damage = "NODE was deleted while the node ran";
  match((await (await h.send("GET", "/readyz")).json()).warning, /^Data files were lost: NODE/);
});

Deno.test("a removed node says so, and only answers requests about itself", async () => {
  const h = harness();
  h.cluster.removal = "node 3 was removed from the cluster";
  for (const path of ["/readyz", "/replica", "/v1/kv/a?consistency=eventual", "/v1/kv"]) {
    const body = await problem(await h.send("GET", path), 503, "removed");
    match(String(body.detail), /: node 3 was removed from the cluster/);
  }
  await problem(await h.post("/v1/admin/cluster/drain", { name: "n1" }), 503, "removed");
  equal((await h.send("GET", "/livez")).status, 200);
  equal((await h.send("GET", "/metrics")).status, 200);
  for (const path of ["/v1/status", "/v1/cluster"]) {
    equal((await (await h.send("GET", path)).json()).removed, h.cluster.removal);
  }
});

Deno.test("/replica counts the lag of a standby behind its primary, until it is promoted", async () => {
  const here = { lagMs: 153_000, position: 1, end: undefined as string | undefined };
  const standby = { here } as unknown as NonNullable<ReturnType<typeof idleNode>["standby"]>;
  const h = harness({}, idleNode({ standby }));
  const lagOf = async (path: string) => (await (await h.send("GET", path)).json()).lagMs;
  const late = await problem(await h.send("GET", "/replica?max_lag=2s"), 503, "no_leader");
  equal(late.lagMs, 153_000);
  equal((await h.send("GET", "/replica?max_lag=5m")).status, 200);
  equal(await lagOf("/replica"), 153_000);
  here.position = 0;
  await problem(await h.send("GET", "/replica"), 503, "no_leader");
  here.end = "promoted";
  equal(await lagOf("/replica?max_lag=2s"), 0);
});
