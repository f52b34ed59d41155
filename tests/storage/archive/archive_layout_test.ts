import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { isArchiveName, withoutForeignObjects } from "../../../storage/archive/archive_layout.ts";
import { DiskError, SystemClock } from "../../../storage/env/mod.ts";
import {
  createLongTermBackup,
  dropTimeline,
  FolderStore,
  openScratch,
  putRestorePoint,
  segmentName,
  verifyArchive,
} from "../../../storage/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { DeclaredHistory, protect } from "../../server/backup/declared_history.ts";
import { folder, HandArchive, write } from "../../server/backup/hand_archive.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const clock = new SystemClock();

Deno.test("isArchiveName() knows every object that a cluster writes", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  const history = new DeclaredHistory(cluster, 1);
  for (const kind of ["full", "incremental", "drill"] as const) {
    await history.put(kind, { n: 1 });
    await history.job(kind);
  }
  const { store, world: { scheduler } } = cluster;
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const { past: timeline, position: version } = cluster.state();
  await createLongTermBackup({ store, clock, scratch, timeline, version, name: "v1.2" });
  const all = await scheduler.until(store.list(""));
  ok(all.length > 10);
  deepEqual(await withoutForeignObjects(store).list(""), all);
});

Deno.test("Foreign files in an archive are neither listed, reported as damage nor deleted", async () => {
  // A bucket lists everything. A folder must not even be entered.
  for (const isOwn of [undefined, isArchiveName]) {
    const disk = new MemoryDisk();
    const archive = new HandArchive({ disk });
    const backup = segmentName(await archive.full([write("a", 5, "1")], 5));
    const log = segmentName(await archive.log([], 5, 9));
    const foreign = [
      ...["mail.tar.part", "lost+found/1", "photos/point/a", "past/notes.json", `other/${log}`],
      ...[log.replace("/", ".bak/"), `${log}.part`, `${backup}.DS_Store`, `${folder}README`],
      ...[`${folder}point/README.txt`, `${folder}drill/report.json`],
      ...isOwn ? ["film-2026-1.part"] : [],
    ].map((name) => `/archive/${name}`);
    const ownPart = `/archive/${backup}verified-1a2b3c4d-7.part`;
    for (const path of [...foreign, ownPart]) {
      disk.createDirectory(path.slice(0, path.lastIndexOf("/")));
      const file = disk.open(path, "create");
      file.writeSync(new TextEncoder().encode("mine"), 0);
      file.close();
    }
    const list = disk.list.bind(disk);
    disk.list = (path) => {
      if (isOwn && path.endsWith("lost+found")) throw new DiskError("denied", "Cannot list");
      return list(path);
    };
    const store = withoutForeignObjects(new FolderStore(disk, "/archive", { isOwn }));
    await putRestorePoint(store, folder, { name: "v1.2", version: 7 });
    const scratch = openScratch({ disk, directory: "/scratch" });
    const { problems, pieceCount } = await verifyArchive({ store, clock, scratch });
    deepEqual([problems, pieceCount, disk.exists(ownPart)], [[], 2, false]);
    await rejects(dropTimeline({ store, clock, timeline: "photos" }), { code: "invalid_archive" });
    equal((await dropTimeline({ store, clock, timeline: folder.slice(0, -1) })).deletedCount, 5);
    deepEqual(foreign.filter((path) => !disk.exists(path)), []);
  }
});
