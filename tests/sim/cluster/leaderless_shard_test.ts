import { deepEqual, equal, ok } from "node:assert/strict";
import { Leader } from "../../../sharding/shard/replica/leader.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { withMarks } from "./coverage_marks.ts";
import { cutGroup } from "./faults/group_cut.ts";
import { keyPerShard } from "./lasting_faults.ts";
import { outlastLeaderlessShard } from "./leaderless_shard.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const roles = ["data", "data", "data"] as const;
const layouts: Readonly<Record<string, PlainLayout>> = {
  "on all nodes": { roles, shardCount: 4, isHeadless: true },
  "that are placed": { roles, shardCount: 3, replicaCount: 2, isHeadless: true },
};

for (const [name, layout] of Object.entries(layouts)) {
  // Guarantee: AVL-4, LEA-1
  Deno.test(
    `a leaderless shard blocks only the keys written in doubt, among shards ${name}`,
    { ignore: !isLongRun },
    async () => {
      const marks = new Map<string, number>();
      using _ = withMarks(marks);
      using cluster = new PlainCluster(1, layout);
      await cluster.settle();
      const { scheduler, network, members } = cluster;
      const run = { random: new SeededRandom(1), table: new Map(), kind: { isNarrow: false } };
      const stage = { scheduler, network, members, ...run, note: () => {} };
      ok(await outlastLeaderlessShard(stage, { isTimeKept: true }) >= 40);
      ok(marks.has("key in doubt beside served keys"));
    },
  );
}

// Guarantee: AVL-4
Deno.test(
  "a merge whose first shard loses its leader at the cutover releases the second",
  { ignore: !isLongRun },
  async () => {
    using cluster = new PlainCluster(1, { roles, shardCount: 2, isHeadless: true });
    const [member] = await cluster.settle();
    const { scheduler, network } = cluster;
    const { node } = member;
    ok(node !== undefined);
    const { shardMap } = node.cluster;
    const key = keyPerShard(member).find((one) => shardMap.shardOf(one) === 1) ?? "";
    const [{ groupId }] = shardProgress(node);
    using cuts = new DisposableStack();
    const { runStep } = Leader.prototype;
    cuts.defer(() => void (Leader.prototype.runStep = runStep));
    const ceding = Promise.withResolvers<void>();
    Leader.prototype.runStep = function (offer, options) {
      // Only `cede` has a range. The worker stops with its shard, before it can claim another attempt.
      if (offer.touched.range === undefined) return runStep.call(this, offer, options);
      cuts.use(cutGroup(network, groupId));
      ceding.resolve();
      return runStep.call(this, offer, options);
    };
    await scheduler.until(
      Promise.all([
        node.cluster.run({ kind: "merge", shards: [1, 2] }, member.deadline(1_000)),
        ceding.promise,
      ]),
    );
    await scheduler.run(500);
    const { outcome } = await scheduler.until(
      node.database.run({ kind: "delete", key }, member.deadline(15_000)),
    );
    equal(outcome, "committed");
    deepEqual([node.cluster.resharding, node.cluster.shardMap.count], [undefined, 2]);
  },
);
