import { deepEqual, ok } from "node:assert/strict";
import { LargeCluster } from "./large_cluster.ts";

Deno.test("Only leaders announce the elections of placed shards to all nodes", async () => {
  const [nodeCount, shardCount] = [6, 24];
  using cluster = new LargeCluster(shardCount);
  const { byKind, seconds } = await cluster.count(() => cluster.start(nodeCount));
  const idle = await cluster.count(() => cluster.scheduler.run(1_000));
  // An idle node broadcasts four times a second.
  const periodCount = (byKind.get("tell") ?? 0) / (idle.byKind.get("tell") ?? 0) - seconds;
  const perShard = periodCount * 4 * nodeCount / shardCount;
  // A shard has one election, and possibly a transfer to its planned leader.
  ok(perShard > 0 && perShard <= 4, `${perShard} broadcasts per shard`);
  await cluster.put({ count: 50, perSecond: 1_000, isRouted: true });
});

Deno.test("Idle nodes send four one-way reports a second, and do not poll each other's logs", async () => {
  const nodeCount = 6;
  using cluster = new LargeCluster(24);
  await cluster.start(nodeCount);
  await cluster.scheduler.run(6_000);
  const { byKind } = await cluster.count(() => cluster.scheduler.run(2_000));
  deepEqual(
    [byKind.get("tell"), byKind.get("log_end")],
    [8 * nodeCount * (nodeCount - 1), undefined],
  );
});
