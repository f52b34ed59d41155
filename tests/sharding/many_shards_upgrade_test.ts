/**
 * Members that speak peer protocol 13 support only 64 shards.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { protocolSince } from "../../consensus/peers/protocol.ts";
import { ClusterControl } from "../../server/node/admin/control.ts";
import type { ClusterParts } from "../../sharding/cluster/parts.ts";
import { olderShardCountMax } from "../../sharding/cluster/state/shards_state.ts";
import { reshard } from "../../sharding/placement/reshard_order.ts";
import { packBody } from "../../sharding/shard/rpc/group_calls.ts";
import { FakeCluster } from "./cluster/admin_fixture.ts";
import { introduction } from "./cluster/member_fixture.ts";

const olderProtocol = protocolSince.manyShards - 1;
const split = { kind: "split", shard: 1 } as const;

/** Opens three members, of which the third speaks the older protocol. */
async function mixedCluster(shardCount: number): Promise<FakeCluster> {
  const cluster = await FakeCluster.open(undefined, { shardCount });
  cluster.channel.protocols.set(3, olderProtocol);
  // All members have enough free space.
  cluster.channel.answer = () => null;
  return cluster;
}

function order(
  cluster: FakeCluster,
  command: Parameters<typeof reshard>[1],
  parts: ClusterParts = cluster.parts,
): ReturnType<typeof reshard> {
  return cluster.scheduler.until(reshard(parts, command, cluster.soon));
}

function join(cluster: FakeCluster, protocolVersion: number | undefined): Promise<Uint8Array> {
  const handler = cluster.channel.askHandlers.get("join");
  ok(handler !== undefined);
  return cluster.scheduler.until(handler(packBody({ ...introduction("x"), protocolVersion })));
}

Deno.test("a split beyond 64 shards is refused until all members are upgraded", async () => {
  const cluster = await mixedCluster(olderShardCountMax);
  for (const isDry of [true, false]) {
    const outcome = await order(cluster, { ...split, isDry });
    ok(!outcome.isDone);
    equal(outcome.code, "too_many_shards");
    match(outcome.reason, /^n3 /);
  }
  cluster.channel.protocols.clear();
  const { parts } = cluster;
  const channel = Object.create(parts.channel, { ownProtocol: { value: olderProtocol } });
  const pinned = await order(cluster, split, { ...parts, channel });
  equal(!pinned.isDone && pinned.code, "too_many_shards");
  deepEqual(cluster.takeProposed(), []);
  ok((await order(cluster, split)).isDone);
  equal(cluster.takeProposed().length, 1);
});

Deno.test("an older member prevents neither the 64th shard nor a merge", async () => {
  ok((await order(await mixedCluster(olderShardCountMax - 1), split)).isDone);
  const merge = { kind: "merge", shards: [1, 2] } as const;
  ok((await order(await mixedCluster(olderShardCountMax), merge)).isDone);
});

Deno.test("an older node cannot join a cluster that has or is creating a 65th shard", async () => {
  const cases = [
    { shardCount: olderShardCountMax, isSplitting: false, isRefused: false },
    { shardCount: olderShardCountMax - 1, isSplitting: true, isRefused: false },
    { shardCount: olderShardCountMax, isSplitting: true, isRefused: true },
    { shardCount: olderShardCountMax + 1, isSplitting: false, isRefused: true },
  ];
  for (const { shardCount, isSplitting, isRefused } of cases) {
    const cluster = await FakeCluster.open(undefined, { shardCount });
    cluster.channel.answer = () => null;
    if (isSplitting) ok((await order(cluster, split)).isDone);
    const control = new ClusterControl(cluster.parts);
    control.start();
    if (isRefused) {
      await rejects(join(cluster, olderProtocol), { code: "refused", message: /64 shards/ });
      equal(control.members().length, 3);
    }
    await join(cluster, isRefused ? protocolSince.manyShards : olderProtocol);
    equal(control.members().length, 4);
    await cluster.scheduler.until(control.stop());
  }
});
