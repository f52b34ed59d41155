/**
 * Another program deletes, replaces or truncates the files of a running node.
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import {
  FileGuard,
  isFilesReport,
  sliceFileCountMax,
} from "../../../server/node/files/file_guard.ts";
import { DenoDisk, type Disk, type FileStatus, silentLogger } from "../../../storage/env/mod.ts";
import { openMembers, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory as root } from "../../sim/node/single_node.ts";

const value = "x".repeat(1_000);
const keyCount = 36;

function pathsOf(disk: SimDisk, pattern: RegExp): string[] {
  const paths = disk.image.files().map(({ path }) => path.replace(/^\/?/, "/"))
    .map((path) => root + path.slice(root.replace(/^\/?/, "/").length))
    .filter((path) => pattern.test(path)).sort();
  ok(paths.length > 0, `${pattern} matches a file`);
  return paths;
}

function read(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path, "read");
  const bytes = new Uint8Array(file.sizeBytes());
  file.readSync(bytes, 0);
  file.close();
  return bytes;
}

/** Overwrites a file in place, or creates it. */
function write(disk: Disk, [path, bytes]: readonly [string, Uint8Array]): void {
  disk.createDirectory(path.slice(0, path.lastIndexOf("/")));
  const file = disk.open(path, "create");
  if (bytes.length > 0) file.writeSync(bytes, 0);
  file.close();
}

function replaceByCopy(disk: Disk, path: string): void {
  write(disk, [`${path}.copy`, read(disk, path)]);
  disk.rename(`${path}.copy`, path);
}

function contentOf(disk: SimDisk, pattern: RegExp): (readonly [string, Uint8Array])[] {
  return pathsOf(disk, pattern).map((path) => [path, read(disk, path)]);
}

/** Opens a single node with tables and several segments. `older` is a backup of it. */
async function filled() {
  const world = simWorld();
  const member = await world.scheduler.until(SimMember.open(world, "a"));
  for (let at = 0; at < keyCount - 1; at++) {
    await member.put(`k${at}`, value);
    if (at === 10) await world.scheduler.until(member.node.flush());
  }
  const older = contentOf(member.disk, /./);
  await member.put(`k${keyCount - 1}`, value);
  await world.scheduler.run(1_500);
  return { world, member, disk: member.disk, older };
}

type Filled = Awaited<ReturnType<typeof filled>>;

async function assertAllKeys(member: SimMember): Promise<void> {
  for (let at = 0; at < keyCount; at++) equal(await member.text(`k${at}`), value);
}

/** Stops a node, does what it has advised, and starts it. */
async function restarted({ world, member, disk }: Filled): Promise<SimMember> {
  await world.scheduler.until(member.node.close());
  if (disk.exists(`${root}/rescued/NODE`)) {
    const saved = contentOf(disk, /rescued/);
    disk.removeDirectory(root);
    for (const [path, bytes] of saved) write(disk, [path.replace("/rescued", ""), bytes]);
  }
  return await world.scheduler.until(SimMember.open(world, "a", member.kill()));
}

const remove = (pattern: RegExp) => ({ disk }: Filled) =>
  pathsOf(disk, pattern).forEach((path) => disk.remove(path));
const truncate = (pattern: RegExp) => ({ disk }: Filled) =>
  pathsOf(disk, pattern).forEach((path) => write(disk, [path, new Uint8Array(0)]));
const inPlace = /on disk again/;
const rescued = /saved its data/;
const unsaved = /Do not stop it yet/;

/** What is done, the advice that follows, and whether it hits the segment that is being written. */
const losses: readonly [string, (node: Filled) => void, RegExp, "active"?][] = [
  ["all segments are deleted", remove(/\.log$/), inPlace, "active"],
  ["the oldest segment is deleted", ({ disk }) => disk.remove(pathsOf(disk, /\.log$/)[0]), inPlace],
  ["the manifest is deleted", remove(/MANIFEST/), inPlace],
  ["CURRENT is deleted", remove(/CURRENT/), inPlace],
  ["NODE is deleted", remove(/NODE/), inPlace],
  ["a group is deleted", ({ disk }) => disk.removeDirectory(`${root}/groups`), inPlace],
  ["the manifest is truncated", truncate(/MANIFEST/), rescued],
  ["NODE is truncated", truncate(/NODE/), rescued],
  ["the directory is deleted", ({ disk }) => disk.removeDirectory(root), rescued, "active"],
  ["the directory is renamed", ({ disk }) => disk.rename(root, `${root}.old`), rescued, "active"],
  [
    "the segments are replaced by copies",
    ({ disk }) => {
      for (const path of pathsOf(disk, /\.log$/)) replaceByCopy(disk, path);
    },
    rescued,
    "active",
  ],
  [
    "the directory is moved and copied back",
    ({ disk }) => {
      const files = contentOf(disk, /./);
      disk.rename(root, `${root}.old`);
      for (const file of files) write(disk, file);
    },
    rescued,
    "active",
  ],
  [
    "the directory is swapped for an older copy",
    ({ disk, older }) => {
      disk.rename(root, `${root}.old`);
      for (const file of older) write(disk, file);
    },
    rescued,
    "active",
  ],
  [
    "an older copy overwrites the files",
    ({ disk, older }) => {
      for (const file of older) write(disk, file);
    },
    unsaved,
    "active",
  ],
  ["the segments are truncated", truncate(/\.log$/), unsaved, "active"],
];

for (const [name, lose, advice, active] of losses) {
  Deno.test(`an idle node stops storing and keeps its data when ${name}`, async () => {
    const given = await filled();
    const { member, world: { scheduler } } = given;
    lose(given);
    await scheduler.run(2_100);
    equal(member.node.cluster.cannotStore, true);
    ok(member.node.statistics().damage.lostFileCount > 0);
    await rejects(member.put("late", "1"), { code: "storage_failed" });
    await scheduler.run(3_000);
    match(member.node.cluster.damage ?? "", advice);
    ok(isFilesReport(member.node.cluster.damage ?? ""));
    equal((await scheduler.until(member.node.check())).isSound, false);
    await assertAllKeys(member);
    deepEqual(member.fatal, []);
    if (advice === unsaved) return;
    const again = await restarted(given);
    await assertAllKeys(again);
    await again.put("late", "2");
    deepEqual((await scheduler.until(again.node.check())).problems, []);
  });

  if (active === undefined) continue;
  Deno.test(`the very next write is not acknowledged when ${name}`, async () => {
    const given = await filled();
    lose(given);
    await rejects(given.member.put("late", "1"), { code: "outcome_unknown" });
    deepEqual(given.member.fatal, []);
  });

  Deno.test(`a busy log stops acknowledging when ${name}`, async () => {
    const given = await filled();
    const { member, disk, world } = given;
    await member.put("early", "1");
    lose(given);
    // A missing name is noticed at once, and other content at the next inspection.
    const hasSegment = disk.image.files().some(({ path }) =>
      path.includes(`${root.slice(1)}/log/`)
    );
    if (hasSegment) await world.scheduler.run(10);
    await rejects(member.put("late", "1"), { code: "outcome_unknown" });
  });
}

Deno.test("a write that met a deleted log does not appear below a version that was read since", async () => {
  const given = await filled();
  const { member: { node: { database } }, member, world: { scheduler } } = given;
  await member.put("k0", "last");
  remove(/\.log$/)(given);
  await rejects(member.put("k0", "late"), { code: "outcome_unknown" });
  await scheduler.run(300);
  const at = await scheduler.until(Promise.resolve(database.fresh(member.soon)));
  const before = await scheduler.until(database.get("k0", { ...member.soon, at }));
  const again = await restarted(given);
  const options = { ...again.soon, at };
  const after = await scheduler.until(again.node.database.get("k0", options));
  equal(after.value?.version, before.value?.version);
});

Deno.test("check fails at once, and a stop before any scan still saves the files", async () => {
  const checked = await filled();
  remove(/NODE/)(checked);
  const { problems } = await checked.world.scheduler.until(checked.member.node.check());
  deepEqual(problems.map(({ file }) => file), ["NODE"]);
  const stopped = await filled();
  remove(/\.log$/)(stopped);
  await assertAllKeys(await restarted(stopped));
});

Deno.test("a deleted table is reported and rewritten, and writes go on", async () => {
  const given = await filled();
  const { member, world: { scheduler } } = given;
  remove(/\.sst$|LOCK/)(given);
  await scheduler.run(4_000);
  match(member.node.cluster.damage ?? "", inPlace);
  equal((await scheduler.until(member.node.check())).isSound, false);
  await member.put("late", "1");
  const again = await restarted(given);
  await assertAllKeys(again);
  equal(await again.text("late"), "1");
});

Deno.test("a replaced table is reported until the node no longer needs it", async () => {
  const { member, disk, world: { scheduler } } = await filled();
  for (const path of pathsOf(disk, /\.sst$/)) replaceByCopy(disk, path);
  await scheduler.run(1_100);
  match(member.node.cluster.damage ?? "", /\.sst was replaced/);
  await member.put("k0", "new");
  await scheduler.until(member.node.vacuum());
  await scheduler.run(1_100);
  equal(member.node.cluster.damage, undefined);
});

Deno.test("a node changes no file of an older copy that has taken its directory's place", async () => {
  const { member, disk, older, world: { scheduler } } = await filled();
  disk.rename(root, `${root}.old`);
  for (const file of older) write(disk, file);
  await scheduler.run(1_100);
  await rejects(scheduler.until(member.node.flush()));
  await scheduler.run(20_000);
  await scheduler.until(member.node.close());
  for (const [path, bytes] of older) deepEqual(read(disk, path), bytes, path);
});

Deno.test("a flush into a deleted directory does not end the process", async () => {
  const { member, disk, world: { scheduler } } = await filled();
  const syncDirectory = disk.syncDirectory;
  disk.syncDirectory = (path) => {
    disk.syncDirectory = syncDirectory;
    disk.removeDirectory(root);
    return disk.syncDirectory(path);
  };
  await rejects(scheduler.until(member.node.flush()));
  deepEqual(member.fatal, []);
  await assertAllKeys(member);
});

for (const role of ["leader", "follower"]) {
  Deno.test(`a cluster goes on without a ${role} whose log is deleted, and never counts it`, async () => {
    const world = simWorld();
    const members = await openMembers(world);
    await members[0].put("k", "1");
    const lost = members.find(({ node }) => node.cluster.isDataLeader === (role === "leader"));
    ok(lost !== undefined);
    const sound = members.filter((member) => member !== lost);
    for (const path of pathsOf(lost.disk, /\.log$/)) lost.disk.remove(path);
    await world.scheduler.run(5_000);
    await sound[0].put("k", "2");
    await sound[1].put("k", "3");
    await world.scheduler.run(2_000);
    sound.find(({ node }) => !node.cluster.isDataLeader)?.kill();
    await rejects(sound.filter(({ disk }) => !disk.isFrozen)[0].put("k", "4"));
    deepEqual(lost.fatal, []);
  });
}

Deno.test("an idle cluster keeps its leader when all members lose files just after a write", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "1");
  await world.scheduler.run(5_000);
  await members[0].put("k", "2");
  await world.scheduler.run(100);
  const leaders = () => members.map(({ node }) => node.cluster.isDataLeader);
  const before = leaders();
  for (const { disk } of members) pathsOf(disk, /\.log$/).forEach((path) => disk.remove(path));
  await world.scheduler.run(10_000);
  deepEqual(leaders(), before);
  for (const member of members) equal(await member.text("k"), "2");
});

Deno.test("a write that meets the deleted log of a leader does not wait for its deadline", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "1");
  const [lost] = members.filter(({ node }) => node.cluster.isDataLeader);
  const [other] = members.filter((member) => member !== lost);
  for (const path of pathsOf(lost.disk, /\.log$/)) lost.disk.remove(path);
  const startMs = other.clock.monotonicMs();
  await other.put("k", "2").catch((error) => equal(error.code, "outcome_unknown"));
  await other.put("k", "3");
  ok(other.clock.monotonicMs() - startMs < 5_000);
});

Deno.test("the first sync of a follower into a deleted log completes no quorum", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "1");
  const [dead, lost] = members.filter(({ node }) => !node.cluster.isDataLeader);
  const [leader] = members.filter(({ node }) => node.cluster.isDataLeader);
  dead.kill();
  await leader.put("k", "2");
  for (const path of pathsOf(lost.disk, /\.log$/)) lost.disk.remove(path);
  await rejects(leader.put("k", "3"));
});

let nextId = 0;
const fileSystems: Record<string, (status: FileStatus) => FileStatus> = {
  "stable inode numbers": (status) => status,
  "no inode numbers": (status) => ({ ...status, id: undefined, linkCount: 0 }),
  "changing inode numbers and times": (status) => (
    { ...status, id: `${nextId++}`, modifiedMs: nextId }
  ),
};

for (const [name, change] of Object.entries(fileSystems)) {
  Deno.test(`own work and backups raise no alarm with ${name}, but a copy does`, async () => {
    const stat = SimDisk.prototype.stat;
    using restore = new DisposableStack();
    restore.defer(() => SimDisk.prototype.stat = stat);
    SimDisk.prototype.stat = function (path) {
      const status = stat.call(this, path);
      return status && change(status);
    };
    const { member, disk, world: { scheduler } } = await filled();
    disk.createDirectory("/backup");
    for (let round = 0; round < 3; round++) {
      for (const [at, path] of pathsOf(disk, /\.(log|sst)$|NODE$|CURRENT$/).entries()) {
        if (disk.exists(path)) disk.link(path, `/backup/${round}-${at}`);
      }
      replaceByCopy(disk, `${root}/NODE`);
      for (let at = 0; at < keyCount; at++) await member.put(`k${at}`, value);
      await scheduler.until(member.node.vacuum());
      if (round === 1) equal((await member.run({ kind: "split", shard: 1 })).isDone, true);
      await scheduler.run(3_000);
    }
    equal(member.node.cluster.shardMap.count, 2);
    equal(member.node.cluster.damage, undefined);
    deepEqual((await scheduler.until(member.node.check())).problems, []);
    for (const path of pathsOf(disk, /\.log$/)) replaceByCopy(disk, path);
    await rejects(member.put("late", "1"));
  });
}

const idleNode = { hasPeers: () => false, probeLog: () => {}, onChange: () => {} };

Deno.test("a scan of 10,000 tables works in bounded slices, and ends within seconds", async () => {
  const scheduler = new Scheduler();
  const disk = new SimDisk();
  let statCount = 0;
  let isGone = false;
  const folder = `${root}/groups/0000000000000002`;
  write(disk, [`${folder}/000000.sst`, new Uint8Array(1)]);
  const file = disk.open(`${folder}/000000.sst`, "read");
  disk.open = () => file;
  disk.stat = (path) => {
    statCount++;
    if (isGone && path.endsWith("/9999.sst")) return undefined;
    return { id: path, sizeBytes: 1, modifiedMs: 0, linkCount: 1 };
  };
  const clock = new SimClock(scheduler);
  const guard = new FileGuard({ disk, clock, logger: silentLogger, dataDirectory: root });
  for (let at = 0; at < 10_000; at++) {
    guard.disk.open(`${folder}/${at}.sst`, "read", { isImmutable: true });
  }
  guard.start({ ...idleNode, machineDirectory: root });
  isGone = true;
  for (let step = 0; step < 100; step++) {
    statCount = 0;
    await scheduler.run(50);
    ok(statCount <= sliceFileCountMax, `${statCount} files at once`);
  }
  equal(guard.faultCount, 1);
});

Deno.test("the host's file system shows each change to a segment, and no hard link", async () => {
  const changes: Record<string, (path: string) => void> = {
    linked: (path) => Deno.linkSync(path, `${path}.backup`),
    touched: (path) => Deno.utimeSync(path, 1, 1),
    deleted: (path) => Deno.removeSync(path),
    truncated: (path) => Deno.truncateSync(path),
    replaced: (path) => replaceByCopy(new DenoDisk(), path),
    overwritten: (path) => Deno.writeFileSync(path, new Uint8Array(256)),
  };
  for (const [name, change] of Object.entries(changes)) {
    const dataDirectory = Deno.makeTempDirSync();
    await using stack = new AsyncDisposableStack();
    stack.defer(() => Deno.removeSync(dataDirectory, { recursive: true }));
    const disk = new DenoDisk();
    const path = `${dataDirectory}/log/0000000000000001.log`;
    write(disk, [path, new Uint8Array(256)]);
    const clock = new SimClock(new Scheduler());
    const guard = new FileGuard({ disk, clock, logger: silentLogger, dataDirectory });
    const file = stack.adopt(guard.disk.open(path, "modify"), (file) => file.close());
    guard.start({ ...idleNode, machineDirectory: dataDirectory });
    file.writeSync(new Uint8Array(64).fill(1), 0);
    guard.verify(path);
    change(path);
    file.writeSync(new Uint8Array(64).fill(2), 64);
    guard.verify(path);
    equal(guard.loss?.code, ["linked", "touched"].includes(name) ? undefined : "lost", name);
  }
});

Deno.test("a rescue goes on when a table becomes obsolete while it is copied", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk();
  const guard = new FileGuard({ disk, clock, logger: silentLogger, dataDirectory: root });
  const table = `${root}/groups/0000000000000002/000001.sst`;
  for (const path of [table, `${root}/NODE`]) write(disk, [path, new Uint8Array(1)]);
  read(guard.disk, `${root}/NODE`);
  const file = guard.disk.open(table, "read", { isImmutable: true });
  guard.start({ ...idleNode, machineDirectory: root });
  disk.removeDirectory(root);
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    if (path.endsWith(".sst.rewritten")) file.close();
    return open(path, mode);
  };
  await scheduler.until(guard.stop());
  ok(disk.exists(`${root}/rescued/NODE`));
});

for (const pauseMs of [0, 20]) {
  Deno.test(`a recent copy that overwrites the log is noticed, with writes ${pauseMs} ms apart`, async () => {
    const { member, disk, world: { scheduler } } = await filled();
    await member.put("first", "1");
    await scheduler.run(pauseMs);
    const copy = contentOf(disk, /\.log$/);
    await member.put("erased", "1");
    for (const file of copy) write(disk, file);
    await scheduler.run(10);
    await rejects(member.put("late", "1"), { code: "outcome_unknown" });
  });
}
