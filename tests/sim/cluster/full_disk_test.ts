import { deepEqual, equal, ok } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { keysOf, LeaseCluster, type Sending } from "./leases/lease_cluster.ts";

const long = { ignore: !isLongRun };
const alone = { roles: ["data"], shardCount: 1 } as const;
const lock = { op: "set", key: "lock/a", value: "held", ttl: "1h" };
const waiter = { op: "set", key: "lock/a/waiting{lock/a}/0000000001-x", value: "", ttl: "5s" };

/** Makes all disks report no free space, and waits until writes are refused. */
async function fill(cluster: LeaseCluster): Promise<void> {
  for (const { disk } of cluster.members) if (disk !== undefined) disk.freeSpaceBytes = () => 0;
  await cluster.scheduler.run(2_000);
  // A leader learns of a follower's shortage from the response to an append.
  await batch(cluster, keysOf("absent/", 32).map((key) => ({ op: "delete", key })));
  await cluster.scheduler.run(500);
  equal(await cluster.refusal("POST queue/q", 1), "507 disk_full");
}

async function batch(cluster: LeaseCluster, operations: object[], sending?: Sending) {
  const { results } = await cluster.ok("POST batch", { operations }, sending);
  return results as { status: number; versionstamp: string }[];
}

// Guarantee: DUR-4
Deno.test("full disks let every node drain a queue and renew what is held", long, async () => {
  using cluster = await LeaseCluster.open({ joining: ["router"] });
  const { members } = cluster;
  for (let count = 0; count < 3 * members.length; count++) await cluster.ok("POST queue/q", count);
  await cluster.ok("POST queue/later?delay=10s", 1);
  let [{ versionstamp }] = await batch(cluster, [{ ...lock, ifNoneMatch: "*" }]);
  const lease = await cluster.grant("1m");
  await fill(cluster);

  for (const via of members) {
    const call = (line: string, body?: object) => cluster.ok(line, body, { via });
    const taken = await call("POST queue/q/take");
    const extended = await call(`PUT queue/q/${taken.id}`);
    await call("POST queues/q/release", { id: extended.id, dead: true });
    await call("POST queues/q/redrive");
    await call(`PUT leases/${lease}`);
    const results = await batch(cluster, [{ ...lock, ifMatch: versionstamp }, waiter], { via });
    deepEqual(results.map(({ status }) => status), [200, 200]);
    [{ versionstamp }] = results;
  }
  const [fresh] = await batch(cluster, [{ ...lock, key: "lock/b", ifNoneMatch: "*" }]);
  equal(fresh.status, 507);

  const values: number[] = [];
  const work = async (via: Sending["via"]) => {
    for (;;) {
      const { status, body } = await cluster.send("POST queue/q/take?wait=1s", { via });
      if (status === 204) return;
      equal(status, 200, JSON.stringify(body));
      values.push(body.value);
      // A refused write that comes first in a batch must not take the acknowledgement with it.
      const operations = [
        { op: "set", key: "new", value: 1 },
        { op: "delete", key: `q/${body.id}` },
      ];
      const headers = { "idempotency-key": `acknowledge-${body.id}` };
      const reply = await cluster.send("POST batch", { via, headers, body: { operations } });
      deepEqual(reply.body.results.map(({ status }: { status: number }) => status), [507, 200]);
    }
  };
  await cluster.scheduler.until(Promise.all(members.map(work)), 60_000);
  equal(new Set(values).size, 3 * members.length);
  equal((await cluster.ok("POST queue/later/take?wait=20s")).value, 1);
});

Deno.test("a full disk keeps the order of renewals and deletes of one key", long, async () => {
  using cluster = await LeaseCluster.open(alone);
  await fill(cluster);
  const results = await batch(cluster, [waiter, waiter, { op: "delete", key: waiter.key }]);
  deepEqual(results.map(({ status }) => status), [200, 200, 200]);
  deepEqual(await cluster.keys(), []);
});

Deno.test(
  "a retried batch keeps the order of a key that a full disk has refused",
  long,
  async () => {
    using cluster = await LeaseCluster.open(alone);
    await fill(cluster);
    const operations = [{ op: "set", key: "k", value: 1 }, { op: "delete", key: "k" }];
    const send = async () => {
      const headers = { "idempotency-key": "set-then-delete" };
      return (await batch(cluster, operations, { headers })).map(({ status }) => status);
    };
    equal((await send())[0], 507);
    for (const { disk } of cluster.members) {
      if (disk !== undefined) {
        disk.freeSpaceBytes = () => 1e12;
      }
    }
    await cluster.scheduler.run(2_000);
    deepEqual(await send(), [200, 200]);
    deepEqual(await cluster.keys(), []);
  },
);

for (const limit of ["disk", "quota"]) {
  Deno.test(`requests that add no job succeed on a full ${limit}`, long, async () => {
    using cluster = await LeaseCluster.open({ ...alone, shardCount: 4 });
    const keyed = (key: string): Sending => ({ headers: { "idempotency-key": `request-${key}` } });
    await cluster.ok("POST queue/q?job_id=running", 1);
    const taken = await cluster.ok("POST queue/q/take");
    const { id } = await cluster.ok("POST queue/q?job_id=waiting", 1, keyed("first"));
    const [{ versionstamp }] = await batch(cluster, [{ ...lock, ifNoneMatch: "*" }]);
    if (limit === "disk") await fill(cluster);
    else {
      await cluster.ok("PUT admin/quotas?all=true", { bytes: 0 });
      await cluster.scheduler.run(11_000);
    }
    equal((await cluster.call("POST queue/q?job_id=new", { body: 1 })).status, 507);

    const checks = [{ key: lock.key, versionstamp }];
    await cluster.ok("POST txn", { checks, mutations: [lock], label: "lock 1" }, keyed("renew"));
    const ack = { op: "ack", queue: "q", id: taken.id };
    await cluster.ok("POST txn", { mutations: [ack] }, keyed("ack"));

    const enqueue = { op: "enqueue", queue: "q", value: 2, jobId: "waiting" };
    for (const sending of [() => ({}), keyed]) {
      const joint = await cluster.ok("POST txn", { mutations: [enqueue] }, sending("joint"));
      deepEqual([joint.ids, joint.added], [[id], [false]]);
      const single = await cluster.ok("POST queue/q?job_id=waiting", 2, sending("single"));
      deepEqual([single.id, single.added], [id, false]);
      const operations = [enqueue, { ...enqueue, jobId: "new" }];
      const { results } = await cluster.ok("POST batch", { operations }, sending("batch"));
      deepEqual([results[0].id, results[0].added, results[1].status], [id, false, 507]);
    }
    // The retry of the request that added the job is no duplicate.
    const retry = await cluster.call("POST queue/q?job_id=waiting", { ...keyed("first"), body: 1 });
    ok(limit === "disk" ? retry.status === 507 : retry.body.added);
    ok((await cluster.ok("DELETE queues/q/jobs/waiting", undefined, keyed("cancel"))).cancelled);
    deepEqual(await cluster.keys(), [lock.key]);
  });
}

Deno.test("endless moves leave a full disk to renewals and deletes", long, async () => {
  using cluster = await LeaseCluster.open(alone);
  await cluster.ok("POST queue/q", "x".repeat(500_000));
  const [{ versionstamp }] = await batch(cluster, [{ ...lock, ifNoneMatch: "*" }]);
  await fill(cluster);
  let { id } = await cluster.ok("POST queue/q/take");
  for (let count = 0;; count++) {
    ok(count < 20, "moves stop within the allowance");
    const { status, body } = await cluster.call(`PUT queue/q/${id}`);
    if (status === 507) break;
    ({ id } = body);
  }
  equal((await batch(cluster, [{ ...lock, ifMatch: versionstamp }]))[0].status, 200);
  equal((await cluster.ok(`DELETE queue/q/${id}`)).deleted, true);
});
