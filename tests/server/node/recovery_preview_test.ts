import { deepEqual } from "node:assert/strict";
import { previewRecovery } from "../../../server/node/lifecycle.ts";
import { createIndex } from "../../support/sharding/entry_building.ts";
import { unplacedCluster } from "../../sharding/router/placed_cluster.ts";
import { staleSurvivor } from "./stale_survivor.ts";
import { temporaryOn } from "./folder_files.ts";

Deno.test("previewRecovery() names the stale shard's missing definitions", async () => {
  await using cluster = await unplacedCluster();
  const folder = await staleSurvivor(cluster, { place: 1, missed: [createIndex("a/", "x")] });
  const { shards, repairs } = await cluster.world.scheduler.until(
    previewRecovery({ ...folder, ...temporaryOn(folder.disk) }),
  );
  deepEqual(shards.map(({ groupId }) => groupId), [3, 2]);
  deepEqual(repairs, ['index "x" of "a/": rebuilding']);
});
