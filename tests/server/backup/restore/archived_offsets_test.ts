import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import {
  OffsetLog,
  versionOfWallTime,
} from "../../../../server/backup/restore/archived_offsets.ts";
import { takeBaseBackup } from "../../../../server/backup/archiving/base_backup.ts";
import { placeTime } from "../../../../server/cli/backup/archive_clock.ts";
import { findMoment } from "../../../../server/cli/backup/archive_moment.ts";
import type { TimelineInventory } from "../../../../server/node/mod.ts";
import { timeText, versionstampText } from "../../../../server/formats/times.ts";
import { versionOfMoment } from "../../../../server/formats/wall_times.ts";
import { givenMoment } from "../../../../server/formats/fields.ts";
import { withSelectedLogs } from "../../../../storage/mod.ts";
import { ArchivedCluster } from "../archive_fixture.ts";
import { DrivenArchive } from "../driven_archive.ts";

const yearMs = 31_536_000_000;

/** Writes two versions two seconds apart. Returns them, and the true time between them. */
async function writeAround(cluster: ArchivedCluster) {
  const put = async () => Number((await cluster.put("k", "1")).split("@")[1]);
  const good = await put();
  await cluster.run(1_000);
  const time = Math.floor(cluster.member().clock.steadyMicros / 1_000) * 1_000;
  await cluster.run(1_000);
  const bad = await put();
  const isRight = (version = 0) => good <= version && version < bad;
  return { good, bad, time, text: timeText(time), isRight };
}

/** Returns the timeline as if a full backup made it restorable from a version on. */
function timelineOf(
  cluster: ArchivedCluster,
  from: number,
): Pick<TimelineInventory, "folder" | "restorableSpans"> {
  const folder = `${cluster.state().past}/`;
  const restorableSpans = [{ from, to: cluster.member().node.database.versionNow }];
  return { folder, restorableSpans };
}

async function openWrong(names: readonly string[], clockAheadMs: number) {
  const cluster = ArchivedCluster.closed(names);
  await cluster.start(names.map((name) => [name, undefined]), { clockAheadMs });
  await cluster.shipping();
  const correct = async () => {
    for (const { clock } of cluster.members.values()) clock.jump(-clockAheadMs);
    await cluster.run(3_000);
  };
  return { cluster, correct };
}

for (
  const [names, aheadMs] of [
    [["a"], -8_000],
    [["a"], 8_000],
    [["a"], yearMs],
    [["a"], -yearMs],
    [["a", "b", "c"], -8_000],
    [["a", "b", "c"], yearMs],
  ] as const
) {
  // Guarantee: BAK-2
  Deno.test(`Times are translated after ${names.length} clocks were ${aheadMs} ms ahead`, async () => {
    const opened = await openWrong(names, aheadMs);
    await using cluster = opened.cluster;
    const { good: first } = await writeAround(cluster);
    await opened.correct();
    const { time, text, isRight } = await writeAround(cluster);
    for (const { node } of cluster.members.values()) {
      ok(isRight(versionOfMoment(text, node)));
      ok(isRight(versionOfMoment("1s ago", node)));
    }
    await cluster.run(2_000);
    const past = timelineOf(cluster, first);
    const { version, clockNote = "" } = await placeTime(cluster.store, past, {
      text,
      version: time,
    });
    ok(isRight(version));
    match(clockNote, new RegExp(`clock was changed.*${versionstampText(version)}`));
    const stamp = { text: versionstampText(first), version: first };
    deepEqual(await placeTime(cluster.store, past, stamp), { version: first });
  });
}

Deno.test("A time before a correction is ambiguous, also after a restart", async () => {
  const opened = await openWrong(["a"], -8_000);
  await using cluster = opened.cluster;
  const { good: first } = await writeAround(cluster);
  const before = await writeAround(cluster);
  await cluster.run(10_000);
  await opened.correct();
  const after = await writeAround(cluster);
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.run(3_000);
  const latest = await writeAround(cluster);
  const { node } = cluster.member();
  throws(() => versionOfMoment(before.text, node), { code: "invalid_request" });
  throws(() => versionOfMoment(timeText(after.bad - after.bad % 1_000 + 1), node), /Ambiguous/);
  for (const { text, isRight } of [after, latest]) ok(isRight(versionOfMoment(text, node)));
  const asked = { text: before.text, version: before.time };
  const { version, clockNote = "" } = await placeTime(
    cluster.store,
    timelineOf(cluster, first),
    asked,
  );
  ok(before.isRight(version));
  match(clockNote, /versionstamp .* or versionstamp/);
  await rejects(findMoment({ store: cluster.store, target: "s3://backup" }, before.text), {
    code: "not_covered",
    message: new RegExp(`ambiguous.*${versionstampText(version)}`),
  });
});

Deno.test("Nothing is recorded or translated while the clocks are right", async () => {
  await using cluster = await ArchivedCluster.open();
  await cluster.shipping();
  const { time } = await writeAround(cluster);
  equal(cluster.member().node.timeScale(), undefined);
  deepEqual(await cluster.store.list(`${cluster.state().past}/clock/`), []);
  equal(await versionOfWallTime(cluster.store, { wallMicros: time }), time);
});

for (const aheadMs of [-yearMs, 60_000]) {
  Deno.test(`Stopping the cluster for a minute removes an offset of ${aheadMs} ms`, async () => {
    const opened = await openWrong(["a"], aheadMs);
    await using cluster = opened.cluster;
    await opened.correct();
    await cluster.put("k", "1");
    const image = cluster.kill("a");
    await cluster.run(61_000);
    await cluster.start([["a", image]]);
    const { good, bad, time, text, isRight } = await writeAround(cluster);
    ok(good < time && time < bad);
    ok(isRight(versionOfMoment(text, cluster.member().node)));
  });
}

for (const stepMs of [-3_600_000, 3_600_000]) {
  for (const wrongMs of [3_000, 20_000, 35_000, 70_000]) {
    Deno.test(`A step of ${stepMs} ms that is undone after ${wrongMs} ms leaves earlier times as they are`, async () => {
      await using cluster = await ArchivedCluster.open();
      await cluster.shipping();
      const { time, text } = await writeAround(cluster);
      const { clock, node } = cluster.member();
      clock.jump(stepMs);
      await cluster.run(wrongMs);
      clock.jump(-stepMs);
      await cluster.run(3_000);
      const placed = await placeTime(cluster.store, timelineOf(cluster, 0), {
        text,
        version: time,
      });
      deepEqual(placed, { version: time });
      equal(versionOfMoment(text, node), time);
    });
  }
}

for (const stepMs of [-3_600_000, 3_600_000]) {
  Deno.test(`A step of ${stepMs} ms that is undone during a restart does not move earlier targets`, async () => {
    await using cluster = await ArchivedCluster.open();
    await cluster.shipping();
    const { time, text } = await writeAround(cluster);
    cluster.member().clock.jump(stepMs);
    await cluster.run(5_000);
    const image = cluster.kill("a");
    await cluster.run(5_000);
    await cluster.start([["a", image]]);
    await cluster.run(3_000);
    const store = await withSelectedLogs(cluster.store);
    equal((await placeTime(store, timelineOf(cluster, 0), { text, version: time })).version, time);
  });
}

Deno.test("The clock of a clone does not move the recovery targets of the original", async () => {
  await using production = await ArchivedCluster.open();
  await production.shipping();
  const { good: first } = await writeAround(production);
  const { store } = production;
  await using clone = ArchivedCluster.closed(["a"], { store });
  await clone.run(production.world.scheduler.nowMs);
  await clone.start([["a", production.member().disk.image.fork()]], { clockAheadMs: -8_000 });
  await clone.run(5_000);
  ok(clone.member().node.timeScale() !== undefined);
  await production.run(10_000);
  const { time, text } = await writeAround(production);
  await production.run(10_000);
  const past = timelineOf(production, first);
  const placed = await placeTime(await withSelectedLogs(store), past, { text, version: time });
  deepEqual(placed, { version: time });
});

Deno.test("A step right after a restart is archived at once, and later in the timeline", async () => {
  const opened = await openWrong(["a"], -8_000);
  await using cluster = opened.cluster;
  const { good: first } = await writeAround(cluster);
  await cluster.start([["a", cluster.kill("a")]], { clockAheadMs: -8_000 });
  await cluster.run(2_000);
  await opened.correct();
  const { time, text, isRight } = await writeAround(cluster);
  await cluster.run(2_000);
  equal(cluster.figures().phase, "watching");
  const [past, asked] = [timelineOf(cluster, first), { text, version: time }];
  ok(isRight((await placeTime(await withSelectedLogs(cluster.store), past, asked)).version));
  await cluster.shipping();
  await cluster.run(2_000);
  ok(isRight((await placeTime(cluster.store, past, asked)).version));
});

Deno.test("A precise target that is both a commit time and a wall time is ambiguous", async () => {
  await using driven = await DrivenArchive.open();
  const [past, offsetMicros] = ["past-00000000", 8_000_000];
  await driven.churn("a");
  const { to: first } = await takeBaseBackup(driven.work, {
    bytesPerSecond: 0,
    onProgress: () => {},
  });
  const samples = [{ version: first - 1, offsetMicros }];
  await new OffsetLog().write(driven.store, `${past}/`, samples);
  await driven.clock.sleep(20_000);
  driven.write("b");
  await driven.work.archived(driven.replicas[0].lastVersion);
  const resolve = (micros: number) => {
    const given = givenMoment.parse(timeText(micros));
    ok(given?.isTime);
    return versionOfWallTime(driven.store, { ...given, wallMicros: given.micros, timeline: past });
  };
  const time = first - first % 1_000 + 1_000_000;
  ok(await resolve(time) > time + 7_000_000);
  await rejects(resolve(time + 1), /Ambiguous time/);
});
