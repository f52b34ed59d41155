import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { ArchiveClaim } from "../../../../server/backup/archiving/archive_claim.ts";
import { initialPolicy } from "../../../../server/backup/policy/inheritance.ts";
import { emptyMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import { LogShipping } from "../../../../server/backup/archiving/log_shipping.ts";
import type { WrittenBytes } from "../../../../server/backup/archiving/written_bytes.ts";
import type { ArchiveState } from "../../../../sharding/cluster/state/archive_state.ts";
import { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { openScratch } from "../../../../storage/archive/scratch.ts";
import { DiskError, SeededRandom, silentLogger } from "../../../../storage/env/mod.ts";
import { type Engine, StorageError } from "../../../../storage/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { ArchivedCluster, target, TestStore } from "../archive_fixture.ts";

const minuteMs = 60_000;

/** Returns the version at the end of `key@version`. */
function versionOf(write: string): number {
  return Number(write.split("@")[1]);
}

/** Checks that the pieces of a past follow each other without a gap. */
async function checkWhole(cluster: ArchivedCluster, past: string): Promise<void> {
  const segments = await cluster.store.segments(past);
  for (const [place, { from }] of segments.entries()) {
    if (place > 0) {
      ok(from <= segments[place - 1].to, `nothing has ${segments[place - 1].to} to ${from}`);
    }
  }
}

// Guarantee: BAK-1
Deno.test("LogShipping puts every write, and lets VACUUM go on only behind it", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 0 });
  await cluster.shipping();
  const written: string[] = [];
  for (let count = 0; count < 50; count++) {
    written.push(await cluster.put(`k${count % 3}`, String(count)));
    await cluster.run(90);
  }
  // While the store is away all stays where it is.
  cluster.store.isAway = true;
  for (let count = 0; count < 50; count++) {
    written.push(await cluster.put(`k${count % 3}`, String(count)));
    await cluster.run(900);
    ok(cluster.member().node.statistics().progress.watermark <= cluster.state().position);
  }
  cluster.store.isAway = false;
  await cluster.run(minuteMs);
  const { past, position } = cluster.state();
  deepEqual(await cluster.store.writes(past), written);
  ok(position >= versionOf(written.at(-1) ?? ""));
  await checkWhole(cluster, past);
  deepEqual(cluster.events(), ["archive_late", "archive_back"]);
});

Deno.test("LogShipping has all parts of what was committed over several shards", async () => {
  const shardCount = 3;
  await using cluster = await ArchivedCluster.open(["a"], { shardCount, retentionMs: 0 });
  await cluster.shipping();
  const map = new ShardMap(shardCount, { kind: "tag" });
  const keys = Array.from({ length: 12 }, (_, place) => `k${String(place).padStart(2, "0")}`);
  const written: string[] = [];
  const { node, soon } = cluster.member();
  for (let count = 0; count < 20; count++) {
    const several = keys.slice(count % 8, count % 8 + 3);
    const mutations = several.map((key) => ({
      op: "set" as const,
      key,
      value: { bytes: new Uint8Array(count), contentType: "text/plain" },
    }));
    const command = transaction({ mutations });
    const deadline = { deadlineMs: soon.deadlineMs + minuteMs };
    const result = await cluster.world.scheduler.until(node.database.run(command, deadline));
    if (result.outcome !== "committed") throw new Error(result.outcome);
    written.push(...several.map((key) => `${key}@${result.version}`));
    await cluster.run(130);
  }
  equal(new Set(keys.map((key) => map.shardOf(key))).size, shardCount);
  await cluster.run(3_000);
  deepEqual(await cluster.store.writes(cluster.state().past), written);
});

Deno.test("LogShipping reports the backlog from before a restart", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  const write = async (prefix: string): Promise<void> => {
    for (let count = 0; count < 30; count++) {
      await cluster.put(`${prefix}${count}`, "x".repeat(10_000));
      await cluster.run(1_000);
    }
  };
  await write("archived");
  cluster.store.isAway = true;
  await write("waiting");
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.until(() => cluster.status() !== undefined);
  const { backlogBytes } = cluster.figures();
  ok(backlogBytes > 200_000 && backlogBytes < 500_000, String(backlogBytes));
  cluster.store.isAway = false;
  await cluster.shipping(5 * minuteMs);
  await cluster.until(() => cluster.figures().backlogBytes < 50_000);
});

Deno.test("LogShipping moves the position after the put, never before", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  const { position } = cluster.state();
  const late = Promise.withResolvers<void>();
  cluster.store.beforePut = () => late.promise;
  await cluster.put("a", "1");
  await cluster.run(30_000);
  equal(cluster.state().position, position);
  equal(cluster.figures().state.position, position);
  late.resolve();
  await cluster.run(3_000);
  ok(cluster.state().position > position);
});

Deno.test("LogShipping puts an empty piece a minute while nothing is written", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.run(5 * minuteMs + 5_000);
  const { past, position } = cluster.state();
  const segments = await cluster.store.segments(past);
  equal(segments.length, 7, "one of them for the first full backup");
  ok(position > segments[0].from + 290_000_000);
  equal(cluster.status()?.rpoMs, 0, "the first full backup and the log lead to now");
});

for (
  const { shardCount, syncCountMax } of [
    { shardCount: 1, syncCountMax: 20 },
    // The oracle commits some windows for each version that it is asked for.
    { shardCount: 3, syncCountMax: 90 },
  ]
) {
  Deno.test(`LogShipping costs an idle cluster of ${shardCount} shards few syncs in ten minutes`, async () => {
    await using cluster = await ArchivedCluster.open(["a"], { shardCount });
    await cluster.shipping();
    await cluster.run(2 * minuteMs);
    const syncCount = () => cluster.member().node.statistics().log.syncCount;
    const before = syncCount();
    await cluster.run(10 * minuteMs);
    const count = syncCount() - before;
    ok(count <= syncCountMax, String(count));
  });
}

// Guarantee: BAK-1
Deno.test("LogShipping lets a part of the log go once too much is written behind it", async () => {
  await using cluster = await ArchivedCluster.open(["a"], {
    retentionMs: 0,
    backlogBytesMax: 200_000,
  });
  await cluster.shipping();
  const first = await cluster.put("k", "first");
  await cluster.run(2_000);
  cluster.store.isAway = true;
  for (let count = 0; count < 30; count++) {
    await cluster.put("k", String(count).repeat(8_000));
    await cluster.run(1_000);
  }
  cluster.store.isAway = false;
  await cluster.run(minuteMs);
  const last = await cluster.put("k", "last");
  await cluster.run(2_000);
  const { past } = cluster.state();
  const { gaps, gapCount } = cluster.figures();
  ok(gapCount > 0 && gapCount < 4, String(gapCount));
  match(gaps[0].reason, /^the backlog reached 0 MiB$/);
  const writes = await cluster.store.writes(past);
  deepEqual([writes[0], writes.at(-1)], [first, last]);
  // What was let go is in no piece that a restore could take for whole.
  const segments = await cluster.store.segments(past);
  for (const { from, to } of gaps) {
    ok(
      segments.every((segment) => segment.to <= from || segment.from >= to),
      "a piece spans the gap",
    );
  }
  ok(cluster.events().includes("archive_gap"));
});

Deno.test("LogShipping reports a gap behind a first segment whose upload seemed to fail", async () => {
  const store = new TestStore();
  const put = store.put.bind(store);
  let isLost = false;
  store.put = async (name, bytes) => {
    await put(name, bytes);
    if (isLost || !name.includes("/log/")) return;
    store.isAway = isLost = true;
    await put(name, bytes);
  };
  await using cluster = await ArchivedCluster.open(["a"], { store, backlogBytesMax: 100_000 });
  for (let count = 0; count < 40; count++) {
    await cluster.put("k", "v".repeat(8_000));
    await cluster.run(1_000);
  }
  ok(isLost);
  equal(cluster.figures().gaps[0]?.from, cluster.state().began.at);
  ok(cluster.events().includes("archive_gap"));
});

Deno.test("LogShipping lets nothing go while the store answers, however much is written between two pieces", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { backlogBytesMax: 5_000 });
  await cluster.shipping();
  const written: string[] = [];
  for (let count = 0; count < 20; count++) {
    written.push(await cluster.put("k", String(count).repeat(7_000)));
    await cluster.run(700);
  }
  await cluster.run(2_000);
  deepEqual(await cluster.store.writes(cluster.state().past), written);
  equal(cluster.figures().gapCount, 0);
  equal(cluster.status()?.isProtected, true);
});

Deno.test("LogShipping goes on in the same past after a restart, once it has watched and compared", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  const written = [await cluster.put("a", "1")];
  await cluster.run(1_500);
  const { past } = cluster.state();
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.run(3_000);
  equal(cluster.status()?.phase, "watching");
  written.push(await cluster.put("a", "2"));
  await cluster.run(60_000);
  deepEqual(await cluster.store.writes(past), written.slice(0, 1));
  await cluster.shipping();
  await cluster.run(2_000);
  equal(cluster.state().past, past);
  deepEqual(await cluster.store.writes(past), written);
  await checkWhole(cluster, past);
  deepEqual(cluster.events(), []);
});

// Guarantee: BAK-5
Deno.test("LogShipping begins another past where the archive has commits that the disks have lost", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.put("a", "1");
  await cluster.run(12_000);
  const { past } = cluster.state();
  const image = cluster.member().disk.image.fork();
  await cluster.put("a", "lost");
  await cluster.run(12_000);
  cluster.kill("a");
  await cluster.start([["a", image]]);
  await cluster.shipping(240_000);
  const kept = await cluster.put("a", "2");
  await cluster.run(2_000);
  const state = cluster.state();
  deepEqual([state.began.reason, state.began.origin], ["commits_lost", past]);
  deepEqual(await cluster.store.writes(state.past), [kept]);
  deepEqual(cluster.events(), ["commits_lost"]);
});

Deno.test("LogShipping compares also where the disks are as old as the past itself", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  // The first piece is on its way, so the position is where it was at first.
  const late = Promise.withResolvers<void>();
  cluster.store.beforePut = () => late.promise;
  await cluster.until(() => cluster.state() !== undefined);
  const { past, position, began } = cluster.state();
  equal(position, began.at);
  const image = cluster.member().disk.image.fork();
  late.resolve();
  await cluster.put("a", "lost");
  await cluster.run(12_000);
  cluster.kill("a");
  await cluster.start([["a", image]]);
  await cluster.shipping(240_000);
  const { reason, origin } = cluster.state().began;
  deepEqual([reason, origin], ["commits_lost", past]);
});

// Guarantee: BAK-5
Deno.test("LogShipping finds the cluster whose disks were copied, and leaves its past to it", async () => {
  await using production = await ArchivedCluster.open(["a"]);
  await production.shipping();
  const written = [await production.put("a", "1")];
  await production.run(12_000);
  const { past } = production.state();
  const { store } = production;
  await using clone = ArchivedCluster.closed(["a"], { store });
  // Both worlds go on side by side. Nothing is written in either, so all they have is equal.
  await clone.run(production.world.scheduler.nowMs);
  await clone.start([["a", production.member().disk.image.fork()]]);
  for (let count = 0; count < 100; count++) {
    await production.run(1_000);
    await clone.run(1_000);
  }
  equal(production.state().past, past);
  equal(clone.state().began.reason, "cloned");
  deepEqual(clone.events(), ["archive_cloned"]);
  written.push(await production.put("a", "2"));
  const other = await clone.put("a", "3");
  await production.run(2_000);
  await clone.run(2_000);
  deepEqual(await store.writes(past), written);
  deepEqual(await store.writes(clone.state().past), [other]);
});

Deno.test("LogShipping tells who waits for a version, at once and not within the idle minute", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { node, scheduler } = await cluster.shipping();
  await cluster.run(20_000);
  const startMs = scheduler.nowMs;
  const deadlineMs = cluster.member().soon.deadlineMs;
  const version = await scheduler.until(node.archives.archived(target, { deadlineMs }));
  ok(scheduler.nowMs - startMs < 1_000);
  ok(cluster.figures().state.position >= version);
});

Deno.test("LogShipping looks for others after a silence, in which a copy may have taken its past", async () => {
  const store = new TestStore();
  await using production = await ArchivedCluster.open(["a"], { store: new TestStore(store) });
  await production.shipping();
  await production.run(12_000);
  const { past } = production.state();
  production.store.isAway = true;
  await using clone = ArchivedCluster.closed(["a"], { store });
  await clone.run(production.world.scheduler.nowMs);
  await clone.start([["a", production.member().disk.image.fork()]]);
  for (let count = 0; count < 100; count++) {
    await production.run(1_000);
    await clone.run(1_000);
  }
  equal(clone.state().past, past, "nobody was there to be seen");
  production.store.isAway = false;
  const [first] = [await production.put("a", "1"), await clone.put("a", "2")];
  await clone.run(60_000);
  await production.run(60_000);
  const { began, past: next } = production.state();
  deepEqual([began.reason, began.origin], ["cloned", past]);
  equal((await store.writes(past)).length, 1);
  const kept = await production.put("a", "3");
  await production.run(2_000);
  ok(Number(first.split("@")[1]) < began.at, "the full backup of the new past has it");
  deepEqual(await store.writes(next), [kept]);
});

Deno.test("LogShipping has the next archiver watch too, until a copy could see a piece of this cluster", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.run(12_000);
  const { past } = cluster.state();
  await cluster.start([["a", cluster.kill("a")]]);
  const late = Promise.withResolvers<void>();
  cluster.store.beforePut = () => late.promise;
  await cluster.shipping();
  await cluster.run(15_000);
  equal(cluster.state().isCompared, false);
  late.resolve();
  await cluster.run(2_000);
  deepEqual([cluster.state().isCompared, cluster.state().past], [true, past]);
});

Deno.test("LogShipping lets nothing go that was not compared: another past begins", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { backlogBytesMax: 100_000 });
  await cluster.shipping();
  await cluster.run(12_000);
  const { past } = cluster.state();
  cluster.store.isAway = true;
  await cluster.start([["a", cluster.kill("a")]]);
  for (let count = 0; count < 30; count++) {
    await cluster.put("k", String(count).repeat(8_000));
    await cluster.run(1_000);
  }
  cluster.store.isAway = false;
  await cluster.shipping();
  equal(cluster.state().began.origin, past);
  ok(cluster.events().includes("commits_lost"));
});

/** Work on an archive without a node, whose newest version is on its way in another shard. */
function shippingAlone({ backlogBytes = () => 0, isFull = () => false }: {
  backlogBytes?: () => number;
  isFull?: () => boolean;
}) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const leader = new DrivenReplica(new SetClock());
  leader.run(putText("a", "1"));
  const full = new DiskError("disk_full", "There is no room");
  const disk = new MemoryDisk();
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    if (isFull() && mode === "create") throw full;
    return open(path, mode);
  };
  const engine = {
    get failure() {
      return isFull() ? new StorageError("disk_full", full.message) : undefined;
    },
  } as Engine;
  const { replica } = leader;
  const state: ArchiveState = {
    target,
    past: "p",
    began: { at: 5, reason: "new" },
    position: replica.lastVersion,
    isCompared: true,
    archiverId: 1,
    epoch: 1,
    atMicros: 0,
  };
  const changes: Partial<ArchiveState>[] = [];
  const store = new TestStore();
  const settled = replica.lastVersion + 7;
  const claim = new ArchiveClaim({
    clock,
    control: {
      propose(command) {
        if (command.kind === "archive") changes.push(command.change.set ?? {});
        return Promise.resolve({ isDone: true });
      },
    },
  }, state);
  const end = { abort: (reason?: Error) => claim.end(reason) };
  const shipping = new LogShipping({
    confirmUnfenced: () => Promise.resolve(),
    archive: { everyMs: 1_000, backlogBytesMax: 1_000 },
    context: {
      target,
      store,
      folder: "p/",
      directory: "/archives/1",
      scratch: openScratch({ disk, directory: "/scratch" }),
      clock,
      random: new SeededRandom(1),
      logger: silentLogger,
      replica,
      shards: () => [{ groupId: 2, group: { isLeader: true }, engine, replica }],
      cluster: { clusterId: "c", partition: { kind: "tag" } },
      signal: claim.signal,
      retryScope: () => ({ id: "0123456789abcdef" }),
      currentVersion: () => Promise.resolve(settled),
      awaitClosed: () => Promise.resolve(),
      reportEvent: () => {},
    },
    claim,
    policy: {
      isLoaded: true,
      load: () => Promise.resolve(),
      handover: { policy: initialPolicy, archives: [], historyLimits: {} },
    },
    machine: { state: emptyMetaState },
    isNew: true,
    startupVersionMax: 0,
    written: { since: backlogBytes, sample: () => {} } as unknown as WrittenBytes,
    onVerified: () => {},
  });
  return { shipping, scheduler, store, leader, end, changes, settled };
}

Deno.test("LogShipping lets the log go up to a version that all shards have closed, not to the newest", async () => {
  let backlogBytes = 0;
  const { shipping, scheduler, store, leader, end, changes, settled } = shippingAlone({
    backlogBytes: () => backlogBytes,
  });
  const running = shipping.run().catch(() => {});
  await scheduler.run(3_000);
  leader.clock.micros += 1_000;
  leader.run(putText("a", "2"));
  store.isAway = true;
  backlogBytes = 2_000;
  await scheduler.run(1_000);
  backlogBytes = 0;
  deepEqual(changes.at(-1), { position: settled, discardedThrough: settled });
  end.abort();
  await running;
});

Deno.test("LogShipping lets the log go where the disk has no room for a piece, so that VACUUM makes some", async () => {
  let isFull = false;
  const { shipping, scheduler, leader, end, changes, settled } = shippingAlone({
    isFull: () => isFull,
  });
  const running = shipping.run().catch(() => {});
  await scheduler.run(3_000);
  isFull = true;
  leader.clock.micros += 1_000;
  leader.run(putText("a", "2"));
  await scheduler.run(40_000);
  deepEqual(changes.filter(({ position }) => position === settled), []);
  await scheduler.run(100_000);
  deepEqual(changes.at(-1), { position: settled, discardedThrough: settled });
  end.abort();
  await running;
});

Deno.test("LogShipping is stuck while every step fails, and no longer", async () => {
  let isFull = true;
  const { shipping, scheduler, leader, end } = shippingAlone({ isFull: () => isFull });
  const running = shipping.run().catch(() => {});
  leader.clock.micros += 1_000;
  leader.run(putText("a", "2"));
  await scheduler.run(400_000);
  equal(shipping.isStuck, true);
  isFull = false;
  await scheduler.run(400_000);
  equal(shipping.isStuck, false);
  end.abort();
  await running;
});

Deno.test("LogShipping.archived() rejects once the work is over: a job that waits would hold up its node", async () => {
  const { shipping, scheduler, end, settled } = shippingAlone({});
  const running = shipping.run().catch(() => {});
  await scheduler.run(3_000);
  const reason = new Error("The node stops");
  const before = rejects(shipping.archived(settled + 1), reason);
  end.abort(reason);
  await before;
  let told: unknown;
  shipping.archived(settled + 1).catch((error) => told = error);
  await scheduler.run(1);
  equal(told, reason);
  await running;
});

Deno.test("LogShipping gives up a call that hangs, and repeats it", async () => {
  const { shipping, scheduler, store, end } = shippingAlone({});
  store.isStalled = true;
  const running = shipping.run().catch(() => {});
  await scheduler.run(110_000);
  store.isStalled = false;
  await scheduler.run(20_000);
  deepEqual([shipping.statistics.phase, shipping.statistics.failedCount], ["shipping", 1]);
  end.abort();
  await running;
});
