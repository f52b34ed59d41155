import { deepEqual, equal, match, ok } from "node:assert/strict";
import { appConfig } from "../../../../../server/requests/context/context.ts";
import { type ClusterAdmin, ShardMap } from "../../../../../server/node/mod.ts";
import { IndexBuilder } from "../../../../../sharding/shard/maintenance/builder.ts";
import { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { withRoomForTwoKeys } from "../../../../support/sharding/indexed_shard.ts";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { jsonEntry } from "../../../../sharding/shard/query/lanes.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

const path = "/v1/admin/indexes";
const unique = { body: '{"unique":true}', headers: { "content-type": "application/json" } };

/** Gives every node an application. Returns the client of `a`, and what it has logged. */
function serve(cluster: ArchivedCluster) {
  const events: string[] = [];
  const [send] = cluster.names.map((nodeName) => {
    const { node } = cluster.member(nodeName);
    return clientOf(cluster, {
      ...{ database: node.database, cluster: node.cluster, peers: node.peers },
      node: idleNode({ indexFigures: (versions) => node.indexFigures(versions) }),
      config: appConfig({ nodeName }),
      logger: { log: (_level, event) => void events.push(event) },
    });
  });
  /** Returns a job at each look, until it has ended. */
  const follow = async (id: string) => {
    const seen = [];
    do {
      await cluster.run(20);
      seen.push((await send("GET", `/v1/admin/jobs/${id}`)).body);
    } while (seen.at(-1).state === "running" && seen.length < 500);
    return seen;
  };
  return { send, events, follow };
}

async function fill(cluster: ArchivedCluster, length: number): Promise<void> {
  const { node: { database }, scheduler, soon } = cluster.member();
  const operations = Array.from({ length }, (_, n) => (
    { op: "set" as const, key: `c/${n}`, value: jsonEntry("", { a: n }) }
  ));
  await scheduler.until(database.batch(operations, soon));
}

Deno.test("an index over placed shards is declared, followed, listed and dropped", async () => {
  await using cluster = await placedCluster();
  await fill(cluster, 40);
  const { send, events, follow } = serve(cluster);
  const started = await send("PUT", `${path}?prefix=c/&fields=%22a%22,/2`);
  deepEqual([started.status, started.body.kind], [202, "index"]);
  const { state, result, progress } = (await follow(started.body.id)).at(-1);
  ok(progress.totalBytes > 0 && progress.doneBytes === progress.totalBytes);
  const { sizeBytes, createdAt: _, ...shown } = result;
  ok(sizeBytes > 40 * 20);
  deepEqual(
    [state, shown],
    ["done", {
      ...{ prefix: "c/", fields: "a,/2", unique: false, state: "ready" },
      ...{ holders: null, progress: null, entries: 40, usedAt: null },
    }],
  );
  const own = `${path}?prefix=c/&fields=a,/2`;
  deepEqual(await send("PUT", own), { status: 200, body: result });
  deepEqual((await send("GET", path)).body, { indexes: [result] });
  deepEqual(cluster.member("b").node.statistics().indexes, { declaredCount: 1, buildingCount: 0 });
  equal((await send("DELETE", own)).body.deleted, true);
  equal((await send("DELETE", own)).body.deleted, false);
  deepEqual((await send("GET", path)).body, { indexes: [] });
  deepEqual(events, ["index_created", "index_dropped"]);
});

Deno.test("a job waits for every shard, outlasts a lost one, and fails if its index is dropped", async () => {
  await using cluster = await placedCluster();
  await fill(cluster, 40);
  const { send, follow } = serve(cluster);
  const { prototype } = IndexBuilder;
  const { wake } = prototype;
  using stack = new DisposableStack();
  stack.defer(() => void (prototype.wake = wake));
  prototype.wake = () => {};
  const start = async (fields: string) =>
    (await send("PUT", `${path}?prefix=c/&fields=${fields}`)).body.id;
  const [first, second] = [await start("a"), await start("b")];
  deepEqual([await start("a"), first === second], [first, false]);
  const [{ state, progress }] = (await send("GET", path)).body.indexes;
  deepEqual([state, progress.doneBytes, progress.totalBytes > 0], ["building", 0, true]);
  equal(cluster.member("b").node.statistics().indexes.buildingCount, 2);
  await send("DELETE", `${path}?prefix=c/&fields=b`);
  match((await follow(second)).at(-1).reason, /dropped/);
  const image = cluster.kill("c");
  await cluster.run(12_000);
  equal((await send("GET", `/v1/admin/jobs/${first}`)).body.state, "running");
  prototype.wake = wake;
  await cluster.start([["c", image]], { isArchiving: false });
  await fill(cluster, 40);
  equal((await follow(first)).at(-1).state, "done");
});

Deno.test("the same index with another uniqueness is refused, and so is the 65th", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node: { database }, scheduler, soon } = cluster.member();
  for (let n = 0; n < 64; n++) {
    const declaration = { prefix: "", fields: `f${n}`, isUnique: false };
    const command = {
      kind: "declare",
      declaration: { action: "create_index", ...declaration },
    } as const;
    await scheduler.until(database.run(command, soon));
  }
  const send = clientOf(cluster);
  const other = await send("PUT", `${path}?prefix=&fields=f0`, unique);
  deepEqual([other.status, other.body.code], [409, "refused"]);
  const { status, body } = await send("PUT", `${path}?prefix=&fields=more`);
  deepEqual([status, body.limit], [400, 64]);
});

Deno.test("the default timeout of a declaration or rebalance grows with the number of shards", async () => {
  const h = harness();
  const secondsLeft: number[] = [];
  h.database.run = (_command, { deadlineMs }) => {
    secondsLeft.push(Math.round((deadlineMs - h.clock.monotonicMs()) / 1_000));
    return Promise.resolve({ outcome: "committed", version: 1, deletedCount: 0, reads: [] });
  };
  const run: ClusterAdmin["run"] = (_command, { deadlineMs }) => {
    secondsLeft.push(Math.round((deadlineMs - h.clock.monotonicMs()) / 1_000));
    return Promise.resolve({ isDone: true, moves: [] });
  };
  Object.assign(h.cluster, { run });
  const index = `${path}?prefix=p&fields=a`;
  await h.send("DELETE", index);
  h.cluster.shardMap = new ShardMap(1_024, { kind: "tag" });
  await h.send("DELETE", index);
  await h.send("DELETE", "/v1/admin/retention?prefix=p");
  await h.send("DELETE", index, { headers: { "ankylo-timeout": "2s" } });
  await h.send("DELETE", "/v1/kv/k");
  await h.post("/v1/admin/cluster/rebalance", { replicas: 3 });
  deepEqual(secondsLeft, [5, 31, 31, 2, 5, 31]);
});

Deno.test("a name that cannot be read is refused with its parameter", async () => {
  const h = harness();
  const cases = {
    prefix: ["fields=a", `fields=a&prefix=${"p".repeat(257)}`],
    fields: ["", "a,b,c,d,e", "-a", "a,a", "%ff"].map((fields) => `prefix=p&fields=${fields}`),
  };
  const refused = async (method: string, query: string, init?: RequestInit) =>
    (await problem(await h.send(method, `${path}?${query}`, init), 400, "invalid_request"))
      .parameter;
  for (const [parameter, queries] of Object.entries(cases)) {
    for (const query of queries) {
      for (const method of ["PUT", "DELETE"]) equal(await refused(method, query), parameter, query);
    }
  }
  equal(await refused("PUT", "prefix=p&fields=a,b,c,d,e", unique), "fields");
});

Deno.test("a second holder is 409 with the key of the first, in every route that writes", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 2 });
  const { send, follow } = serve(cluster);
  const json = (body: object) => ({ ...unique, body: JSON.stringify(body) });
  await send("PUT", "/v1/kv/u/a", json({ mail: "x" }));
  const { versionstamp } = (await send("PUT", "/v1/kv/u/b", json({ mail: "x" }))).body;
  const build = async () =>
    (await follow((await send("PUT", `${path}?prefix=u/&fields=mail`, unique)).body.id)).at(-1);
  match((await build()).reason, /"u\/[ab]" and "u\/[ab]" have the same mail/);
  const [{ state, holders }] = (await send("GET", path)).body.indexes;
  deepEqual(
    [state, holders.map(({ key }: { key: string }) => key).sort()],
    ["failed", [
      "u/a",
      "u/b",
    ]],
  );
  await send("DELETE", "/v1/kv/u/b");
  equal((await build()).result.state, "ready");
  const set = { op: "set", key: "u/b", value: { mail: "x" } };
  const refusals = [
    (await send("PUT", "/v1/kv/u/b", json(set.value))).body,
    (await send("POST", "/v1/history/u/b", json({ revertTo: versionstamp }))).body,
    (await send("POST", "/v1/txn", json({ mutations: [set] }))).body,
    (await send("POST", "/v1/batch", json({ operations: [set] }))).body.results[0],
  ];
  for (const { status, code, key, field } of refusals) {
    deepEqual([status, code, key, field], [409, "not_unique", "u/a", "mail"]);
  }
});

Deno.test("a deletion with a limit takes as many keys as the indexes allow, and once only", async () => {
  await using cluster = await loneNode();
  await putAll(cluster, [..."abcde"].map((key) => [`c/${key}`, {}]));
  using _ = withRoomForTwoKeys();
  const send = clientOf(cluster);
  equal((await send("DELETE", "/v1/kv?prefix=c/")).body.limit, 2);
  const init = { headers: { "idempotency-key": "one" } };
  const { body } = await send("DELETE", "/v1/kv?prefix=c/&limit=9", init);
  deepEqual([body.deleted, body.more], [2, true]);
  deepEqual((await send("DELETE", "/v1/kv?prefix=c/&limit=9", init)).body, body);
  equal((await send("GET", "/v1/kv?prefix=c/&count_only")).body.count, 3);
});
