import { deepEqual, equal, ok } from "node:assert/strict";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";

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
