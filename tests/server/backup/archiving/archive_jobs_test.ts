import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { ArchiveJobs } from "../../../../server/backup/archiving/archive_jobs.ts";
import { JobQueue } from "../../../../server/backup/archiving/job_queue.ts";
import type { BackupSchedule } from "../../../../server/backup/archiving/schedule.ts";
import { readInventory } from "../../../../storage/archive/inventory.ts";
import { ArchiveError } from "../../../../storage/archive/object_store.ts";
import { brokenInvariant, onBrokenInvariant } from "../../../../storage/env/mod.ts";
import { segmentName } from "../../../../storage/archive/segment.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";
import { DrivenArchive } from "../driven_archive.ts";
import { allowInvariants } from "../../../support/invariants.ts";
import type { DrillReport } from "../../../../server/backup/archiving/archive_admin.ts";

const hourMs = 3_600_000;
const every = (periodMs: number) => (afterMs: number) =>
  (Math.floor(afterMs / periodMs) + 1) * periodMs;
const byHand: BackupSchedule = { keepMs: 2 * hourMs, keepFullCount: 1, bytesPerSecond: 0 };

const policyOf = (schedule: BackupSchedule) => ({ schedule, confirm: () => Promise.resolve() });

/** Follows a schedule until the test is over, however it ends. */
function follow(driven: DrivenArchive, schedule: BackupSchedule): ArchiveJobs & AsyncDisposable {
  const jobs = new ArchiveJobs(driven.work, policyOf(schedule));
  jobs.start();
  const stop = () => {
    driven.stop();
    return jobs.stop();
  };
  return Object.assign(jobs, { [Symbol.asyncDispose]: stop });
}

/** Lets the jobs run until something is so: half a day at most. */
async function until({ clock }: DrivenArchive, isSo: () => boolean) {
  const startedMs = clock.monotonicMs();
  while (!isSo()) {
    if (clock.monotonicMs() - startedMs > 12 * hourMs) throw new Error("It never came");
    await clock.yield();
  }
}

async function backupsIn({ store, work: { folder } }: DrivenArchive) {
  const [past] = await readInventory(store, { prefix: folder });
  return past?.backups ?? [];
}

Deno.test("ArchiveJobs makes a full backup at once, reads it back, and follows the schedule from then on", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const schedule = { ...byHand, full: every(4 * hourMs), incremental: every(hourMs) };
  await using jobs = follow(driven, schedule);
  const startedMs = driven.clock.micros / 1_000;
  let salt = "b";
  await until(driven, () => {
    if (jobs.statistics.jobs.incremental.successCount > salt.length) driven.write(salt += "b");
    return driven.clock.micros / 1_000 > startedMs + 9 * hourMs;
  });
  const { jobs: counts, lastFullAtMs = 0, lastBackupAtMs = 0 } = jobs.statistics;
  deepEqual(
    [counts.full, counts.incremental].map(({ successCount }) => successCount >= 3),
    [true, true],
  );
  equal(Object.values(counts).reduce((sum, { failureCount }) => sum + failureCount, 0), 0);
  ok(counts.verify.successCount >= counts.full.successCount - 1);
  ok(lastBackupAtMs >= lastFullAtMs && lastFullAtMs > startedMs + 4 * hourMs);
  // The window has moved on, and the first backups went.
  const backups = await backupsIn(driven);
  ok(backups.length > 0 && backups[0].segment.to / 1_000 > startedMs + hourMs);
  deepEqual(driven.told, []);
});

Deno.test("ArchiveJobs follows a schedule with a full backup every ten minutes", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const schedule = { ...byHand, full: every(hourMs / 6), incremental: every(hourMs / 12) };
  await using jobs = follow(driven, schedule);
  const endMs = driven.clock.monotonicMs() + 2 * hourMs;
  await until(driven, () => driven.clock.monotonicMs() >= endMs);
  const { full, incremental } = jobs.statistics.jobs;
  for (const { successCount } of [full, incremental]) {
    ok(successCount >= 11 && successCount <= 13, `${successCount} backups`);
  }
});

Deno.test("ArchiveJobs tells how long a scheduled full backup has been due", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  await using jobs = follow(driven, { ...byHand, full: every(hourMs) });
  await until(driven, () => jobs.statistics.jobs.expire.successCount > 0);
  equal(jobs.statistics.fullOverdueMs, 0);
  driven.store.onPut = () => Promise.reject(new ArchiveError("store_refused", "Access denied"));
  await until(driven, () => jobs.statistics.fullOverdueMs > hourMs);
  equal(jobs.statistics.jobs.full.successCount, 1);
});

Deno.test("ArchiveJobs.run() runs one job at a time, and one of a kind for all that ask", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const jobs = new ArchiveJobs(driven.work, policyOf(byHand));
  const told: number[] = [];
  const first = jobs.run("full");
  const second = jobs.run("full", ({ doneBytes }) => void told.push(doneBytes));
  const drill = jobs.run("drill");
  equal(first, second);
  const { to } = await first as { to: number };
  equal((await backupsIn(driven)).length, 1);
  ok(told.length > 0);
  equal(jobs.statistics.job?.kind, "drill");
  const { isPassed, version } = await drill as { isPassed: boolean; version: number };
  deepEqual([isPassed, version > to, jobs.statistics.job], [true, true, undefined]);
});

Deno.test("ArchiveJobs tries a job again later if it has failed, and tells of it once", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  let count = 0;
  driven.store.onPut = () => {
    if (++count <= 4) throw new ArchiveError("store_refused", "Cannot write: no such bucket");
  };
  await using jobs = follow(driven, byHand);
  const { clock } = driven;
  const startedMs = clock.monotonicMs();
  await until(driven, () => jobs.statistics.jobs.full.successCount === 1);
  equal(jobs.statistics.jobs.full.failureCount, 4);
  ok(clock.monotonicMs() - startedMs >= 15 * 60_000);
  deepEqual(driven.told, ["backup_failed: the full backup: Cannot write: no such bucket"]);
});

Deno.test("ArchiveJobs retries within seconds if a shard was unavailable", async () => {
  await using driven = await DrivenArchive.open();
  const { clock } = driven;
  driven.write("a");
  const timesMs: number[] = [];
  driven.store.onPut = () => {
    if (timesMs.push(clock.monotonicMs()) <= 2) throw new ShardError("stopped", "The shard moved");
  };
  await using jobs = follow(driven, byHand);
  await until(driven, () => jobs.statistics.jobs.full.successCount === 1);
  equal(Math.round((timesMs[2] - timesMs[0]) / 5_000), 3, `${timesMs}`);
});

Deno.test("ArchiveJobs makes a full backup soon behind a gap, and ever later while gaps repeat", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  await using jobs = follow(driven, byHand);
  const { clock } = driven;
  const fullCount = () => jobs.statistics.jobs.full.successCount;
  /** Returns the minutes, of virtual time, from a gap to the next full backup. */
  const gap = async () => {
    const [before, startedMs] = [fullCount(), clock.monotonicMs()];
    driven.work.coverage.recordGap({ from: driven.position, to: driven.position = driven.close() });
    await until(driven, () => fullCount() > before);
    return Math.round((clock.monotonicMs() - startedMs) / 60_000);
  };
  await until(driven, () => fullCount() === 1);
  const minutes = [];
  while (minutes.length < 7) minutes.push(await gap());
  deepEqual(minutes, [2, 4, 8, 16, 32, 60, 60]);
  const calmMs = clock.monotonicMs() + 2 * hourMs;
  await until(driven, () => clock.monotonicMs() >= calmMs);
  ok(await gap() <= 1);
  equal(await gap(), 4);
});

Deno.test("ArchiveJobs makes a full backup where an incremental one is not possible", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const jobs = new ArchiveJobs(driven.work, policyOf(byHand));
  const made = await jobs.run("incremental") as { kind: string; reason: string };
  equal(made.kind, "full");
  match(made.reason, /no full backup/);
  driven.write("bb");
  const newer = await jobs.run("differential") as { kind: string; from: number; to: number };
  equal(newer.from > 0 && newer.to > newer.from, true);
});

Deno.test("ArchiveJobs does not trust a backup that it cannot read back", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  await new ArchiveJobs(driven.work, policyOf(byHand)).run("full");
  const name = driven.store.names.find((name) => name.endsWith(".sst")) ?? "";
  const bytes = await driven.store.get(name);
  bytes?.fill(0xff, 20, 30);
  if (bytes !== undefined) await driven.store.put(name, bytes);
  const startedMs = driven.clock.monotonicMs();
  await using jobs = follow(driven, byHand);
  await until(driven, () => jobs.statistics.jobs.full.successCount === 1);
  ok(driven.clock.monotonicMs() - startedMs < hourMs / 2, "the only one is replaced at once");
  await until(driven, () => jobs.statistics.jobs.expire.successCount > 0);
  match(driven.told.join(), /backup_failed: .* cannot be restored/);
});

Deno.test("ArchiveJobs.stop() ends what runs, and what waits", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  driven.shipping = new Promise(() => {});
  const jobs = new ArchiveJobs({
    ...driven.work,
    archived: () =>
      new Promise((_, reject) => {
        const { signal } = driven.work;
        signal.addEventListener("abort", () => reject(signal.reason));
      }),
  }, policyOf(byHand));
  jobs.start();
  const drill = jobs.run("drill");
  const refused = rejects(drill);
  await driven.clock.yield();
  driven.stop();
  await jobs.stop();
  await refused;
});

Deno.test("a node with an archive is protected at once, and a drill gives back what its cluster has", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b", "c"], { shardCount: 2 });
  const { node, name } = await cluster.shipping();
  for (let count = 0; count < 40; count++) await cluster.put(`key ${count}`, "first", name);
  await cluster.until(() => cluster.status(name)?.lastFullAtMs !== undefined);
  await cluster.put("key 7", "second", name);
  const report = await cluster.world.scheduler.until(node.archives.run(target, "drill"));
  const { isPassed, keyCount } = report as DrillReport;
  deepEqual([isPassed, keyCount], [true, 40]);
  await cluster.until(() =>
    node.cluster.events({ limit: 100 }).some(({ kind }) => kind === "drill")
  );
  const [other] = [...cluster.members.values()].filter((member) => member.name !== name);
  await rejects(other.node.archives.run(target, "full"), { code: "not_archiver" });
});

Deno.test("a node that loses its power in the middle of a full backup goes on with the same one", async () => {
  const cluster = ArchivedCluster.closed(["a"], { memtableSizeBytesMax: 8_192 });
  const killed = Promise.withResolvers<DiskImage>();
  const names: string[] = [];
  cluster.store.beforePut = (name) => {
    if (!name.includes("/backup/") || names.push(name) !== 3) return Promise.resolve();
    killed.resolve(cluster.kill("a"));
    return new Promise(() => {});
  };
  // The first backup waits until there is something to back up.
  cluster.store.isAway = true;
  await cluster.start([["a", undefined]]);
  for (let count = 0; count < 60; count++) await cluster.put(`key ${count}`, "x".repeat(900));
  cluster.store.isAway = false;
  await cluster.until(() => names.length === 3, 300_000);
  await cluster.start([["a", await killed.promise]]);
  await cluster.until(() => cluster.status()?.lastFullAtMs !== undefined, 300_000);
  const folders = new Set(names.map((name) => name.slice(0, name.lastIndexOf("/"))));
  equal(folders.size, 1, "one job made it");
  ok(names.length > 5);
  equal(new Set(names).size, names.length - 1, "only the table on its way was put again");
  await cluster[Symbol.asyncDispose]();
});

Deno.test("a full backup that goes on after a restart protects, though the first listing was old", async () => {
  const cluster = ArchivedCluster.closed(["a"]);
  const { store } = cluster;
  store.beforePut = (name) => name.includes("/backup/") ? new Promise(() => {}) : Promise.resolve();
  await cluster.start([["a", undefined]]);
  for (const key of ["a", "b", "c", "d"]) {
    await cluster.put(key, "1");
    await cluster.run(2_000);
  }
  const { past } = cluster.state();
  const image = cluster.kill("a");
  store.beforePut = () => Promise.resolve();
  const list = store.list.bind(store);
  store.list = async (prefix) => {
    const objects = await list(prefix);
    if (prefix !== `${past}/`) return objects;
    store.list = list;
    return objects.filter(({ name }) => !name.includes("/log/"));
  };
  await cluster.start([["a", image]]);
  await cluster.until(() => cluster.status()?.isProtected === true, 300_000);
  equal(cluster.status()?.jobs?.full.successCount, 1);
  await cluster[Symbol.asyncDispose]();
});

Deno.test("a node that starts with a full archive has what is too old expire", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.until(() => cluster.status()?.isProtected === true);
  cluster.store.beforePut = () => {
    throw new ArchiveError("store_unavailable", "There is no room");
  };
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.until(() => cluster.status()?.jobs?.expire.successCount === 1, 200_000);
});

Deno.test("a node finds that its store has lost a piece of the log, says so, and is protected again", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  const { store, world: { scheduler } } = cluster;
  const { node } = cluster.member();
  await cluster.until(() => cluster.status()?.jobs?.expire.successCount === 1);
  for (const key of ["a", "b", "c"]) {
    await cluster.put(key, "1");
    await cluster.run(2_000);
  }
  const lost = (await scheduler.until(store.segments(cluster.state().past))).slice(-2)[0];
  await scheduler.until(store.delete(segmentName(lost)));
  const held = Promise.withResolvers<void>();
  store.beforePut = (name) => name.includes("/backup/") ? held.promise : Promise.resolve();
  // After each job it looks at the archive, as it does each hour.
  await scheduler.until(node.archives.run(target, "drill"));
  await cluster.until(() => !cluster.figures().isProtected, 300_000);
  ok(Number(cluster.figures().rpoMs) >= 60_000);
  await cluster.run(1_000);
  const events = node.cluster.events({ limit: 100 });
  equal(events.filter(({ reason }) => /part of the archive is missing/.test(reason)).length, 1);
  held.resolve();
  await cluster.run(180_000);
  equal(cluster.figures().isProtected, true);
});

Deno.test("ArchiveJobs makes a full backup behind a lost piece of the log, but not for an old listing", async () => {
  for (const isLost of [false, true]) {
    await using driven = await DrivenArchive.open();
    const { store, work, clock } = driven;
    driven.write("a");
    await new ArchiveJobs(work, policyOf(byHand)).run("full");
    for (const salt of ["b", "c"]) {
      driven.write(salt);
      await work.archived(await work.currentVersion());
    }
    const [{ name }] = (await store.list(`${work.folder}log/`)).slice(-2);
    const list = store.list.bind(store);
    const startedMs = clock.monotonicMs();
    const isHidden = () => isLost || clock.monotonicMs() - startedMs < 50_000;
    store.list = async (prefix) =>
      (await list(prefix)).filter((object) => object.name !== name || !isHidden());
    await using jobs = follow(driven, byHand);
    await until(driven, () => clock.monotonicMs() - startedMs > 3 * hourMs);
    const count = Number(isLost);
    deepEqual([jobs.statistics.jobs.full.successCount, driven.told.length], [count, count]);
    equal(work.coverage.isProtected, true);
  }
});

Deno.test("a node whose only full backup cannot be read back is not protected", async () => {
  const cluster = ArchivedCluster.closed(["a"]);
  await using _ = cluster;
  const { store } = cluster;
  const get = store.get.bind(store);
  store.get = (name) => /backup.*sst$/.test(name) ? Promise.resolve(new Uint8Array(1)) : get(name);
  store.isAway = true;
  await cluster.start([["a", undefined]]);
  await cluster.put("a", "1");
  store.isAway = false;
  await cluster.until(() => cluster.status()?.jobs?.verify.successCount === 1);
  await cluster.run(130_000);
  const { isProtected, rpoMs } = cluster.figures();
  deepEqual([isProtected, rpoMs], [false, undefined]);
});

Deno.test("ArchiveJobs survives a broken invariant in a job on scratch data", async () => {
  using _allowed = allowInvariants(/planted/);
  const fatal: Error[] = [];
  using _handler = onBrokenInvariant((error) => fatal.push(error));
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const { store } = driven;
  const get = store.get.bind(store);
  store.get = (name) =>
    name.endsWith(".sst") ? Promise.reject(brokenInvariant("planted")) : get(name);
  await using jobs = follow(driven, byHand);
  await until(driven, () => jobs.statistics.jobs.verify.failureCount === 2);
  const { isPassed, reason = "" } = await jobs.run("drill") as DrillReport;
  equal(isPassed, false);
  match(reason, /internal error.*planted/);
  driven.write("b");
  await rejects(jobs.run("incremental"), { code: "invalid_archive" });
  store.get = get;
  equal((await jobs.run("drill") as DrillReport).reason, undefined);
  deepEqual(fatal, []);
});

Deno.test("ArchiveJobs expires nothing while the window is unknown or unconfirmed", async () => {
  await using driven = await DrivenArchive.open();
  const policy = policyOf({ ...byHand, keepMs: null });
  const jobs = new ArchiveJobs(driven.work, policy);
  for (const days of [1, 40, 1.5, 0]) {
    driven.write("a");
    await jobs.run("full");
    await jobs.run("verify");
    driven.clock.pass(days * 24 * hourMs);
  }
  const expire = async () => {
    await jobs.run("expire");
    const { failure } = new Map(jobs.statistics.jobStates).get("policy") ?? {};
    return [(await backupsIn(driven)).length, failure !== undefined];
  };
  deepEqual(await expire(), [4, true]);
  const confirm = () => Promise.reject(new ShardError("not_archiver", "Replaced"));
  await rejects(new ArchiveJobs(driven.work, { schedule: byHand, confirm }).run("expire"));
  policy.schedule = { ...byHand, keepMs: 365 * 24 * hourMs };
  deepEqual(await expire(), [4, false]);
  policy.schedule = byHand;
  deepEqual(await expire(), [2, false]);
});

Deno.test("A backup does not wait for a verification, but expiry does", async () => {
  await using driven = await DrivenArchive.open();
  const verification = Promise.withResolvers<object>();
  const started: string[] = [];
  const queue = new JobQueue(driven.work, (kind) => {
    started.push(kind);
    return kind === "verify" ? verification.promise : Promise.resolve({});
  });
  const kinds = ["verify", "incremental", "expire", "full"] as const;
  const results = kinds.map((kind) => queue.run(kind));
  await driven.clock.yield();
  deepEqual([started, queue.statistics.job?.kind], [["verify", "incremental"], "verify"]);
  verification.resolve({});
  await Promise.all(results);
  deepEqual([started, queue.statistics.job], [kinds, undefined]);
});

Deno.test("A backup does not wait for a consolidation or a drill, but expiry does", async () => {
  for (const long of ["gather", "drill"] as const) {
    await using driven = await DrivenArchive.open();
    const ended = Promise.withResolvers<object>();
    const started: string[] = [];
    const queue = new JobQueue(driven.work, (kind) => {
      started.push(kind);
      return kind === long ? ended.promise : Promise.resolve({});
    });
    const kinds = [long, "incremental", "full", "expire"] as const;
    const results = kinds.map((kind) => queue.run(kind));
    await driven.clock.yield();
    deepEqual(started, [long, "incremental", "full"]);
    ended.resolve({});
    await Promise.all(results);
    deepEqual(started, kinds);
  }
});

Deno.test("ArchiveJobs takes scheduled backups during a consolidation", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  await using jobs = follow(driven, { ...byHand, keepMs: 24 * hourMs, full: every(hourMs) });
  const released = Promise.withResolvers<void>();
  const put = driven.store.put.bind(driven.store);
  let isHeld = false;
  driven.store.put = async (name, bytes) => {
    if (!isHeld && jobs.statistics.job?.kind === "gather") {
      isHeld = true;
      await released.promise;
    }
    await put(name, bytes);
  };
  try {
    await until(driven, () => isHeld);
    const { full, gather } = jobs.statistics.jobs;
    await until(driven, () => jobs.statistics.jobs.full.successCount >= full.successCount + 2);
    equal(jobs.statistics.jobs.gather.successCount, gather.successCount);
  } finally {
    released.resolve();
  }
  deepEqual(driven.told, []);
});

Deno.test("ArchiveJobs repairs a corrupt segment that a consolidation finds during a full backup", async () => {
  await using driven = await DrivenArchive.open();
  const { store, work, clock } = driven;
  const jobs = new ArchiveJobs(work, policyOf(byHand));
  const finding = () => new Map(jobs.statistics.jobStates).get("gather")?.failure;
  driven.write("a");
  await jobs.run("full");

  // The consolidation waits behind a verification, so it starts after the backup has chosen its version.
  const reading = Promise.withResolvers<void>();
  const get = store.get.bind(store);
  store.get = async (name) => {
    if (/backup.*sst$/.test(name)) await reading.promise;
    return get(name);
  };
  const uploading = Promise.withResolvers<void>();
  let isUploading = false;
  store.onPut = (name) => {
    if (!name.endsWith(".sst")) return;
    isUploading = true;
    return uploading.promise;
  };
  const consolidation = Promise.all([jobs.run("verify"), jobs.run("gather")]);
  const backup = jobs.run("full");
  await until(driven, () => isUploading);
  await work.archived(await work.currentVersion());
  const from = driven.position;
  driven.write("b");
  await work.archived(await work.currentVersion());
  const segment = { folder: work.folder, from, to: driven.position, job: undefined };
  await store.put(segmentName(segment), new Uint8Array(1));
  reading.resolve();
  await consolidation;
  match(finding() ?? "", /segment is corrupt/);
  uploading.resolve();
  const { to } = await backup as { to: number };
  ok(to <= segment.from, "the backup does not cover the corrupt segment");
  match(finding() ?? "", /segment is corrupt/);

  const startedMs = clock.monotonicMs();
  jobs.start();
  try {
    await until(driven, () => jobs.statistics.jobs.full.successCount === 3);
    ok(clock.monotonicMs() - startedMs < hourMs / 12, "the repair follows within minutes");
    ok((jobs.statistics.lastFullAtMs ?? 0) >= segment.to / 1_000);
    equal(finding(), undefined);
  } finally {
    driven.stop();
    await jobs.stop();
  }
});
