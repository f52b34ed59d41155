import { deepEqual, equal } from "node:assert/strict";
import {
  cancelMoves,
  orderMoves,
  planMoves,
} from "../../../sharding/placement/placement_orders.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { member } from "../cluster/member_fixture.ts";
import {
  arrive,
  codeOf,
  membersTo,
  move,
  nodesIn,
  placedCluster,
  placementOf,
} from "./placement_fixture.ts";
import { reshard } from "../../../sharding/placement/reshard_order.ts";

type Order = Parameters<typeof orderMoves>[1];

const order = (cluster: FakeCluster, command: Order) =>
  orderMoves(cluster.parts, command, cluster.soon);
const open = () =>
  placedCluster([[1, 2], [1, 2]], [...membersTo(4), member(5, { role: "learner" })]);
const toThird = { kind: "move", shard: 1, from: "n1", to: "n3" } as const;
const rebalance = { kind: "rebalance", replicaCount: 2 } as const;

Deno.test("orderMoves() moves a replica and pins the shard, or only tells of it", async () => {
  const cluster = await open();
  const done = { isDone: true, moves: [{ shard: 1, from: ["n1"], to: ["n3"] }] };
  deepEqual([await order(cluster, { ...toThird, isDry: true }), cluster.proposed], [done, []]);
  deepEqual(await order(cluster, toThird), done);
  deepEqual([nodesIn(cluster), placementOf(cluster, 1).isPinned], [["23", "12"], true]);
  const { kind, groupId, reason } = cluster.machine.state.events.at(-1) ?? {};
  deepEqual([kind, groupId], ["move", 2]);
  equal(reason, "shard 1 moves from n1 to n3: requested by an operator");
});

Deno.test("orderMoves() places all shards evenly, and later by the same number of replicas", async () => {
  const cluster = await FakeCluster.open(membersTo(4), { shardCount: 2 });
  await order(cluster, rebalance);
  deepEqual([...nodesIn(cluster).join("")].sort(), ["1", "2", "3", "4"]);
  deepEqual(await order(cluster, { kind: "rebalance" }), { isDone: true, moves: [] });
  equal(cluster.machine.state.shards?.replicaCount, 2);
});

Deno.test("orderMoves() refuses what cannot be done, and proposes nothing", async () => {
  const refusals: readonly [Order, string, ((cluster: FakeCluster) => unknown)?][] = [
    [{ ...toThird, shard: 3 }, "unknown_shard"],
    [{ ...toThird, from: "x" }, "unknown_member"],
    [{ ...toThird, to: "x" }, "unknown_member"],
    [{ ...toThird, to: "n5" }, "no_target"],
    [{ ...toThird, from: "n4" }, "not_there"],
    [{ ...toThird, to: "n2" }, "already_there"],
    [toThird, "no_target", ({ channel }) => channel.connected.delete(3)],
    [toThird, "draining", (one) => one.apply({ kind: "drain", nodeId: 3, isDraining: true })],
    [toThird, "resharding", ({ parts, soon }) => reshard(parts, { kind: "split", shard: 1 }, soon)],
    [{ ...rebalance, replicaCount: 0 }, "invalid"],
    [{ ...rebalance, replicaCount: 1.5 }, "invalid"],
  ];
  for (const [command, code, prepare] of refusals) {
    const cluster = await open();
    await prepare?.(cluster);
    cluster.takeProposed();
    deepEqual([codeOf(await order(cluster, command)), cluster.proposed], [code, []]);
  }
});

Deno.test("orderMoves() begins a placement only with a number and several shards", async () => {
  equal(codeOf(await order(await FakeCluster.open(), rebalance)), "one_shard");
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  equal(codeOf(await order(cluster, toThird)), "not_placed");
  equal(codeOf(await order(cluster, { kind: "rebalance" })), "not_placed");
});

Deno.test("cancelMoves() has shards go back to where they were before all moves", async () => {
  const cluster = await open();
  equal(codeOf(await cancelMoves(cluster.parts, cluster.soon)), "not_resharding");
  move(cluster, 1, [1, 3]);
  move(cluster, 1, [3, 4]);
  await cancelMoves(cluster.parts, cluster.soon);
  const { nodes, holders, isPinned } = placementOf(cluster, 1);
  deepEqual([nodes, holders, isPinned], [[1, 2], [1, 2, 3, 4], true]);
});

Deno.test("cancelMoves() takes a new number of replicas back, so that nothing moves again", async () => {
  const cluster = await open();
  await order(cluster, { ...rebalance, replicaCount: 3 });
  await cancelMoves(cluster.parts, cluster.soon);
  deepEqual([nodesIn(cluster), cluster.machine.state.shards?.replicaCount], [["12", "12"], 2]);
});

Deno.test("planMoves() moves pinned shards only for a rebalance", async () => {
  const cluster = await open();
  for (const shard of [1, 2]) await order(cluster, { ...toThird, shard });
  arrive(cluster);
  const countOf = (extent: "even" | "all") =>
    planMoves(cluster.parts, { replicaCount: 2, extent }).length;
  deepEqual([countOf("even"), countOf("all") > 0], [0, true]);
});

Deno.test("planMoves() leaves the second source of a merge to follow the first", async () => {
  const cluster = await open();
  await reshard(cluster.parts, { kind: "merge", shards: [1, 2] }, cluster.soon);
  cluster.apply({ kind: "drain", nodeId: 2, isDraining: true, isEmptying: true });
  deepEqual(planMoves(cluster.parts, { replicaCount: 2, extent: "needed" }), [
    { groupId: 2, nodes: [1, 3] },
  ]);
});
