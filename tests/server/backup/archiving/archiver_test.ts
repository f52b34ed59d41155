import { deepEqual, equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { FaultyStore } from "../../../support/faulty_store.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";

const names = ["a", "b", "c"];

/** Writes on every node in turn while time passes. */
async function write(cluster: ArchivedCluster, seconds: number): Promise<string[]> {
  const written: string[] = [];
  const open = [...cluster.members.keys()];
  for (let count = 0; count < 2 * seconds; count++) {
    written.push(await cluster.put(`k${count % 5}`, String(count), open[count % open.length]));
    await cluster.run(500);
  }
  return written;
}

// Guarantee: BAK-1
Deno.test("Archiver has one node work, and another one where that is gone, without a hole", async () => {
  await using cluster = await ArchivedCluster.open(names, { retentionMs: 0 });
  const first = await cluster.shipping();
  ok(!first.node.cluster.isDataLeader, "the node that leads has enough to do");
  const written = await write(cluster, 20);
  const { past, epoch } = cluster.state(first.name);
  const image = cluster.kill(first.name);
  // The others have seen the archive move, so nobody has to watch it.
  written.push(...await write(cluster, 20));
  const second = await cluster.shipping(1_000);
  ok(cluster.state(second.name).epoch > epoch);
  await cluster.start([[first.name, image]]);
  written.push(...await write(cluster, 20));
  equal(cluster.status(first.name), undefined, "whoever comes back leaves the place alone");
  await cluster.run(3_000);
  equal(cluster.state(second.name).past, past);
  deepEqual(await cluster.store.writes(past), written);
  deepEqual(cluster.events(second.name), []);
});

Deno.test("Archiver tells of a gap behind what the one before has shipped but not committed", async () => {
  await using cluster = await ArchivedCluster.open(names, { backlogBytesMax: 50_000 });
  // The first piece is stored, and its answer never comes.
  const put = cluster.store.put.bind(cluster.store);
  cluster.store.put = async (name, bytes) => {
    await put(name, bytes);
    if (name.includes("/log/")) await new Promise(() => {});
  };
  const first = await cluster.shipping();
  const { past, began } = cluster.state(first.name);
  const [other] = names.filter((name) => name !== first.name);
  await write(cluster, 2);
  equal(cluster.state(other).position, began.at);
  cluster.kill(first.name);
  cluster.store.isAway = true;
  for (let count = 0; count < 60 && cluster.state(other).position === began.at; count++) {
    await cluster.put("k", "x".repeat(8_000), other);
    await cluster.run(1_000);
  }
  equal(cluster.state(other).past, past);
  ok(cluster.events(other).includes("archive_gap"), `${cluster.events(other)}`);
});

Deno.test("Archiver is not displaced by a joining node whose state lists only the first member", async () => {
  for (const diskLatencyMs of [120, 200, 300]) {
    await using cluster = ArchivedCluster.closed(["a"]);
    await cluster.start([["a", undefined]], { diskLatencyMs });
    await cluster.shipping();
    await cluster.start([["b", undefined]], { join: "a", diskLatencyMs });
    await cluster.run(15_000);
    equal(cluster.state("b").epoch, 1, `with syncs of ${diskLatencyMs} ms`);
    equal(cluster.figures("a").phase, "shipping");
  }
});

Deno.test("Archiver leaves its place when its node drains", async () => {
  await using cluster = await ArchivedCluster.open(names);
  const first = await cluster.shipping();
  await first.run({ kind: "drain", name: first.name });
  await cluster.until(() => cluster.status(first.name) === undefined);
  const second = await cluster.shipping();
  ok(second.name !== first.name);
});

Deno.test("Archiver stops at once, though the store never answers", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  cluster.store.isStalled = true;
  await cluster.put("a", "1");
  await cluster.run(5_000);
  const { node, scheduler } = cluster.member();
  const startMs = scheduler.nowMs;
  await scheduler.until(node.close({ archiveMs: 0 }));
  ok(scheduler.nowMs - startMs < 1_000, String(scheduler.nowMs - startMs));
});

Deno.test("Archiver removes what a job has left file by file, so that requests run in between", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node, disk, scheduler } = await cluster.shipping();
  const directory = `${dataDirectory}/archives`;
  const scratch = `${directory}/${disk.list(directory)[0].name}/scratch`;
  const removed: string[] = [];
  disk.removeDirectory = (path) => {
    if (path === scratch && disk.exists(path)) {
      removed.push(...disk.list(path).map(({ name }) => name));
    }
    SimDisk.prototype.removeDirectory.call(disk, path);
  };
  cluster.store.isAway = true;
  // Nobody can do without the store, so the archive may be forgotten. Then another past begins.
  await cluster.until(() => cluster.figures().phase === "waiting", 200_000);
  await cluster.run(301_000);
  for (const name of ["000901.sst", "000902.sst"]) {
    disk.open(`${scratch}/${name}`, "create").close();
  }
  const { past } = cluster.state();
  await scheduler.until(node.archives.forget(target, cluster.member().soon));
  await cluster.until(() => cluster.state() !== undefined && cluster.state().past !== past);
  await cluster.run(1_000);
  deepEqual([removed, disk.list(scratch)], [[], []]);
});

Deno.test("Archiver claims no place on a node that does not know the archive", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  await cluster.run(100_000);
  equal(cluster.status(), undefined);
  // It still keeps what the archive lacks.
  const { node } = cluster.member();
  ok(node.database.holders().some(({ kind, owner }) => kind === "backup" && owner === target));
});

/** Returns the version of a write that `ArchivedCluster.put` has returned. */
function versionOf(write: string): number {
  return Number(write.split("@")[1]);
}

/** Lets nodes die and the store fail while keys are written, and looks at what the archive has in the end. */
async function weather(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const names = random.below(3) === 0 ? ["a"] : ["a", "b", "c"];
  let store: FaultyStore | undefined;
  await using cluster = await ArchivedCluster.open(names, {
    retentionMs: random.below(2) === 0 ? 0 : 600_000,
    shardCount: 1 + 2 * random.below(2),
    memtableSizeBytesMax: random.below(2) === 0 ? 4_096 : undefined,
    seenBy: (inner, { scheduler }) =>
      store = new FaultyStore(inner, {
        random: random.fork("store"),
        clock: new SimClock(scheduler),
      }),
  });
  const dead = new Map<string, DiskImage>();
  const acknowledged: string[] = [];
  let unknownCount = 0;
  const revive = async (name: string) => {
    const image = dead.get(name);
    dead.delete(name);
    if (image !== undefined) await cluster.start([[name, image]]);
  };
  for (let count = 0; count < 150; count++) {
    const name = names[random.below(names.length)];
    const luck = random.below(100);
    if (luck < 3 && dead.size === 0) dead.set(name, cluster.kill(name));
    else if (luck < 10 && dead.size > 0) await revive([...dead.keys()][0]);
    else if (luck < 13 && store !== undefined) store.isAway = !store.isAway;
    else if (!dead.has(name) && (dead.size === 0 || names.length > 1)) {
      try {
        acknowledged.push(await cluster.put(`k${random.below(6)}`, String(count), name));
      } catch {
        unknownCount++;
      }
    }
    await cluster.run(random.below(3) === 0 ? random.below(5_000) : random.below(300));
  }
  store?.calm();
  for (const name of [...dead.keys()]) await revive(name);
  const archiver = await cluster.shipping(400_000);
  await cluster.run(5_000);
  // A call that stalled before the store was calm holds the log up for a minute.
  const newest = Math.max(0, ...acknowledged.map(versionOf));
  await cluster.until(() => cluster.figures(archiver.name).state.position >= newest, 400_000);
  const { past, began } = cluster.state(archiver.name);
  equal(began.reason, "new", cluster.events(archiver.name).join());
  deepEqual(cluster.figures(archiver.name).gaps, []);
  const archived = new Set(await cluster.store.writes(past));
  const later = acknowledged.filter((write) => versionOf(write) > began.at);
  const missing = later.filter((write) => !archived.has(write));
  deepEqual(missing, [], "the archive lacks writes");
  ok(archived.size <= acknowledged.length + unknownCount, "the archive has what nobody wrote");
  const segments = await cluster.store.segments(past);
  for (const [place, { from }] of segments.entries()) {
    ok(place === 0 || from <= Math.max(...segments.slice(0, place).map(({ to }) => to)), "a hole");
  }
}

Deno.test("Archiver removes what a drill has left where the power was lost, also if another node goes on", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b"]);
  const { name, disk: busy } = await cluster.shipping();
  const other = name === "a" ? "b" : "a";
  const disk = new SimDisk(cluster.kill(other));
  const archives = `${dataDirectory}/archives`;
  const directory = `${archives}/${busy.list(archives)[0].name}/scratch`;
  disk.createDirectory(`${directory}/drill`);
  disk.open(`${directory}/drill/000001.sst`, "create").close();
  await cluster.start([[other, disk.image]]);
  await cluster.run(10_000);
  equal(cluster.status(name) !== undefined, true, "it still works");
  equal(cluster.member(other).disk.exists(directory), false);
});

Deno.test(
  "Archiver has every write in the archive, whatever nodes and store do",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(1_000))) await weather(seed);
  }),
);
