import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { LogEnds } from "../../../../sharding/cluster/bootstrap/log_ends.ts";
import { channelOver } from "../../../consensus/memory_transport.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import {
  claimingAgain,
  foundersOf,
  openMembers,
  SimMember,
  type SimWorld,
  simWorld,
} from "../sim_members.ts";

const founders = foundersOf(["a", "b", "c"]);

function reopen(world: SimWorld, name: string, image?: DiskImage): Promise<SimMember> {
  return world.scheduler.until(SimMember.open(world, name, image, { founders }));
}

async function closeAll(world: SimWorld, members: readonly SimMember[]): Promise<void> {
  for (const { node } of members) await world.scheduler.until(node.close());
}

/** Three members, and the disk of the last one as it was before `k` was `new`. */
async function withOlderImage() {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "old");
  await world.scheduler.run(2_000);
  const older = members[2].disk.image.fork();
  await members[0].put("k", "new");
  await world.scheduler.run(2_000);
  return { world, members, older };
}

/** Two connected nodes whose logs end at 10. */
async function connectedPair() {
  const { scheduler, hub } = simWorld();
  const nodes = await Promise.all([1, 2].map(async (nodeId) => {
    const channel = channelOver(hub.transport(`n${nodeId}`), hub.clock);
    const [log, fatal] = [{ end: 10 }, [] as unknown[]];
    const onFatal = (error: unknown) => fatal.push(error);
    const ends = new LogEnds({ channel, clock: hub.clock, log, onFatal });
    await channel.start();
    channel.identify({ nodeId, clusterId: "c" });
    channel.setPeers([{ nodeId: 1, address: "n1" }, { nodeId: 2, address: "n2" }]);
    return { channel, log, fatal, ends };
  }));
  const callCount = () =>
    nodes.reduce((sum, { channel }) => sum + channel.statistics().callCount, 0);
  /** Returns the number of calls in one round. */
  const refresh = async () => {
    const before = callCount();
    for (const { ends } of nodes) ends.refresh();
    await scheduler.run(10);
    return callCount() - before;
  };
  await scheduler.run(10);
  return { scheduler, hub, nodes, refresh };
}

Deno.test("LogEnds reports a log that has grown, and is silent otherwise", async () => {
  const { nodes: [one, two], refresh } = await connectedPair();
  deepEqual([one.ends.of(2), await refresh()], [10, 0]);
  two.log.end = 20;
  deepEqual([await refresh(), one.ends.of(2)], [1, 20]);
  await refresh();
  equal(await refresh(), 0);
});

Deno.test("LogEnds repeats a report that was lost", async () => {
  const { hub, nodes: [one, two], refresh } = await connectedPair();
  two.log.end = 20;
  hub.cut("n1", "n2");
  await refresh();
  equal(one.ends.of(2), 10);
  hub.heal();
  await refresh();
  equal(one.ends.of(2), 20);
});

Deno.test("LogEnds stops a connected older copy once the members table reveals it", async () => {
  const { nodes: [one, two], refresh } = await connectedPair();
  one.ends.remember(2, 11);
  await refresh();
  match(String(two.fatal[0]), /it is an older copy/);
});

Deno.test("LogEnds polls a peer that sends nothing else", async () => {
  const { scheduler, refresh } = await connectedPair();
  await scheduler.run(1_000);
  equal(await refresh(), 2);
});

Deno.test("A folder put back from an older image comes back as somebody new, with all data", async () => {
  const { world, members: [a, b, c], older } = await withOlderImage();
  c.kill();
  const back = await reopen(world, "c", older);
  await world.scheduler.run(5_000);
  equal(await back.text("k"), "new");
  deepEqual(await a.states(), ["1 a voter", "2 b voter", "4 c voter"]);
  await closeAll(world, [a, b, back]);
});

Deno.test("A member that starts on its own folder stays who it is", async () => {
  const { world, members: [a, b, c] } = await withOlderImage();
  const back = await reopen(world, "c", c.kill());
  await world.scheduler.run(5_000);
  deepEqual([await back.text("k"), back.fatal], ["new", []]);
  deepEqual(await a.states(), ["1 a voter", "2 b voter", "3 c voter"]);
  await closeAll(world, [a, b, back]);
});

Deno.test("An older folder that met nobody at its start is told with the first connection, and ends", async () => {
  const { world, members: [a, b, c], older } = await withOlderImage();
  c.kill();
  for (const name of ["a", "b"]) world.hub.cut("c", name);
  const alone = await reopen(world, "c", older);
  world.hub.heal();
  await world.scheduler.run(2_000);
  match(String(alone.fatal[0]), /it is an older copy/);
  const back = await reopen(world, "c", alone.kill());
  await world.scheduler.run(5_000);
  equal(await back.text("k"), "new");
  deepEqual(await a.states(), ["1 a voter", "2 b voter", "4 c voter"]);
  await closeAll(world, [a, b, back]);
});

Deno.test("An older folder is known as such after all nodes were restarted, if its node was since the image", async () => {
  const { world, members: [a, b, c], older } = await withOlderImage();
  const again = await reopen(world, "c", c.kill());
  await world.scheduler.run(2_000);
  again.kill();
  const images = [a.kill(), b.kill()];
  const [first, second, third] = await world.scheduler.until(Promise.all([
    SimMember.open(world, "a", images[0]),
    SimMember.open(world, "b", images[1]),
    SimMember.open(world, "c", older),
  ]));
  await world.scheduler.run(2_000);
  match(String(third.fatal[0]), /it is an older copy/);
  equal(await first.text("k"), "new");
  const back = await reopen(world, "c", third.kill());
  await world.scheduler.run(5_000);
  deepEqual(await first.states(), ["1 a voter", "2 b voter", "4 c voter"]);
  await closeAll(world, [first, second, back]);
});

Deno.test("A folder from before its node took part claims no place a second time", async () => {
  const { world, members: [a, b, c] } = await withOlderImage();
  const back = await reopen(world, "c", claimingAgain(c.kill()));
  await world.scheduler.run(5_000);
  equal(await back.text("k"), "new");
  deepEqual(await a.states(), ["1 a voter", "2 b voter", "4 c voter"]);
  await closeAll(world, [a, b, back]);
});

Deno.test("A copy of the folder of a running member is refused, and that member goes on", async () => {
  const { world, members, older } = await withOlderImage();
  for (const image of [older, members[2].disk.image.fork()]) {
    const copy = SimMember.open(world, "c", image, { founders, address: "elsewhere" });
    await rejects(world.scheduler.until(copy), {
      code: "refused",
      message: /another process is running as c, so this directory is a copy/,
    });
  }
  await world.scheduler.run(5_000);
  await members[2].put("k", "newer");
  deepEqual(members.map(({ fatal }) => fatal), [[], [], []]);
  deepEqual(await members[0].states(), ["1 a voter", "2 b voter", "3 c voter"]);
  await closeAll(world, members);
});

Deno.test("A copy of the folder of a lone node is refused while that node runs at its address", async () => {
  const world = simWorld();
  const alone = { founders: foundersOf(["a"]) };
  const first = await world.scheduler.until(SimMember.open(world, "a", undefined, alone));
  await first.put("k", "v");
  const image = first.disk.image.fork();
  const copy = SimMember.open(world, "a", image, { ...alone, address: "elsewhere" });
  await rejects(world.scheduler.until(copy), { code: "refused" });
  equal(await first.text("k"), "v");
  await closeAll(world, [first]);
});
