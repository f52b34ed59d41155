import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { drill, lastDrill } from "../../../../server/backup/archiving/drill.ts";
import { takeBaseBackup } from "../../../../server/backup/archiving/base_backup.ts";
import { ArchiveError } from "../../../../storage/archive/object_store.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";
import { DrivenArchive } from "../driven_archive.ts";
import { withOffline } from "../offline_store.ts";
import type { DrillReport } from "../../../../server/backup/archiving/archive_admin.ts";

/** An archive with a full backup and a log behind it. */
async function archived(): Promise<DrivenArchive> {
  const driven = await DrivenArchive.open();
  await driven.churn("a");
  await takeBaseBackup(driven.work, { bytesPerSecond: 0, onProgress: () => {} });
  driven.write("bb");
  return driven;
}

const scratchOf = ({ disk, work: { scratch } }: DrivenArchive) => disk.list(scratch.directory);

Deno.test("drill() restores what the cluster has, measures it, and leaves a report", async () => {
  await using driven = await archived();
  const report = await drill(driven.work);
  deepEqual([report.isPassed, report.reason], [true, undefined]);
  equal(report.keyCount, Object.keys(driven.stateAt(driven.close())).length);
  ok(report.rpoMs >= 0 && report.rtoMs >= 0);
  deepEqual(await lastDrill(driven.work), JSON.parse(JSON.stringify(report)));
  deepEqual(scratchOf(driven), []);
  deepEqual(driven.engines.flatMap((engine) => engine.holders()), []);
});

Deno.test("drill() finds an archive that gives back another state", async () => {
  await using driven = await archived();
  // A write that the log lacks.
  const { work } = driven;
  const lost = {
    ...work,
    archived: async (version: number) => {
      driven.forget("key 1");
      await work.archived(version);
    },
  };
  driven.run("key 1", putText("key 1", "lost"));
  const { isPassed, reason } = await drill(lost);
  equal(isPassed, false);
  match(reason ?? "", /the restore produced 40 keys .* the cluster has 40/);
  deepEqual(scratchOf(driven), []);
});

Deno.test("drill() finds an archive that gives back nothing", async () => {
  await using driven = await archived();
  for (const { name } of await driven.store.list(driven.work.folder)) {
    if (name.endsWith("manifest.json")) await driven.store.delete(name);
  }
  const { isPassed, reason } = await drill(driven.work);
  equal(isPassed, false);
  match(reason ?? "", /no full backup/);
});

Deno.test("drill() says nothing about the archive if the store is away", async () => {
  await using driven = await archived();
  const { store } = driven;
  store.get = () => Promise.reject(new ArchiveError("store_unavailable", "Cannot reach it"));
  await rejects(drill(driven.work), { code: "store_unavailable" });
  deepEqual(scratchOf(driven), []);
});

Deno.test("drill() opens the archive anew, and fails if a restore is refused", async () => {
  await using driven = await archived();
  const { store, work } = driven;
  const snapshot = `${work.folder}config/20261202T000000.000000.json`;
  await store.put(snapshot, new Uint8Array());
  match(String((await drill(work)).warnings), /not restored: quotas.* is corrupt/);
  for (const pattern of [/manifest/, /config/]) {
    const reopen = () => Promise.resolve(withOffline(store, pattern));
    const { isPassed, reason } = await drill({ ...work, reopen });
    equal(isPassed, false);
    match(reason ?? "", pattern);
  }
});

Deno.test("drill() holds nothing any more once its version will never be archived", async () => {
  await using driven = await archived();
  const { clock, work } = driven;
  for (let count = 0; count < 300; count++) {
    driven.run(`many ${count}`, putText(`many ${count}`, "x"));
  }
  const { monotonicMs, sleep } = clock;
  clock.monotonicMs = () => {
    clock.pass(3);
    return monotonicMs.call(clock);
  };
  const first = Promise.withResolvers<void>();
  let pauseCount = 0;
  // The second pause of the hashing would last for hours.
  clock.sleep = () => ++pauseCount === 1 ? first.promise : new Promise(() => {});
  const letGo = new ArchiveError("not_covered", "The log was let go");
  await rejects(drill({ ...work, archived: () => Promise.reject(letGo) }), letGo);
  const holdCount = () => driven.engines.flatMap((engine) => engine.holders()).length;
  ok(holdCount() > 0);
  first.resolve();
  for (let turn = 0; turn < 5; turn++) await clock.yield();
  equal(holdCount(), 0);
  Object.assign(clock, { monotonicMs, sleep });
});

Deno.test("drill() leaves the node the room that it needs", async () => {
  await using driven = await archived();
  const { disk, store, work } = driven;
  await work.archived(driven.close());
  const sizes = (await store.list(work.folder)).map(({ sizeBytes }) => sizeBytes);
  disk.freeBytes = 1.5 * sizes.reduce((sum, sizeBytes) => sum + sizeBytes, 0);
  await rejects(drill(work), { code: "disk_full" });
  disk.freeBytes *= 2;
  equal((await drill(work)).isPassed, true);
});

/** A cluster of two shards whose keys change in every way, and whose nodes come and go. */
async function live(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const names = ["a", "b", "c"];
  await using cluster = await ArchivedCluster.open(names, {
    shardCount: 2,
    retentionMs: 0,
    memtableSizeBytesMax: 8_192,
  });
  const { scheduler } = cluster.world;
  const one = <Item>(items: readonly Item[]) => items[random.below(items.length)];
  const running = () => [...cluster.members.values()];
  const write = () => {
    const [key, other] = [random.below(40), random.below(40)].map((number) => `key ${number}`);
    const bytes = new TextEncoder().encode("x".repeat(random.below(600)));
    const ttlMicros = random.below(4) === 0 ? 1 + random.below(5_000_000) : undefined;
    const value = { bytes, contentType: "", ttlMicros };
    const { node, soon } = one(running());
    node.database.run(
      one<Command>([
        { kind: "put", key, value },
        { kind: "delete", key },
        transaction({ mutations: [{ op: "set", key, value }, { op: "delete", key: other }] }),
      ]),
      soon,
    ).catch(ignoreRefusal);
  };
  const archiver = () => running().find(({ node }) => node.archives.status(target) !== undefined);
  for (let round = 0; round < 25; round++) {
    for (let count = random.below(15); count > 0; count--) write();
    const kind = one(["full", "incremental", "gather", "differential"] as const);
    if (random.below(5) === 0) {
      archiver()?.node.archives.run(target, kind as "full").catch(ignoreRefusal);
    }
    if (random.below(15) === 0) {
      const name = one(names);
      const image = cluster.kill(name);
      await cluster.run(random.below(6_000));
      await cluster.start([[name, image]]);
    }
    await cluster.run(random.below(500));
  }
  await cluster.shipping();
  await cluster.until(() => archiver()?.node.archives.status(target)?.lastFullAtMs !== undefined);
  const { node } = archiver() ?? cluster.member();
  const report = await scheduler.until(node.archives.run(target, "drill")) as DrillReport;
  equal(report.reason, undefined);
  ok(report.isPassed && report.keyCount > 0);
}

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof ShardError || error instanceof ArchiveError)) throw error;
}

Deno.test(
  "drill() finds the same state, whatever was written and whoever was killed before",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(300))) await live(seed);
  }),
);

Deno.test("drill() reports rising progress, starting before the download", async () => {
  await using driven = await archived();
  const reports: number[] = [];
  let earlyCount = 0;
  const reopen = () => {
    earlyCount = reports.length;
    return Promise.resolve(driven.work.store);
  };
  await drill({ ...driven.work, reopen }, ({ doneBytes }) => reports.push(doneBytes));
  ok(earlyCount > 0 && reports.length > 2 * earlyCount);
  deepEqual(reports, reports.toSorted((left, right) => left - right));
});
