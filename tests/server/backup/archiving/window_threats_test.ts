import { deepEqual, match, ok } from "node:assert/strict";
import {
  findLostLog,
  type WindowFacts,
  windowThreats,
} from "../../../../server/backup/archiving/window_threats.ts";
import { readInventory, segmentName } from "../../../../storage/mod.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";
import { a, BranchedArchive, start } from "../branched_archive.ts";
import { withOffline } from "../offline_store.ts";

const dayMs = 86_400_000;
const schedule = {
  keepMs: 30 * dayMs,
  keepFullCount: 1,
  bytesPerSecond: 0,
  full: (ms: number): number => ms + 7 * dayMs,
};

Deno.test("a lifecycle rule is a threat unless it outlasts the backup that the window needs", () => {
  const isThreat = (days: number, facts: Partial<WindowFacts> = {}): boolean =>
    windowThreats({
      schedule,
      nowMs: 0,
      lifecycleRule: { id: "", lifetimeMs: days * dayMs },
      ...facts,
    }).length > 0;
  deepEqual([3, 31, 37].map((days) => isThreat(days)), [true, true, false]);
  const others = [{ keepMs: null }, { keepFullCount: 10 }, { full: undefined }];
  deepEqual(others.map((other) => isThreat(60, { schedule: { ...schedule, ...other } })), [
    true,
    true,
    false,
  ]);
  deepEqual(isThreat(3_650, { hasKeptBackups: true }), true);
});

Deno.test("an unreadable object is a threat only while the window needs it", async () => {
  const archive = await BranchedArchive.create();
  await archive.store.put(
    `${segmentName(await archive.addBase(a, 20, [5]))}verified`,
    new Uint8Array(),
  );
  const [cold] = await readInventory(withOffline(archive.store, /000010-0-/));
  const [timeline] = await readInventory(archive.store);
  for (
    const facts of [
      { timeline: cold },
      { timeline, damage: { version: start + 15, reason: "checksum" } },
    ]
  ) {
    const after = (days: number): string[] =>
      windowThreats({ ...facts, schedule, nowMs: start / 1_000 + days * dayMs });
    match(after(29).join(), /unreadable/);
    deepEqual(after(31), []);
  }
});

Deno.test("findLostLog() ignores a log that has expired, or has yet to reach a backup", async () => {
  const [timeline] = await readInventory((await BranchedArchive.create()).store);
  const restorableSpans = [[1, 1], [2, 2], [3, 5], [6, 8], [9, 9]].map(([from, to]) => ({
    from,
    to,
  }));
  deepEqual(findLostLog({ ...timeline, restorableSpans, logEnd: 8 }, 0), [{ from: 5, to: 6 }]);
});

Deno.test("a lost segment is a threat until it is put back, but a discarded backlog is none", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { backlogBytesMax: 100_000 });
  const { store, world: { scheduler } } = cluster;
  const { archives } = cluster.member().node;
  const writeAndBackUp = async (count: number): Promise<void> => {
    for (let index = 0; index < count; index++) {
      await cluster.put("k", String(index).repeat(8_000));
      await cluster.run(1_000);
    }
    store.isAway = false;
    await cluster.run(20_000);
    await scheduler.until(archives.run(target, "full"));
    await cluster.put("k", "");
    await cluster.run(2_000);
  };
  const threats = async (): Promise<string> => {
    await scheduler.until(archives.reassess(target));
    await cluster.run(130_000);
    return archives.threats(target).join();
  };
  await writeAndBackUp(1);
  store.isAway = true;
  await writeAndBackUp(30);
  ok(cluster.figures().gapCount > 0);
  deepEqual(await threats(), "");

  await writeAndBackUp(5);
  const lost = segmentName((await store.segments(cluster.state().past)).slice(-4)[0]);
  const bytes = await store.get(lost);
  ok(bytes !== undefined);
  await store.delete(lost);
  match(await threats(), /log segments are missing/);
  await store.put(lost, bytes);
  deepEqual(await threats(), "");
});

Deno.test("the result of a verification outlasts the archiver", async () => {
  await using cluster = await ArchivedCluster.open([..."abc"]);
  let archiver = await cluster.shipping();
  await cluster.run(5_000);
  const version = archiver.node.database.versionNow;
  for (const damage of [{ version, reason: "checksum" }, undefined]) {
    const { name, node, scheduler } = archiver;
    await scheduler.until(node.archives.findLosses(target, { untracked: damage }));
    const image = cluster.kill(name);
    archiver = await cluster.shipping();
    await cluster.start([[name, image]]);
    await cluster.run(5_000);
    match(archiver.node.archives.threats(target).join(), damage ? /checksum/ : /^$/);
  }
});
