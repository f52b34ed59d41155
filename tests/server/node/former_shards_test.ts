import { equal, ok } from "node:assert/strict";
import { metricsText } from "../../../server/telemetry/metrics.ts";
import { ArchivedCluster } from "../backup/archive_fixture.ts";
import { moveTo, placedCluster } from "../../sharding/router/placed_cluster.ts";
import { reshard, setAll } from "../../sharding/resharding/resharded_cluster.ts";

/** Returns a check that no counter of any member, and no histogram, is below its value at an earlier check. */
function counterCheck(cluster: ArchivedCluster): () => void {
  const known = new Map<string, number>();
  return () => {
    for (const { name, node } of cluster.members.values()) {
      const samples = metricsText(node.statistics())
        .matchAll(/^(\w+_(?:total|bucket|sum|count)(?:\{.*\})?) (\S+)$/gm);
      for (const [, metric, value] of samples) {
        const before = known.get(`${name} ${metric}`) ?? 0;
        // Sums of times are added in another order.
        ok(Number(value) >= before - 1e-9, `${metric} of ${name} fell from ${before} to ${value}`);
        known.set(`${name} ${metric}`, Number(value));
      }
    }
    ok([...known].some(([metric, value]) => metric.endsWith("commands_put_total") && value > 0));
  };
}

Deno.test("FormerShards lets no counter fall at a split or a merge", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { memtableSizeBytesMax: 8_192 });
  const check = counterCheck(cluster);
  for (const command of [{ kind: "split", shard: 1 }, { kind: "merge", shards: [2, 3] }] as const) {
    for (let count = 0; count < 20; count++) await cluster.put(`key ${count}`, "x".repeat(900));
    check();
    await reshard(cluster, command);
    check();
  }
  equal(cluster.member().node.statistics().commands?.put, 40);
});

Deno.test("FormerShards lets no counter fall when a shard leaves a node, or comes to it", async () => {
  await using cluster = await placedCluster();
  const check = counterCheck(cluster);
  for (const name of ["a", "b", "a"]) {
    await setAll(cluster, name);
    await cluster.put("key", name);
    check();
    await moveTo(cluster, 1, name);
    await cluster.run(1_000);
    check();
  }
});
