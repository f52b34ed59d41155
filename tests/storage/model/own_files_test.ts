import { deepEqual, equal } from "node:assert/strict";
import { SystemClock } from "../../../storage/env/mod.ts";
import { folderLayouts, removeFolder, removeFolderSync } from "../../../storage/model/own_files.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { restoreScratchName } from "../../../sharding/backup/restore_directory.ts";

const shard = "groups/0000000000000002";
const backup = "archives/0a1b2c3d/backup/shop-3f2a91c4/backup/20231114T221320.000000-0-7c1d";
const own = [
  ...["NODE", "NODE.new", "NODE.damaged-1", "LOCK", "REMOVED", "standby/000001.sst"],
  ...["log/0000000000000001.log", "log.damaged-1/0000000000000002.log.tmp"],
  ...["CURRENT", "MANIFEST-000001", "1000000.sst", "incoming-000001.part"].map((name) =>
    `${shard}/${name}`
  ),
  ...["manifest.json", "0-000017.sst", "0-000017.sst.3f2a91c4"].map((name) => `${backup}/${name}`),
  `archives/0a1b2c3d/scratch/drill/${restoreScratchName}/000001.sst`,
  `archives/0a1b2c3d/scratch/drill/${shard}/000001.sst`,
];
const foreign = [
  ...["NODE~", "NODE.damaged-01", "log/notes.tmp", "log.bak/0000000000000001.log"],
  ...["0000001.sst", "000001.sst.bak", "copy/000001.sst", "000002.sst/x"].map((name) =>
    `${shard}/${name}`
  ),
  ...[`${backup}/.DS_Store`, "archives/deadbeef", "archives/nightly/log/000001.sst"],
];

for (const remove of [removeFolder, removeFolderSync]) {
  Deno.test(`${remove.name}() removes all of Ankylo's files, and no others`, async () => {
    for (const kept of [[], foreign]) {
      const disk = new MemoryDisk();
      const paths = [...own, ...kept];
      for (const path of paths) {
        disk.createDirectory(`/data/${path}`.replace(/\/[^/]*$/, ""));
        disk.open(`/data/${path}`, "create").close();
      }
      const folder = {
        disk,
        clock: new SystemClock(),
        directory: "/data",
        layout: folderLayouts.thread,
      };
      await remove(folder);
      deepEqual(paths.filter((path) => disk.exists(`/data/${path}`)), kept);
      equal(disk.exists("/data"), kept.length > 0);
    }
  });
}
