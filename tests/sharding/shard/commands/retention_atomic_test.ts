import { deepEqual, equal, rejects } from "node:assert/strict";
import { fewOf } from "../../../support/share.ts";
import type { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { run } from "../../resharding/resharded_cluster.ts";
import { placedCluster } from "../../router/placed_cluster.ts";

const command = {
  kind: "retention",
  prefix: "a/",
  rule: { kind: "versions", versionCount: 3 },
} as const;

/** Returns the number of rules in each shard. */
function ruleCounts(cluster: ArchivedCluster): number[] {
  return [..."bc"].map((name) => cluster.member(name).node.statistics().time.ruleCount);
}

Deno.test("A retention rule changes in all shards or in none", async () => {
  for (const afterMs of [0, ...fewOf(1, [2, 4, 6, 8, 10, 14])]) {
    await using cluster = await placedCluster();
    const { node, soon, scheduler } = cluster.member();
    const setting = node.database.run(command, soon).then(() => true, () => false);
    await cluster.run(afterMs);
    const image = cluster.kill("c");
    const isSet = await scheduler.until(setting);
    await rejects(run(cluster, { ...command, prefix: "b/" }));
    await cluster.start([["c", image]], { isArchiving: false });
    await cluster.run(3_000);
    deepEqual(ruleCounts(cluster), isSet ? [1, 1] : [0, 0]);
  }
});

Deno.test("A node lists a change of a retention rule as soon as it has acknowledged it", async () => {
  await using cluster = await placedCluster();
  for (const rule of [command.rule, undefined]) {
    const result = await run(cluster, { ...command, rule });
    equal(result.outcome === "committed" && result.deletedCount, rule ? 0 : 1);
    equal(cluster.member().node.database.retention().rules.length, rule ? 1 : 0);
  }
});
