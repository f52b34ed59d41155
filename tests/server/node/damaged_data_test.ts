import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { crashed, type Damage, damageName, damages } from "../../sim/disk/disk_damage.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import {
  foundersOf,
  openMembers,
  type Power,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";

const founders = foundersOf(["a", "b", "c"]);

/** Flips a byte of a folder's log: one of the first frame, which lies below a mark, unless told. */
function damageLog(image: DiskImage, position = 100): void {
  const segment = image.files().find(({ path }) => path.includes("/log/"));
  ok(segment !== undefined);
  const { file } = segment;
  const bytes = Uint8Array.of(file.current.view()[position] ^ 1);
  image.apply({ kind: "write", file: file.number, position, bytes });
  image.apply({ kind: "sync", file: file.number, upTo: image.changeCount, isFailed: false });
}

/** Three nodes that have written something, and the folder of one that was closed and is damaged. */
async function damagedCluster(victim = 1, shardCount = 1) {
  const world = simWorld();
  const members = await openMembers(world, undefined, shardCount);
  for (let count = 0; count < 20; count++) await members[0].put(`k${count}`, `before ${count}`);
  await world.scheduler.run(500);
  const [closed] = members.splice(victim, 1);
  await world.scheduler.until(closed.node.close());
  const image = closed.kill();
  damageLog(image);
  return { world, members, image, name: closed.name };
}

function reopen(world: SimWorld, name: string, image: DiskImage): Promise<SimMember> {
  return world.scheduler.until(SimMember.open(world, name, image, { founders }));
}

// Guarantee: DUR-6
Deno.test("A member whose log is damaged comes back as somebody new, with all that is committed", async () => {
  for (const [victim, shardCount] of [[0, 1], [1, 1], [2, 4]]) {
    const { world, members, image, name } = await damagedCluster(victim, shardCount);
    const back = await reopen(world, name, image);
    await world.scheduler.run(10_000);
    for (let at = 0; at < 20; at++) equal(await back.text(`k${at}`), `before ${at}`);
    equal(back.node.cluster.shardMap.count, shardCount);
    const states = await members[0].states();
    ok(states.includes(`4 ${name} voter`), states.join());
    equal(states.length, 3);
    const events = members[0].node.cluster.events({ limit: 1_000 });
    const told = events.find(({ kind }) => kind === "damage");
    equal(told?.node, name);
    ok(told?.reason.includes("NODE.damaged-1"), told?.reason);
    const kept = back.disk.list(dataDirectory).map((entry) => entry.name);
    deepEqual(kept.filter((entry) => entry.includes("damaged")), [
      "NODE.damaged-1",
      "groups.damaged-1",
      "log.damaged-1",
    ]);
    for (const { node } of [back, ...members]) await world.scheduler.until(node.close());
  }
});

Deno.test("Damaged data stays where it is while the others cannot do without it", async () => {
  const { world, members: [first, second], image } = await damagedCluster();
  const left = second.kill();
  await world.scheduler.run(3_000);
  const names = () => image.files().map(({ path }) => path).join();
  const before = names();
  await rejects(reopen(world, "b", image), (error: Error & { code?: string }) => {
    equal(error.code, "corruption");
    ok(error.message.includes("Start a majority of the other members first"), error.message);
    ok(error.message.includes("00000001.log"), error.message);
    return true;
  });
  equal(names(), before);
  const again = await reopen(world, "c", left);
  const back = await reopen(world, "b", image);
  await world.scheduler.run(5_000);
  equal(await back.text("k19"), "before 19");
  for (const { node } of [back, again, first]) await world.scheduler.until(node.close());
});

Deno.test("A node without others keeps its damaged data, and says where the damage is", async () => {
  const world = simWorld();
  const alone = await world.scheduler.until(
    SimMember.open(world, "a", undefined, { founders: foundersOf(["a"]) }),
  );
  await alone.put("k", "v");
  await world.scheduler.until(alone.node.close());
  const image = alone.kill();
  damageLog(image);
  const opening = world.scheduler.until(
    SimMember.open(world, "a", image, { founders: foundersOf(["a"]) }),
  );
  await rejects(opening, { code: "corruption", message: /^Cannot read .*\.log/ });
});

/** Loses power before an operation of the start that meets the damage. @returns Whether it came to that. */
async function crashAt(lostAt: number, damage: Damage): Promise<boolean> {
  const label = `operation ${lostAt}, ${damageName(damage)}`;
  const { world, members, image } = await damagedCluster();
  const power: Power = { lostAt };
  const opening = SimMember.open(world, "b", image, { founders, power });
  await world.scheduler.run(6_000);
  // What comes later is the life of a member like any other.
  power.lostAt = undefined;
  const { left } = power;
  const random = new SeededRandom(lostAt);
  // Without the list of founders, as one that was added later is started: it knows where to return.
  const back = left === undefined ? await opening : await world.scheduler.until(
    SimMember.open(world, "b", crashed(left, { damage, random })),
  );
  await world.scheduler.run(6_000);
  equal(await back.text("k7"), "before 7", label);
  const states = await back.states();
  deepEqual(states.map((state) => state.slice(2)).sort(), ["a voter", "b voter", "c voter"], label);
  equal(states.some((state) => state.startsWith("2 ")), false, `${label}: its old place`);
  for (const { node } of [back, ...members]) await world.scheduler.until(node.close());
  return left !== undefined;
}

// Guarantee: DUR-6
Deno.test(
  "A crash at any operation leaves the damaged data, or a node that comes back",
  withShare({ few: 5, sweep: Infinity }, async (share) => {
    let crashCount = 0;
    // Such a start does some 105 operations.
    for (const lostAt of share.of(numbersTo(105))) {
      if (await crashAt(lostAt, damages[lostAt % damages.length])) crashCount++;
    }
    if (share.isWhole) ok(crashCount > 40, `${crashCount} crashes`);
  }),
);

Deno.test("One set of damaged data is kept: the last one", async () => {
  const { world, members, image } = await damagedCluster();
  let back = await reopen(world, "b", image);
  await world.scheduler.run(5_000);
  await back.put("k", "between");
  await world.scheduler.until(back.node.close());
  const again = back.kill();
  damageLog(again);
  back = await reopen(world, "b", again);
  await world.scheduler.run(5_000);
  equal(await back.text("k"), "between");
  const kept = back.disk.list(dataDirectory).map(({ name }) => name);
  deepEqual(kept.filter((name) => name.includes("damaged")), [
    "NODE.damaged-2",
    "groups.damaged-2",
    "log.damaged-2",
  ]);
  for (const { node } of [back, ...members]) await world.scheduler.until(node.close());
});

// Guarantee: DUR-6
Deno.test("A leader that meets damage in an old entry ends itself, and comes back as somebody new", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const open = (name: string, image?: DiskImage) =>
    SimMember.open(world, name, image, { founders, cacheSizeBytes: 512 });
  const members = await scheduler.until(Promise.all(["a", "b", "c"].map((name) => open(name))));
  await members[0].put("k", "v");
  await scheduler.run(500);
  const leader = members.find(({ node }) => node.cluster.isDataLeader);
  const [behind, other] = members.filter((member) => member !== leader);
  ok(leader !== undefined);
  const left = behind.kill();
  for (let count = 0; count < 20; count++) await leader.put(`k${count}`, `${count}`.padEnd(200));
  await scheduler.run(500);
  // The first of those that the other one lacks.
  damageLog(leader.disk.image, 4_000);
  const again = await scheduler.until(open(behind.name, left));
  await scheduler.run(3_000);
  equal((leader.fatal[0] as { code?: string } | undefined)?.code, "corruption");
  const back = await scheduler.until(open(leader.name, leader.kill()));
  await scheduler.run(10_000);
  deepEqual(back.fatal, []);
  equal(await back.text("k0"), "0".padEnd(200));
  ok((await back.states()).includes(`4 ${leader.name} voter`));
  for (const { node } of [again, other, back]) await scheduler.until(node.close());
});

// Guarantee: DUR-6
Deno.test("A member whose last entry rotted unnoticed hears of it from its leader, and comes back as somebody new", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const members = await openMembers(world);
  await members[0].put("k", "v");
  await scheduler.run(500);
  const leader = members.find(({ node }) => node.cluster.isDataLeader) ?? members[0];
  const [victim, other] = members.filter((member) => member !== leader);
  await leader.put("last", "one");
  // It has come to both followers, and no mark has.
  await scheduler.run(10);
  const image = victim.kill();
  const ends = image.files().filter(({ path }) => path.includes("/log/")).map(({ file }) => ({
    file,
    end: file.current.view().findLastIndex((byte) => byte !== 0),
  }));
  const { file, end } = ends.findLast((segment) => segment.end > 100) ?? ends[0];
  const bytes = Uint8Array.of(file.current.view()[end] ^ 1);
  image.apply({ kind: "write", file: file.number, position: end, bytes });
  const lacking = await reopen(world, victim.name, image);
  await scheduler.run(1_000);
  equal((lacking.fatal[0] as { code?: string } | undefined)?.code, "lost_entries");
  const back = await reopen(world, victim.name, lacking.kill());
  await scheduler.run(5_000);
  deepEqual(back.fatal, []);
  equal(await back.text("last"), "one");
  ok((await back.states()).includes(`4 ${victim.name} voter`));
  for (const { node } of [leader, other, back]) await scheduler.until(node.close());
});

// Guarantee: DUR-6
Deno.test("A member that is replaced at startup reports nothing about its former log", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const members = await openMembers(world);
  // The log is truncated, so the loss of the tables is found only when the groups open.
  for (let count = 0; count < 200; count++) await members[0].put(`k${count}`, "v".repeat(1_000));
  await scheduler.run(2_000);
  const [robbed] = members.splice(1, 1);
  const image = robbed.kill();
  new SimDisk(image).removeDirectory(`${dataDirectory}/groups`);
  const back = await reopen(world, robbed.name, image);
  await scheduler.run(10_000);
  deepEqual(back.fatal, []);
  ok((await back.states()).includes(`4 ${robbed.name} voter`));
  equal(await back.text("k199"), "v".repeat(1_000));
  for (const { node } of [back, ...members]) await scheduler.until(node.close());
});
