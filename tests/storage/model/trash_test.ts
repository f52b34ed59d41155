import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { DiskError, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { Trash } from "../../../storage/model/trash.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";

const directory = "/data/trash";
const paths = ["/data/000001.sst", "/data/000002.sst", "/data/000003.sst"];
const sizeBytes = 1_048_576;

function diskWithLeftovers(): SimDisk {
  const disk = new SimDisk();
  disk.removeAsync = (path) => Promise.resolve().then(() => disk.remove(path));
  disk.createDirectory("/data");
  for (const path of paths) {
    const file = disk.open(path, "create");
    file.writeSync(new Uint8Array(sizeBytes), 0);
    file.close();
  }
  return disk;
}

function trashOn(disk: SimDisk): Trash {
  const clock = new SystemClock();
  return new Trash({ disk, clock, logger: silentLogger, directory, freeBytesMin: sizeBytes });
}

Deno.test("Trash leaves its files to the next start, and spares a name that is used again", async () => {
  const disk = diskWithLeftovers();
  const trash = trashOn(disk);
  ok(paths.every((path) => trash.take(path)));
  disk.open(paths[0], "create").close();
  trash.start();
  await trash.stop();
  equal(disk.list(directory).length, paths.length - 1);
  await rejects(trash.empty(), { code: "closed" });
  const next = trashOn(disk);
  next.start();
  await next.empty();
  deepEqual(disk.list("/data").map(({ name }) => name), ["000001.sst"]);
});

Deno.test("Trash postpones no deletion while the disk is short of space", () => {
  const disk = diskWithLeftovers();
  const trash = trashOn(disk);
  ok(trash.take(paths[0]) && trash.take(paths[1]));
  disk.capacityBytes = paths.length * sizeBytes;
  equal(trash.take(paths[2]), false);
  trashOn(disk);
  equal(disk.list(directory).length, 1);
});

Deno.test("Trash.empty() fails while a file cannot be deleted", async () => {
  const disk = diskWithLeftovers();
  const { removeAsync } = disk;
  const trash = trashOn(disk);
  ok(trash.take(paths[0]));
  disk.removeAsync = () => Promise.reject(new DiskError("io", "broken"));
  trash.start();
  await rejects(trash.empty(), { code: "io" });
  match(trash.failure ?? "", /broken/);
  disk.removeAsync = removeAsync;
  await trash.empty();
  equal(trash.failure, undefined);
});
