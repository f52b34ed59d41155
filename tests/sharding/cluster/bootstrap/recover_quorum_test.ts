import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import {
  recoverQuorum,
  type RecoverReport,
} from "../../../../sharding/cluster/bootstrap/recover_quorum.ts";
import { readIdentity, writeIdentity } from "../../../../sharding/cluster/directory/identity.ts";
import { SeededRandom, silentLogger } from "../../../../storage/env/mod.ts";
import { crashed, damageName, damages } from "../../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../../sim/disk/disk_image.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { claimingAgain, foundersOf, openMembers, SimMember, simWorld } from "../sim_members.ts";

/**
 * The folders of a cluster of three that has lost power, and `k` in it.
 *
 * @param writeCount Further writes. After some hundred, nothing is left of the beginning of the logs.
 */
async function lostCluster(writeCount = 0): Promise<Map<string, DiskImage>> {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "v");
  // What the founders write about each other comes first, so that it is cut as well.
  if (writeCount > 0) await world.scheduler.run(10_000);
  for (let count = 0; count < writeCount; count++) {
    await members[0].put(`f${count % 50}`, "x".repeat(1_000));
  }
  await world.scheduler.run(1_000);
  return new Map(members.map((member) => [member.name, member.kill()]));
}

async function imageOf(name: string): Promise<DiskImage> {
  const image = (await lostCluster()).get(name);
  ok(image !== undefined);
  return image;
}

function recover(disk: SimDisk, isConfirmed: boolean, seed = 1): Promise<RecoverReport> {
  const scheduler = new Scheduler();
  return scheduler.until(recoverQuorum({
    disk,
    clock: new SimClock(scheduler),
    random: new SeededRandom(seed),
    logger: silentLogger,
    dataDirectory,
    isConfirmed,
  }));
}

/** A folder that was recovered serves by itself, with all that it held. */
async function checkAlone(image: DiskImage, label: string): Promise<void> {
  const world = simWorld();
  const member = await world.scheduler.until(SimMember.open(world, "b", image));
  equal(await member.text("k"), "v", label);
  await member.put("k", "w");
  await world.scheduler.run(5_000);
  const view = await world.scheduler.until(member.node.cluster.view(member.soon));
  deepEqual(view.members.map(({ name, state }) => [name, state]), [["b", "voter"]], label);
  equal(readIdentity(member.disk, dataDirectory)?.clusterId, view.clusterId, label);
  deepEqual(member.fatal, [], label);
  const kinds = member.node.cluster.events({ limit: 100 }).map(({ kind }) => kind);
  equal(kinds.filter((kind) => kind === "recovered").length, 1, label);
  await world.scheduler.until(member.node.close());
}

Deno.test("recoverQuorum() reports what a folder holds, and changes nothing without being told to", async () => {
  const image = await imageOf("b");
  const disk = new SimDisk(image);
  const before = readIdentity(disk, dataDirectory);
  const report = await recover(disk, false);
  deepEqual(
    [report.nodeName, report.nodeId, report.clusterId, report.newClusterId, report.lostMembers],
    ["b", 2, before?.clusterId, undefined, ["a", "c"]],
  );
  deepEqual(report.groups.map(({ groupId }) => groupId), [1, 2]);
  for (const { lastIndex, lastTerm, term, committedIndex } of report.groups) {
    ok(lastIndex > 1 && lastTerm >= 1 && term >= lastTerm && committedIndex <= lastIndex);
  }
  deepEqual(readIdentity(disk, dataDirectory), before);
  deepEqual(await recover(disk, false), report, "the second report says the same");
});

Deno.test("recoverQuorum() makes a survivor a cluster of its own, with all that it held", async () => {
  const disk = new SimDisk(await imageOf("b"));
  const { clusterId, newClusterId } = await recover(disk, true);
  notEqual(newClusterId, clusterId);
  equal(readIdentity(disk, dataDirectory)?.clusterId, newClusterId);
  equal(disk.openFileCount, 0);
  await checkAlone(disk.image, "recovered");
});

Deno.test("recoverQuorum() makes a survivor the leader of all shards, with all that they held", async () => {
  const world = simWorld();
  const members = await openMembers(world, undefined, 3);
  for (let at = 0; at < 20; at++) await members[0].put(`k${at}`, `v${at}`);
  await world.scheduler.run(1_000);
  const disk = new SimDisk(members.map((member) => member.kill())[1]);
  const { groups } = await recover(disk, true);
  deepEqual(groups.map(({ groupId }) => groupId), [1, 2, 3, 4]);
  const alone = simWorld();
  const member = await alone.scheduler.until(SimMember.open(alone, "b", disk.image));
  for (let at = 0; at < 20; at++) equal(await member.text(`k${at}`), `v${at}`);
  await member.put("k0", "later");
  equal(await member.text("k0"), "later");
  const view = await alone.scheduler.until(member.node.cluster.view(member.soon));
  deepEqual(view.shards.map(({ leader }) => leader), ["b", "b", "b"]);
  await alone.scheduler.until(member.node.close());
});

Deno.test("A crash at any change of recoverQuorum() leaves a folder that can be recovered", async () => {
  const image = await imageOf("b");
  const reference = new SimDisk(image.fork(), { keepChanges: true });
  await recover(reference, true);
  const random = new SeededRandom(3);
  const follower = image.fork();
  let caseCount = 0;
  for (const [at, change] of reference.changes.entries()) {
    follower.apply(change);
    for (const damage of damages) {
      const label = `behind change ${at + 1} of ${reference.changes.length}, ${damageName(damage)}`;
      const disk = new SimDisk(crashed(follower, { damage, random }));
      await recover(disk, true, 2);
      caseCount++;
      if (caseCount % 5 === 0) await checkAlone(disk.image, label);
    }
  }
  ok(caseCount > 60, `${caseCount} cases`);
});

Deno.test("Members that were given up are kept out, and may join anew with an empty disk", async () => {
  const images = await lostCluster();
  const disk = new SimDisk(images.get("b") ?? new DiskImage());
  await recover(disk, true);
  const world = simWorld();
  const recovered = await world.scheduler.until(SimMember.open(world, "b", disk.image));
  await recovered.put("k", "new");
  const old = await world.scheduler.until(SimMember.open(world, "a", images.get("a")));
  await world.scheduler.run(10_000);
  deepEqual([old.node.cluster.isDataLeader, old.node.cluster.isMetaLeader], [false, false]);
  equal(recovered.node.cluster.members().length, 1);
  old.kill();
  const fresh = await world.scheduler.until(
    SimMember.open(world, "a", undefined, { join: "b" }),
  );
  await world.scheduler.run(5_000);
  equal(await fresh.text("k"), "new");
  const ids = recovered.node.cluster.members().map(({ nodeId }) => nodeId);
  deepEqual(ids, [2, 4], "no id is given twice");
  await world.scheduler.until(fresh.node.close());
  await world.scheduler.until(recovered.node.close());
});

Deno.test("A cluster that has cut its logs is recovered from one folder, and grows to three again", async () => {
  const images = await lostCluster(200);
  const disk = new SimDisk(images.get("b") ?? new DiskImage());
  const segments = disk.list(`${dataDirectory}/log`).map(({ name }) => name);
  equal(segments.includes("0000000000000001.log"), false, "the first segment is gone");
  const { groups } = await recover(disk, false);
  for (const { lastIndex, committedIndex } of groups) ok(lastIndex >= committedIndex);
  await recover(disk, true);
  // As after a crash in the middle.
  await recover(disk, true, 2);
  const world = simWorld();
  const { scheduler } = world;
  const recovered = await scheduler.until(SimMember.open(world, "b", disk.image));
  const fresh: SimMember[] = [];
  for (const name of ["a", "d"]) {
    fresh.push(await scheduler.until(SimMember.open(world, name, undefined, { join: "b" })));
  }
  await scheduler.run(10_000);
  deepEqual(await recovered.states(), ["2 b voter", "4 a voter", "5 d voter"]);
  // Two of three are enough, and it need not be the one that was recovered.
  recovered.kill();
  await scheduler.run(5_000);
  equal(await fresh[0].text("k"), "v");
  await fresh[1].put("k", "w");
  equal(await fresh[0].text("k"), "w");
  for (const { node } of fresh) await scheduler.until(node.close());
});

Deno.test("recoverQuorum() refuses a log that lacks committed entries, and changes nothing", async () => {
  const images = await lostCluster(200);
  const disk = new SimDisk(images.get("b") ?? new DiskImage());
  const before = readIdentity(disk, dataDirectory);
  // The tree knows of entries that this log never had.
  disk.removeDirectory(`${dataDirectory}/log`);
  await rejects(recover(disk, true), { code: "corruption" });
  deepEqual(readIdentity(disk, dataDirectory), before);
});

Deno.test("Members that were given up found no second cluster, though they claim their old places", async () => {
  const images = await lostCluster();
  const disk = new SimDisk(images.get("b") ?? new DiskImage());
  await recover(disk, true);
  const world = simWorld();
  const { scheduler } = world;
  const recovered = await scheduler.until(SimMember.open(world, "b", disk.image));
  // Until it has stored its new members table, the node still knows the old names, and lets them join.
  await scheduler.run(10_000);
  const founders = foundersOf(["a", "b", "c"]);
  const events: string[] = [];
  let openedCount = 0;
  for (const name of ["a", "c"]) {
    const image = claimingAgain(images.get(name) ?? new DiskImage());
    const logger: typeof silentLogger = {
      ...silentLogger,
      log: (_level, event, fields) => void events.push(`${name} ${event} ${fields?.missing}`),
    };
    SimMember.open(world, name, image, { founders, logger }).then(() => openedCount++);
  }
  await scheduler.run(60_000);
  equal(openedCount, 0);
  for (const event of events) match(event, /^[ac] waiting_for_founders .*use --join/);
  equal(new Set(events.map(([name]) => name)).size, 2);
  equal(await recovered.text("k"), "v");
  deepEqual(await recovered.states(), ["2 b voter"]);
  await scheduler.until(recovered.node.close());
});

Deno.test("recoverQuorum() refuses a folder that is in use, empty, or holds no data", async () => {
  const image = await imageOf("b");
  const disk = new SimDisk(image);
  const lock = disk.lock(`${dataDirectory}/LOCK`);
  await rejects(recover(disk, true), { code: "io" });
  lock.release();
  await rejects(recover(new SimDisk(), true), { code: "io" });
  const identity = readIdentity(disk, dataDirectory);
  ok(identity !== undefined);
  await writeIdentity(disk, dataDirectory, { ...identity, role: "witness" });
  await rejects(recover(disk, true), { code: "io" });
});

Deno.test("recoverQuorum() refuses a folder that lacks a placed shard, and recovers one with all", async () => {
  const world = simWorld();
  const members = await openMembers(world, undefined, 2);
  for (let at = 0; at < 8; at++) await members[0].put(`k${at}`, `v${at}`);
  // Of four replicas, one node has two.
  ok((await members[0].run({ kind: "rebalance", replicaCount: 2 })).isDone);
  await world.scheduler.run(10_000);
  await members[0].put("k0", "v0");
  await world.scheduler.run(1_000);
  const whole: [string, SimDisk][] = [];
  for (const member of members) {
    const disk = new SimDisk(member.kill());
    const { lackingGroupIds: { length } } = await recover(disk, false);
    if (length === 0) whole.push([member.name, disk]);
    else {
      const before = readIdentity(disk, dataDirectory);
      await rejects(recover(disk, true), /it lacks the shards [12];/);
      deepEqual(readIdentity(disk, dataDirectory), before);
    }
  }
  equal(whole.length, 1);
  const [[name, disk]] = whole;
  await recover(disk, true);
  const alone = simWorld();
  const member = await alone.scheduler.until(SimMember.open(alone, name, disk.image));
  for (let at = 0; at < 8; at++) equal(await member.text(`k${at}`), `v${at}`);
  await member.put("k0", "later");
  await alone.scheduler.run(2_000);
  const view = await alone.scheduler.until(member.node.cluster.view(member.soon));
  deepEqual(
    [view.replicaCount, view.shards.map(({ leader }) => leader)],
    [undefined, [
      name,
      name,
    ]],
  );
  deepEqual(member.fatal, []);
  await alone.scheduler.until(member.node.close());
});
