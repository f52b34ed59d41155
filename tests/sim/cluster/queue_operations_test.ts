/**
 * Queues in a cluster that is out of space, shared by tenants, or monitored.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { LeaseCluster, type Reply } from "./leases/lease_cluster.ts";

const long = { ignore: !isLongRun };
const alone = { roles: ["data"], shardCount: 1 } as const;

/** Returns a cluster whose disks are full of a backlog. */
async function withBacklog(jobCount: number): Promise<LeaseCluster> {
  const options = { retentionMs: 3_600_000, log: { segmentSizeBytes: 262_144 } };
  const cluster = await LeaseCluster.open({ shardCount: 2, options });
  const random = new SeededRandom(1);
  for (let count = 0; count < jobCount; count++) {
    await cluster.ok(
      "POST queue/q",
      Uint8Array.from({ length: 12_000 }, () => random.below(256)).toBase64(),
    );
  }
  for (const value of [1, 2]) await cluster.ok("PUT kv/other", value);
  for (const { node } of cluster.members) if (node) await cluster.scheduler.until(node.vacuum());
  await cluster.scheduler.run(5_000);
  for (const { disk } of cluster.members) {
    if (disk) disk.capacityBytes = disk.usedBytes() + 1_000_000;
  }
  await cluster.scheduler.run(2_000);
  return cluster;
}

/** Works until the queue is empty, or for a minute of refusals. */
async function drain(cluster: LeaseCluster): Promise<{ doneCount: number; refusedCount: number }> {
  const counts = { doneCount: 0, refusedCount: 0 };
  while (counts.refusedCount < 60) {
    const { status, body } = await cluster.call("POST queue/q/take");
    if (status === 204) break;
    if (status === 200) {
      equal(body.tries, 1);
      await cluster.ok(`DELETE queue/q/${body.id}`);
      counts.doneCount++;
    } else {
      equal(body.code, "disk_full");
      counts.refusedCount++;
      await cluster.scheduler.run(1_000);
    }
  }
  return counts;
}

// Guarantee: DUR-4
Deno.test("consumers drain a backlog that is larger than the free space", long, async () => {
  using cluster = await withBacklog(120);
  await cluster.ok("PUT admin/retention?prefix=q/", { retention: "1h" });
  const kept = await drain(cluster);
  ok(kept.doneCount < 120, "the operator's rule keeps the old copies");
  await cluster.ok("DELETE admin/retention?prefix=q/");
  await cluster.scheduler.run(60_000);
  const rest = await drain(cluster);
  equal(kept.doneCount + rest.doneCount, 120);
  await cluster.scheduler.run(5_000);
  deepEqual((await cluster.ok("GET admin/retention")).rules, []);
  equal((await cluster.ok("GET history/other")).versions.length, 2);
});

Deno.test("a consumer removes the retention rule of an interrupted reclaim", long, async () => {
  using cluster = await LeaseCluster.open(alone);
  await cluster.ok("PUT admin/retention?prefix=q/000", { retention: "1ms" });
  await cluster.call("POST queue/q/take");
  await cluster.scheduler.run(5_000);
  deepEqual((await cluster.ok("GET admin/retention")).rules, []);
});

for (const limit of ["disk", "quota"]) {
  Deno.test(`a replaced job is acknowledged and cancelled on a full ${limit}`, long, async () => {
    using cluster = await LeaseCluster.open({ ...alone, shardCount: 4 });
    const jobIds = ["a", "b", "c"];
    const mutations = jobIds.map((jobId) => ({
      op: "enqueue",
      queue: "q",
      jobId,
      value: 1,
      replace: true,
    }));
    await cluster.ok("POST txn", { mutations });
    const { items } = await cluster.ok("POST queue/q/take?limit=3");
    await cluster.ok("POST txn", { mutations });
    const [{ disk }] = cluster.members;
    if (limit === "disk" && disk) disk.freeSpaceBytes = () => 0;
    else await cluster.ok("PUT admin/quotas?all=true", { bytes: 0 });
    await cluster.scheduler.run(11_000);
    equal((await cluster.call("POST queue/q?job_id=a&replace", { body: 2 })).status, 507);
    await cluster.ok(`DELETE queue/q/${items[0].id}`);
    await cluster.ok("POST batch", { operations: [{ op: "delete", key: `q/${items[1].id}` }] });
    await cluster.ok("POST txn", { mutations: [{ op: "ack", queue: "q", id: items[2].id }] });
    const cancels = jobIds.map((jobId) => ({ op: "cancel", queue: "q", jobId, state: "waiting" }));
    await cluster.ok(
      "POST txn",
      { mutations: cancels },
      { headers: { "idempotency-key": "cancel-all" } },
    );
    deepEqual(await cluster.keys(), []);
  });

  Deno.test(`refusals are counted and reported on a full ${limit}`, long, async () => {
    using cluster = await LeaseCluster.open({ ...alone, shardCount: 2 });
    const { jobId } = await cluster.ok("POST queue/q?attempts=2", 1);
    const [{ disk }] = cluster.members;
    if (limit === "disk" && disk) disk.freeSpaceBytes = () => 0;
    else await cluster.ok("PUT admin/quotas?all=true", { bytes: 0 });
    await cluster.scheduler.run(11_000);
    equal((await cluster.call("POST queue/q", { body: 2 })).status, 507);
    for (const count of [1, 2, 3]) {
      const { id, tries } = await cluster.ok("POST queue/q/take?wait=10s");
      const body = { id, refused: true };
      equal(
        await cluster.refusal("POST queues/q/release", { ...body, dead: true }),
        "400 invalid_request",
      );
      const send = (): Promise<unknown> =>
        cluster.ok("POST queues/q/release", body, {
          headers: { "idempotency-key": `release-${count}` },
        });
      deepEqual(await send(), await send());
      deepEqual([tries, (await cluster.ok(`GET queues/q/jobs/${jobId}`)).refusals], [1, count]);
    }
    match(await cluster.ok("GET ../metrics"), /^ankylo_queue_refused_jobs\{queue="q"\} 1$/m);
    const { items: [item] } = await cluster.ok("GET queue/q?peek=1");
    await cluster.ok(`DELETE kv/q/${item.id}`);
    deepEqual([item.refusals, (await cluster.ok("GET queue/q")).refused], [3, undefined]);
  });
}

Deno.test("metrics cover all queues with a bounded number of labels", long, async () => {
  using cluster = await LeaseCluster.open(alone);
  const names = ["bucketCounts", "a\tb", ...Array.from({ length: 60 }, (_, at) => `q${at}`)];
  await cluster.ok("POST txn", {
    mutations: [...names, "bucketCounts/dead"].map((queue) => ({ op: "enqueue", queue, value: 1 })),
  });
  await cluster.scheduler.run(20_000);
  const text: string = await cluster.ok("GET ../metrics");
  const ready = [...text.matchAll(/^ankylo_queue_depth\{.*"ready"\} (\d+)$/gm)].map(([, count]) =>
    Number(count)
  );
  deepEqual([ready.length, ready.reduce((sum, count) => sum + count)], [51, names.length]);
  match(text, /^ankylo_queue_dead_jobs\{queue="bucketCounts"\} 1$/m);
  match(text, /^ankylo_queue_oldest_age_seconds\{queue="bucketCounts"\} 20/m);
  ok(!text.includes("a\\tb"));
});

Deno.test("public metrics name no queue, and a tenant changes no other's job", long, async () => {
  const secret = "the-secret-of-the-operator";
  using cluster = await LeaseCluster.open({
    ...alone,
    tokensOf: () => [{ name: "operator", token: secret }],
  });
  cluster.headers = { authorization: `Bearer ${secret}` };
  await cluster.ok("POST queue/private?job_id=a", 1);
  const text: string = await cluster.ok("GET ../metrics");
  ok(text.includes('ankylo_queue_depth{queue="",state="ready"} 1') && !text.includes('"private"'));
  const rights = [{ prefix: "own/", can: "write" }, { prefix: "private/", can: "read" }];
  const { token } = await cluster.ok("POST admin/tokens", { name: "tenant", rights });
  cluster.headers = { authorization: `Bearer ${token}` };
  for (
    const one of [{ op: "enqueue", value: 2, replace: true }, { op: "cancel", state: "waiting" }]
  ) {
    const on = (queue: string): object => ({ mutations: [{ ...one, queue, jobId: "a" }] });
    equal(await cluster.refusal("POST txn", on("private")), "403 forbidden");
    await cluster.ok("POST txn", on("own"));
  }
});

Deno.test("the failed operations of a batch count once, also through a router", long, async () => {
  using cluster = await LeaseCluster.open({ ...alone, joining: ["router"] });
  await cluster.ok("PUT kv/text", "a");
  const add = { op: "add", key: "text", value: 1 };
  const operations = [add, add, { op: "get", key: "absent" }, { ...add, key: "n" }];
  for (const via of cluster.members) await cluster.ok("POST batch", { operations }, { via });
  const { failures } = await cluster.ok("GET admin/requests");
  deepEqual(failures.map(({ operation, count }: Reply["body"]) => [operation, count]), [[
    "runBatch",
    4,
  ]]);
});
