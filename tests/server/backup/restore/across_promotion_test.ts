import { deepEqual, equal } from "node:assert/strict";
import { RecoveryTargets } from "../../../../server/backup/restore/recovery_target.ts";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { linksOf } from "../../../../sharding/shard/conflicts/settings.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import { ArchiveError, FolderStore } from "../../../../storage/mod.ts";
import { Sites } from "../../../sim/switchover/sites.ts";
import { createIndex, putJson } from "../../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { setLinks } from "../linked_history.ts";
import { commit, switchOver } from "../switchover/continuity_fixture.ts";

// Guarantee: BAK-2
Deno.test("a restore has the indexes, drops and links of a successor with other shards and no backup", async () => {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  const sites = new Sites(1, store);
  await sites.run(async () => {
    const east = await sites.open("east", { shardCount: 2 });
    await east.backedUp();
    await commit(east, createIndex("u/", "id", true));
    await commit(east, setLinks());
    for (const key of ["d/1", "l/1", "u/1"]) await commit(east, putJson(key, { id: 1 }));
    const west = await sites.open("west", { shardCount: 3, delayMs: 0 });
    west.beforeArchiveCall = (method, name) =>
      method === "put" && name.includes("/backup/")
        ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
        : Promise.resolve();
    await sites.until(() => west.hasReplayed());
    await switchOver(sites, east, west);
    await commit(west, { kind: "declare", declaration: { action: "drop", prefix: "d/" } });
    for (const key of ["l/2", "u/2"]) await commit(west, putJson(key, { id: 2 }));
    await sites.clock.sleep(3_000);
    equal(west.archiveStatus?.isProtected, true, "so restore points can be created");
  });
  const { timeline: { folder, backups }, version: to } =
    await (await RecoveryTargets.read({ store })).latest();
  deepEqual(backups, []);
  const disk = new MemoryDisk();
  const tools = {
    disk,
    clock: new SystemClock(),
    random: new SeededRandom(7),
    logger: silentLogger,
  };
  await restoreFolder({ ...tools, store, folder, to, dataDirectory, nodeName: "node1" });
  await using node = await TestNode.openOn(disk, {});
  const { entries } = await node.database.scan({}, { ...node.soon, limit: 9 });
  deepEqual(entries.map(({ key }) => key), ["l/1", "l/2", "u/1", "u/2"]);
  const catalog = await node.database.catalog(node.soon);
  deepEqual([catalog.indexes.length, (await node.node.checkIndexes()).faults], [1, []]);
  equal(linksOf(catalog)?.pasts.length, 3, "the identities of both primaries and of the restore");
});
