import { deepEqual, equal } from "node:assert/strict";
import { placedCluster } from "../../sharding/router/placed_cluster.ts";
import { clientOf } from "../cluster_client.ts";

Deno.test("an index is declared, built, listed and dropped", async () => {
  await using cluster = await placedCluster();
  const send = clientOf(cluster);
  const path = "/v1/admin/indexes?prefix=c/&fields=a,%22b%22";
  const job = await send("PUT", path);
  equal(job.status, 202);
  while ((await send("GET", `/v1/admin/jobs/${job.body.id}`)).body.state === "running") {
    await send("GET", "/v1/admin/indexes");
  }
  equal((await send("PUT", path)).status, 200);
  deepEqual((await send("GET", "/v1/admin/indexes")).body.indexes[0].fields, "a,b");
  equal((await send("DELETE", path)).body.deleted, true);
});
