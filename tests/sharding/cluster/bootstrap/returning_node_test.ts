import { deepEqual, equal, match, rejects } from "node:assert/strict";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { openMembers, SimMember, simWorld } from "../sim_members.ts";

const isRefused = {
  code: "refused",
  message:
    /^Cannot open \/data: node 3 was removed from the cluster; .*empty data directory and --join$/,
};

Deno.test("A node that is removed learns of it, says so, and does not start again", async () => {
  const world = simWorld();
  const [a, b, c] = await openMembers(world);
  equal(c.node.cluster.removal, undefined);
  deepEqual(await a.run({ kind: "remove", name: "c", isForced: false }), {
    isDone: true,
    nodeId: 3,
  });
  await world.scheduler.run(5_000);
  equal(c.node.cluster.removal, "node 3 was removed from the cluster");
  deepEqual([a, b].map(({ node }) => node.cluster.removal), [undefined, undefined]);
  match((await c.states()).join(), /3 c removed|1 a voter,2 b voter/);
  // Nobody is there who could tell it: its folder knows.
  const image = c.kill();
  for (const member of [a, b]) member.kill();
  await rejects(world.scheduler.until(SimMember.open(world, "c", image)), isRefused);
});

Deno.test("A node that was removed while it was down is told at its next start", async () => {
  const world = simWorld();
  const [a, b, c] = await openMembers(world);
  const image = c.kill();
  await world.scheduler.run(1_000);
  await a.run({ kind: "remove", name: "c", isForced: false });
  await rejects(world.scheduler.until(SimMember.open(world, "c", image)), isRefused);
  // With an empty folder it is welcome.
  const again = await world.scheduler.until(
    SimMember.open(world, "c", undefined, { join: "b" }),
  );
  await world.scheduler.run(5_000);
  deepEqual(await again.states(), ["1 a voter", "2 b voter", "4 c voter"]);
  for (const member of [a, b, again]) await world.scheduler.until(member.node.close());
});

Deno.test("A member that is in its cluster still starts, whether anybody answers or not", async () => {
  const world = simWorld();
  const [a, b, c] = await openMembers(world);
  const images = [a, b, c].map((member) => member.kill());
  const alone = await world.scheduler.until(SimMember.open(world, "c", images[2]));
  equal(alone.node.cluster.removal, undefined);
  const others = await world.scheduler.until(
    Promise.all(["a", "b"].map((name, index) => SimMember.open(world, name, images[index]))),
  );
  await others[0].put("k", "v");
  equal(await alone.text("k"), "v");
  for (const member of [alone, ...others]) await world.scheduler.until(member.node.close());
});

Deno.test("The first node of a cluster that has grown comes back to it from an empty disk, if it is told where", async () => {
  const world = simWorld();
  const open = (name: string, image?: DiskImage, join?: string) =>
    world.scheduler.until(SimMember.open(world, name, image, { join }));
  const first = await open("a");
  await first.put("k", "v");
  const second = await open("b", undefined, "a");
  const third = await open("c", undefined, "a");
  await world.scheduler.run(5_000);
  // With its folder the address changes nothing.
  const restarted = await open("a", first.kill(), "b");
  deepEqual(await restarted.states(), ["1 a voter", "2 b voter", "3 c voter"]);
  restarted.kill();
  await world.scheduler.run(2_000);
  const back = await open("a", undefined, "b");
  await world.scheduler.run(5_000);
  equal(await back.text("k"), "v");
  deepEqual(await second.states(), ["2 b voter", "3 c voter", "4 a voter"]);
  for (const { node } of [back, second, third]) await world.scheduler.until(node.close());
});
