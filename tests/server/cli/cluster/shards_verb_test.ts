import { deepEqual, equal, match } from "node:assert/strict";
import { withNode, withStub } from "../harness.ts";

const shard = {
  id: 1,
  start: 0,
  end: 2 ** 31,
  leader: "node1",
  state: "ok",
  sizeBytes: 2_048,
  putsPerSecond: 1_234.5,
  replicas: [{ node: "node1", alive: true, lagMs: 5 }],
};
const broken = {
  ...shard,
  id: 2,
  start: 2 ** 31,
  end: 2 ** 32,
  leader: null,
  state: "leaderless",
  sizeBytes: null,
  putsPerSecond: null,
  replicas: [
    { node: "node1", alive: true, lagMs: 3_000 },
    { node: "node2", alive: false, lagMs: null },
    { node: "node3", alive: true, lagMs: null },
  ],
};

Deno.test("shards shows where the shards are, and what is wrong with their copies", async () => {
  const answer = { count: 3, shards: [shard, broken] };
  await withStub(() => Response.json(answer), async (run, sent) => {
    const { stdout } = await run(["shards", "--worst", "--limit", "2"]);
    match(stdout, /1 +│ 00000000-7fffffff │ node1 +│ ok +│ 2\.00 KiB │ 1,23[45] +│ node1 /);
    match(
      stdout,
      /│ +│ leaderless │ +│ +│ node1 \(3s behind\), node2 \(unreachable\), node3 \(lag unknown\) /,
    );
    match(stdout, /\n2 of 3 shards\n$/);
    equal(sent[0].path, "/v1/shards?limit=2&order=worst");
    deepEqual(JSON.parse((await run(["shards", "-o", "json"])).stdout), answer);
    equal(sent[1].path, "/v1/shards");
  });
});

Deno.test("locate tells the shard of a key, which need not exist", async () => {
  await withNode(async (run) => {
    // A new node writes itself among the members once it leads.
    while ((await run(["locate", "a"])).stdout !== "shard 1, led by node1\n");
    deepEqual(JSON.parse((await run(["locate", "/w==", "--key-base64", "-o", "json"])).stdout), {
      shard: 1,
      leader: "node1",
    });
    match((await run(["shards"])).stdout, /1 +│ 00000000-ffffffff │ node1 +│ ok /);
  });
});

Deno.test("locate says that a shard has no leader", async () => {
  await withStub(() => Response.json({ shard: 3, leader: null }), async (run, sent) => {
    equal((await run(["locate", "{a} b"])).stdout, "shard 3, without a leader\n");
    equal(sent[0].path, "/v1/shards/locate?key=%7Ba%7D%20b");
  });
});

Deno.test("shards marks the copies that come and leave", async () => {
  const replicas = [
    { node: "node1", alive: false, lagMs: null, move: "leaving" },
    { node: "node2", alive: true, lagMs: null, move: "coming" },
  ];
  await withStub(
    () => Response.json({ count: 1, shards: [{ ...shard, replicas }] }),
    async (run) => {
      match((await run(["shards"])).stdout, /│ node1 \(leaving, unreachable\), node2 \(coming\) /);
    },
  );
});
