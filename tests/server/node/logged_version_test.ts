import { deepEqual, ok } from "node:assert/strict";
import { putText } from "../../support/sharding/entry_building.ts";
import {
  commit,
  holdersOf,
  keysIn,
  restart,
  settle,
  unplacedCluster,
} from "../../sharding/router/placed_cluster.ts";

Deno.test("give-up reports the last write of a copy that has restarted without a leader", async () => {
  await using cluster = await unplacedCluster();
  await settle(cluster, { kind: "rebalance", replicaCount: 2 });
  const [survivor, lost] = holdersOf(cluster, 1);
  const lastVersion = await commit(cluster, putText(keysIn(cluster, 0)[0], "x"));
  cluster.kill(lost);
  await restart(cluster, survivor);
  await cluster.run(3_000);
  const outcome = await cluster.member(survivor).run({
    kind: "give_up",
    names: [lost],
    isDry: true,
  });
  ok(outcome.isDone);
  deepEqual(outcome.recoveries?.[0], { shard: 1, from: survivor, lastVersion });
});
