import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { DiskError, SeededRandom } from "../../../storage/env/mod.ts";
import { SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory, SimNode } from "../../sim/node/single_node.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";

Deno.test("A node serves before its leftover files are deleted, and VACUUM waits for them", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const first = await scheduler.until(SimMember.open(world, "a"));
  await first.put("key", "value");
  await scheduler.until(first.node.close());
  const tree = groupDirectory(dataDirectory, 2);
  const paths = [
    `${tree}/000900.sst`,
    `${tree}/incoming-000001.part`,
    `${dataDirectory}/standby/000001.sst`,
    `${dataDirectory}/archives/0123abcd/scratch/000001.sst`,
  ];
  const before = new SimDisk(first.disk.image.fork());
  for (const path of paths) {
    before.createDirectory(path.slice(0, path.lastIndexOf("/")));
    const file = before.open(path, "create");
    file.writeSync(new Uint8Array(1_048_576), 0);
    file.close();
  }
  const released = Promise.withResolvers<void>();
  const { node, disk } = await scheduler.until(SimMember.open(world, "a", before.image, {
    removing: released.promise,
  }));
  deepEqual(paths.filter((path) => disk.exists(path)), []);
  equal(disk.list(`${dataDirectory}/trash`).length, paths.length);
  let isVacuumed = false;
  const vacuum = node.vacuum().then(() => isVacuumed = true);
  await scheduler.run(5_000);
  ok(!isVacuumed);
  released.resolve();
  await scheduler.until(vacuum);
  ok(!disk.exists(`${dataDirectory}/trash`));
  await scheduler.until(node.close());
});

Deno.test("Re-encryption does not succeed while the trash holds a file from before the rotation", async () => {
  const { scheduler } = simWorld();
  const disk = new SimDisk(new DiskImage(), { keys: ringOf("old") });
  const open = () =>
    scheduler.until(SimNode.open({ disk, scheduler, random: new SeededRandom(1) }));
  await scheduler.until((await open()).node.close());
  const file = disk.open(`${groupDirectory(dataDirectory, 2)}/000900.sst`, "create");
  file.writeSync(new Uint8Array(1_048_576), 0);
  file.close();
  const trash = `${dataDirectory}/trash`;
  let beforeDeletion = (): Promise<void> => Promise.reject(new DiskError("io", "planted"));
  disk.removeAsync = async (path) => {
    if (path.startsWith(trash)) await beforeDeletion();
    disk.remove(path);
  };
  disk.keys = ringOf("new", "old");
  const { node } = await open();
  await rejects(scheduler.until(node.reencrypt({})), { code: "io", message: /trash: .*planted/ });

  const released = Promise.withResolvers<void>();
  beforeDeletion = () => released.promise;
  let isReencrypted = false;
  const reencryption = node.reencrypt({}).then(() => isReencrypted = true);
  await scheduler.run(5_000);
  // The sizes by key do not count the trash, so they already suggest that the old key can go.
  deepEqual(Object.keys(node.encryption().bytesByKeyId), ["new"]);
  deepEqual([isReencrypted, disk.list(trash).length], [false, 1]);
  released.resolve();
  await scheduler.until(reencryption);
  ok(!disk.exists(trash));
  await scheduler.until(node.close());
});
