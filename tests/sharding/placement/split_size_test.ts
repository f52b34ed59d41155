import { deepEqual, equal, ok } from "node:assert/strict";
import { splitSizeBytesOf } from "../../../sharding/placement/split_size.ts";
import type { MetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { member } from "../cluster/member_fixture.ts";
import { arrive, membersTo, move, placedCluster } from "./placement_fixture.ts";

const gibibyte = 2 ** 30;

/** Returns a function that makes the state of a cluster with three replicas per shard. */
async function states(): Promise<(shardCount: number, nodeCount: number) => MetaState> {
  const { state } = (await placedCluster([[1, 2, 3], [2, 3, 4]])).machine;
  const { shards } = state;
  ok(shards !== undefined);
  return (shardCount, nodeCount) => ({
    ...state,
    members: membersTo(nodeCount),
    shards: { ...shards, current: Array(shardCount).fill(shards.current[0]) },
  });
}

Deno.test("splitSizeBytesOf() is 0 until shards are placed", async () => {
  equal(splitSizeBytesOf((await FakeCluster.open()).machine.state), 0);
});

Deno.test("splitSizeBytesOf() grows from 2 to 32 GiB with the replicas per node", async () => {
  const stateOf = await states();
  const clusters = [[2, 6], [8, 6], [10, 6], [32, 6], [32, 24], [128, 6], [1_024, 6], [16, 2]];
  deepEqual(
    clusters.map(([shards, nodes]) => splitSizeBytesOf(stateOf(shards, nodes)) / gibibyte),
    [2, 2, 2.5, 8, 2, 32, 32, 8],
  );
});

Deno.test("splitSizeBytesOf() counts no learner or witness as a node", async () => {
  const state = (await states())(32, 6);
  const others = (["learner", "witness"] as const).map((role, at) => ({ ...member(7 + at), role }));
  equal(splitSizeBytesOf({ ...state, members: [...state.members, ...others] }), 8 * gibibyte);
});

Deno.test("splitSizeBytesOf() prefers an explicit size, including 0", async () => {
  const state = (await states())(128, 6);
  for (const splitSizeBytes of [0, 100, 2 * gibibyte, 100 * gibibyte]) {
    const settings = { ...state.settings, splitSizeBytes };
    equal(splitSizeBytesOf({ ...state, settings }), splitSizeBytes);
  }
});

Deno.test("splitSizeBytesOf() never falls with a split, and by half a GiB at most with a merge", async () => {
  const stateOf = await states();
  const sizes = Array.from({ length: 200 }, (_, at) => splitSizeBytesOf(stateOf(at + 1, 4)));
  const steps = new Set(sizes.slice(1).map((size, at) => size - sizes[at]));
  deepEqual(steps, new Set([0, gibibyte / 2]));
});

Deno.test("splitSizeBytesOf() does not change while replicas move", async () => {
  const cluster = await placedCluster(Array(16).fill([1, 2]));
  const sizes = [splitSizeBytesOf(cluster.machine.state)];
  for (let shard = 1; shard <= 8; shard++) move(cluster, shard, [3, 4]);
  sizes.push(splitSizeBytesOf(cluster.machine.state));
  arrive(cluster);
  deepEqual([...sizes, splitSizeBytesOf(cluster.machine.state)], Array(3).fill(4 * gibibyte));
});
