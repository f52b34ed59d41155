import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { onLease } from "../../../../sharding/shard/commands/lease_mutation.ts";
import { fewOf } from "../../../support/share.ts";
import { isResharded } from "../resharding_operator.ts";
import { isolate, keysOf, LeaseCluster } from "./lease_cluster.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

const keys = keysOf("k", 8);

/** Returns the time until the keys are gone. */
async function untilGone(cluster: LeaseCluster): Promise<number> {
  const { scheduler } = cluster;
  const startMs = scheduler.nowMs;
  while ((await cluster.keys()).length > 0 && scheduler.nowMs < startMs + 20_000) {
    await scheduler.run(100);
  }
  return scheduler.nowMs - startMs;
}

// Guarantee: LEA-2
Deno.test("a healthy cluster ends a lease within a second of its time, and renewals log nothing", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data", "data", "witness"] });
  const lease = await cluster.grant("3s", keys);
  await cluster.scheduler.run(500);
  const progress = () => shardProgress(cluster.keeper.node)?.map(({ lastIndex }) => lastIndex);
  const before = progress();
  for (const via of [...cluster.members, ...cluster.members]) {
    await cluster.scheduler.run(1_500);
    await cluster.ok(`PUT leases/${lease}`, undefined, { via });
  }
  deepEqual(progress(), before);
  cluster.keeper.jump(3_600_000);
  const goneMs = await untilGone(cluster);
  ok(goneMs >= 2_990 && goneMs < 4_000, `${goneMs} ms`);
});

Deno.test("a transfer of leadership neither prolongs nor shortens a lease", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const [, renewed] = [await cluster.grant("4s", keys), await cluster.grant("4s")];
  const endMs = cluster.scheduler.nowMs + 4_000;
  for (let count = 0; count < 2; count++) {
    await cluster.scheduler.run(1_300);
    await cluster.ok(`PUT leases/${renewed}`);
    const to = cluster.members.find((member) => member !== cluster.keeper);
    const moved = to?.node?.cluster.run({ kind: "transfer", to: to.name }, to.deadline(1_000));
    await cluster.scheduler.until(Promise.resolve(moved));
    await cluster.scheduler.run(200);
    equal(cluster.keeper, to);
  }
  await untilGone(cluster);
  const lateMs = cluster.scheduler.nowMs - endMs;
  ok(lateMs > -100 && lateMs < 1_000, `${lateMs} ms`);
  await cluster.scheduler.run(2_000);
  await cluster.ok(`PUT leases/${renewed}`);
});

// Guarantee: LEA-2
Deno.test("a late handover does not shorten a lease that the new leader has renewed", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const { scheduler, network, members } = cluster;
  const [renewed] = [await cluster.grant("4s", ["renewed"]), await cluster.grant("4s", ["left"])];
  await scheduler.run(2_500);
  network.tap = (frame) => [
    { frame, lateMs: Buffer.from(frame).includes("client_lease_handover") ? 300 : 0 },
  ];
  const to = members.find((member) => member !== cluster.keeper);
  const moved = to?.node?.cluster.run({ kind: "transfer", to: to.name }, to.deadline(1_000));
  await scheduler.until(Promise.resolve(moved));
  await cluster.ok(`PUT leases/${renewed}`, undefined, { via: to });
  await scheduler.run(3_500);
  // The other lease has ended by its old deadline, so the handover took place.
  deepEqual(await cluster.keys(), ["renewed"]);
});

Deno.test("renewals and expiry go on when the disk is full", async () => {
  using cluster = await LeaseCluster.open({
    roles: ["data"],
    shardCount: 2,
    options: { log: { segmentSizeBytes: 262_144 } },
  });
  const lease = await cluster.grant("2s", keys);
  const { disk } = cluster.members[0];
  ok(disk !== undefined);
  disk.capacityBytes = disk.usedBytes();
  const filler = { body: "x".repeat(20_000) };
  while ((await cluster.call("PUT kv/filler", filler)).status !== 507) {
    await cluster.ok(`PUT leases/${lease}`);
  }
  await cluster.ok("DELETE kv/filler");
  equal((await cluster.call("PUT kv/filler", filler)).status, 507);
  for (let count = 0; count < 4; count++) {
    await cluster.scheduler.run(1_000);
    await cluster.ok(`PUT leases/${lease}`);
  }
  equal((await cluster.keys()).length, keys.length);
  ok(await untilGone(cluster) < 3_000);
});

Deno.test("many leases that expire together end within a second", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"] });
  await cluster.scheduler.until(Promise.all(
    keysOf("k", 40).map(async (key) => {
      const { body } = await cluster.send("POST leases", { body: { ttl: "2s" } });
      equal((await cluster.send(`PUT kv/${key}?lease=${body.id}`, { body: 1 })).status, 200);
    }),
  ));
  ok(await untilGone(cluster) < 3_000);
  const { expiredCount, activeCount, endingCount } = cluster.members[0].node?.statistics().leases ??
    {};
  deepEqual([expiredCount, activeCount, endingCount], [40, 0, 0]);
});

const outages: Record<string, (cluster: LeaseCluster) => Promise<void>> = {
  "a pause of all nodes": async ({ members, scheduler }) => {
    for (const member of members) member.pause();
    await scheduler.run(8_000);
    for (const member of members) member.resume();
  },
  "a loss of quorum": async ({ members, scheduler, keeper }) => {
    const others = members.filter((member) => member !== keeper);
    for (const member of others) member.kill();
    await scheduler.run(8_000);
    for (const member of others) member.start();
  },
  "a restart of all nodes, of which one stays down": async ({ members, scheduler }) => {
    for (const member of members) member.kill();
    await scheduler.run(8_000);
    for (const member of members.slice(1)) member.start();
  },
};

for (const [about, outage] of Object.entries(outages)) {
  // Guarantee: LEA-2
  Deno.test(`a lease gets a grace period after ${about}`, async () => {
    using cluster = await LeaseCluster.open({ shardCount: 1 });
    const lease = await cluster.grant("4s", keys);
    await outage(cluster);
    await cluster.scheduler.run(3_000);
    await cluster.ok(`PUT leases/${lease}`);
    await cluster.grant("1s", ["new"]);
    equal((await cluster.keys()).length, keys.length + 1);
    ok(await untilGone(cluster) < 5_000);
  });
}

Deno.test("a lease gets a grace period after a pause of its only node", async () => {
  using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 1 });
  const lease = await cluster.grant("4s", keys);
  await outages["a pause of all nodes"](cluster);
  await cluster.scheduler.run(3_000);
  await cluster.ok(`PUT leases/${lease}`);
});

Deno.test("a deposed leader acknowledges no renewal", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const lease = await cluster.grant("2s", keys);
  const { keeper } = cluster;
  isolate(cluster, keeper);
  await cluster.scheduler.run(300);
  keeper.suspend();
  ok(await untilGone(cluster) < 10_000);
  keeper.resume();
  equal(await cluster.refusal(`PUT leases/${lease}`, undefined, { via: keeper }), "503 no_leader");
});

Deno.test("a new leader deletes the keys of a lease that was closed before", async () => {
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const lease = await cluster.grant("1h", keys);
  const { keeper } = cluster;
  const mutations = [onLease({ action: "close", lease })];
  const close = { kind: "transaction", checks: [], mutations, reads: [] } as const;
  await cluster.scheduler.until(
    Promise.resolve(keeper.node?.database.run(close, keeper.deadline(1_000))),
  );
  const late = await cluster.refusal(`PUT kv/late?lease=${lease}`, 1);
  keeper.kill();
  equal(late, "404 lease_not_found");
  ok(await untilGone(cluster) < 10_000);
});

const orders = [
  { kind: "split", shard: 1 },
  { kind: "merge", shards: [1, 2] },
  { kind: "rebalance", replicaCount: 1 },
] as const;

for (const order of fewOf(1, orders)) {
  Deno.test(`leases keep their keys through a ${order.kind}, and expire afterwards`, async () => {
    using cluster = await LeaseCluster.open({
      shardCount: order.kind === "split" ? 1 : 3,
    });
    const leases: string[] = [];
    for (const key of keys) leases.push(await cluster.grant("3s", [key, `${key}/2`]));
    const [member] = cluster.members;
    const ordered = Promise.resolve(member.node?.cluster.run(order, member.deadline(5_000)));
    const outcome = await cluster.scheduler.until(ordered);
    ok(outcome?.isDone, JSON.stringify(outcome));
    for (let round = 0; round < 6; round++) {
      await cluster.scheduler.run(1_000);
      for (const lease of round < 5 ? leases : []) await cluster.ok(`PUT leases/${lease}`);
    }
    ok(await cluster.scheduler.until(isResharded(cluster.members)));
    equal((await cluster.ok("GET leases")).leases.length, keys.length);
    equal((await cluster.keys()).length, 2 * keys.length);
    ok(await untilGone(cluster) < 4_000);
  });
}
