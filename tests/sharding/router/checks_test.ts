import { deepEqual } from "node:assert/strict";
import { putJson, transaction } from "../../support/sharding/entry_building.ts";
import { run } from "../resharding/resharded_cluster.ts";
import { commit, placedCluster } from "./placed_cluster.ts";

Deno.test("A read-only transaction evaluates conditions on values that other nodes hold", async () => {
  await using cluster = await placedCluster();
  for (const n of [0, 1, 2, 3]) await commit(cluster, putJson(`k${n}`, { n }));
  const checks = [0, 1, 2, 3, 4].map((n) => ({ key: `k${n}`, where: ["n>=2"] }));
  deepEqual(await run(cluster, transaction({ checks })), {
    outcome: "check_failed",
    failedChecks: [0, 1, 4],
  });
});
