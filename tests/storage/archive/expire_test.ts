import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { dropTimeline } from "../../../storage/archive/timeline_objects.ts";
import { expireTimelines } from "../../../storage/archive/expire.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/archive/object_store.ts";
import { listTimelineRecords, putTimelineRecord } from "../../../storage/archive/timeline.ts";
import {
  parseSegmentName,
  type Segment,
  segmentName,
  segmentsIn,
} from "../../../storage/archive/segment.ts";
import { restorableSpansOf } from "../../../storage/archive/restorable_spans.ts";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { FaultyStore } from "../../support/faulty_store.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import * as fc from "../../support/fast_check.ts";
import { putPieces } from "./empty_segments.ts";

const timeline = "19700101T000000-00000001";
const folder = `${timeline}/`;
const clock = new SystemClock();

const log = (from: number, to: number): Segment => ({ folder, from, to, job: undefined });
const backup = (from: number, to: number, job = "a1"): Segment => ({ folder, from, to, job });

async function storeWith(segments: readonly Segment[], unread?: readonly Segment[]) {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putTimelineRecord(store, { name: timeline, beganAt: 1, clusterId: "ab", reason: "new" });
  await putPieces(store, segments, unread);
  return store;
}

/** Returns the pieces that are left, as `from-to`, backups with their job. */
async function left(store: ObjectStore): Promise<string[]> {
  const names = (await store.list(folder)).map(({ name }) => name);
  return segmentsIn(names).map(({ from, to, job }) => `${from}-${to}${job ?? ""}`).sort();
}

/** Versions of these tests are microseconds. */
const policy = (micros: number, keepFullCount = 0) => ({
  clock,
  keepMs: micros / 1_000,
  keepFullCount,
});

Deno.test("expireTimelines() keeps what the window's start needs, and deletes all before it", async () => {
  const segments = [
    ...[
      backup(0, 10),
      backup(10, 15),
      backup(0, 20),
      backup(15, 22),
      backup(20, 25),
      backup(25, 30),
    ],
    ...[log(1, 12), log(12, 21), log(21, 25), log(25, 28), log(28, 40)],
  ];
  const store = await storeWith(segments);
  const dry = await expireTimelines({ store, ...policy(12), isDryRun: true });
  equal((await left(store)).length, segments.length, "a dry run deletes nothing");
  const outcome = await expireTimelines({ store, ...policy(12) });
  deepEqual(outcome, dry);
  deepEqual([outcome.start, outcome.reason], [25, undefined]);
  deepEqual(await left(store), ["0-20a1", "15-22a1", "20-25a1", "25-28", "25-30a1", "28-40"]);
  const names = (await store.list(folder)).map(({ name }) =>
    parseSegmentName(name)?.segment.to ?? 0
  );
  ok(Math.min(...names) >= 20, "no table of a deleted backup is left");
  const { deletedCount, reason } = await expireTimelines({ store, ...policy(12) });
  equal(deletedCount, 0);
  match(reason ?? "", /^nothing is older/);
});

Deno.test("expireTimelines() keeps as many full backups as it is told", async () => {
  const store = await storeWith([backup(0, 10), backup(0, 20), backup(0, 30), log(1, 40)]);
  match(
    (await expireTimelines({ store, ...policy(0, 4) })).reason ?? "",
    /is older than the data that must be retained/,
  );
  await expireTimelines({ store, ...policy(0, 2) });
  deepEqual(await left(store), ["0-20a1", "0-30a1", "1-40"]);
});

Deno.test("expireTimelines() keeps another full backup of the same version: another node may keep that one", async () => {
  const store = await storeWith([backup(0, 20, "a"), backup(0, 20, "b"), log(1, 40)]);
  await expireTimelines({ store, ...policy(5) });
  deepEqual(await left(store), ["0-20a", "0-20b", "1-40"]);
});

Deno.test("expireTimelines() relies on no backup that was not read back or lacks a table", async () => {
  const [old, unread, torn] = [backup(0, 10), backup(0, 20), backup(0, 25)];
  const segments = [old, unread, torn, log(1, 11), log(11, 40)];
  const store = await storeWith(segments, [unread]);
  await store.delete(`${segmentName(torn)}1.sst`);
  await expireTimelines({ store, ...policy(5) });
  equal((await left(store)).length, segments.length);
  await store.delete(`${segmentName(old)}verified`);
  await store.delete(`${segmentName(torn)}verified`);
  match((await expireTimelines({ store, ...policy(5) })).reason ?? "", /verify the archive/);
});

Deno.test("expireTimelines() counts from the newest moment, and from no moment that is to come", async () => {
  const dead = await storeWith([backup(0, 10), backup(0, 20), log(1, 22)]);
  await expireTimelines({ store: dead, ...policy(12) });
  equal((await left(dead)).length, 3, "the backups of a dead cluster stay");
  const nowMicros = clock.wallMicros();
  const yearMicros = 31_536_000_000_000;
  const segments = [backup(0, nowMicros - 200), backup(0, nowMicros - 100)];
  // The leap is over a day ago.
  const leapEnd = nowMicros + yearMicros - 100_000_000_000;
  const logs = [log(nowMicros - 300, leapEnd), log(leapEnd, nowMicros + yearMicros)];
  const ahead = await storeWith([...segments, ...logs]);
  const late = () => ({ ...policy(yearMicros / 2), store: ahead });
  await expireTimelines(late());
  equal((await left(ahead)).length, 4, "versions ran ahead by a year");
  // The clock here runs ahead as well, and the store's does not.
  const fast = Object.assign(new SystemClock(), { wallMicros: () => nowMicros + yearMicros });
  const store = Object.assign(ahead, { respondedAtMs: nowMicros / 1_000 });
  await expireTimelines({ ...late(), store, clock: fast });
  equal((await left(ahead)).length, 4, "the clock here ran ahead");
});

Deno.test("expireTimelines() believes a leap of time only a day later", async () => {
  const day = 86_400_000_000;
  const days = (from: number, to: number) =>
    Array.from({ length: to - from }, (_, at) => log((from + at) * day, (from + at + 1) * day));
  // A node has started with its clock a year ahead, and the schedule has made a backup.
  const before = [backup(0, day), backup(0, 5 * day), backup(0, 20 * day), ...days(1, 40)];
  const leap = [log(40 * day, 400 * day), backup(0, 400 * day)];
  const store = await storeWith([...before, ...leap]);
  equal((await expireTimelines({ store, ...policy(30 * day) })).start, 5 * day);
  match(
    (await expireTimelines({ store, ...policy(30 * day) })).reason ?? "",
    /the clock has jumped/,
  );
  await putPieces(store, days(400, 401));
  equal((await expireTimelines({ store, ...policy(30 * day) })).start, 20 * day);
});

Deno.test("expireTimelines() deletes the mark and the manifest of a backup before its tables", async () => {
  const store = await storeWith([backup(0, 10), backup(0, 20), log(1, 40)]);
  const deleted: string[] = [];
  const remove = store.delete.bind(store);
  store.delete = async (name) => {
    deleted.push(name.slice(name.lastIndexOf("/") + 1));
    await remove(name);
  };
  await expireTimelines({ store, ...policy(5) });
  deepEqual([...new Set(deleted)], ["verified", "manifest.json", "1.sst"]);
});

// Guarantee: BAK-3
Deno.test("expireTimelines() never takes a moment of the window, however often it runs, fails, and sees old listings", async () => {
  const span = fc.tuple(fc.integer({ min: 0, max: 28 }), fc.integer({ min: 1, max: 10 }));
  const segment = fc.tuple(span, fc.constantFrom("log", "full", "newer"), fc.constantFrom("a", "b"))
    .map(([[from, length], kind, job]) => {
      if (kind === "log") return log(from, from + length);
      return backup(kind === "full" ? 0 : from, from + length, job);
    });
  const segments = fc.uniqueArray(segment, { minLength: 3, maxLength: 14, selector: segmentName });
  const windows = fc.array(fc.tuple(fc.nat(20), fc.nat(3)), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(segments, windows, fc.nat(1_000), async (segments, windows, seed) => {
      const inner = await storeWith(segments.slice(0, -2));
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const random = new SeededRandom(seed);
      const store = new FaultyStore(inner, { random, clock, staleMs: 1_000 });
      // These are new: a listing may lack them.
      const late = putPieces(store, segments.slice(-2)).catch((error) => {
        if (!(error instanceof ArchiveError)) throw error;
      });
      await scheduler.until(late);
      const present = async () => segmentsIn((await inner.list(folder)).map(({ name }) => name));
      const before = await present();
      const runs = windows.map(async ([micros, keepFullCount]) => {
        for (let count = 0; count < 3; count++) {
          await expireTimelines({ store, ...policy(micros, keepFullCount) }).catch((error) => {
            if (!(error instanceof ArchiveError)) throw error;
          });
        }
      });
      await scheduler.until(Promise.all(runs));
      const newest = Math.max(...before.map(({ to }) => to));
      const start = newest - Math.min(...windows.map(([micros]) => micros));
      const after = restorableSpansOf(await present());
      const lost = restorableSpansOf(before).flatMap(({ from, to }) =>
        Array.from({ length: to - from + 1 }, (_, index) => from + index)
      ).filter((version) =>
        version >= start && !after.some(({ from, to }) => from <= version && version <= to)
      );
      deepEqual(lost, []);
    }),
    { numRuns: 300 },
  );
});

Deno.test("dropTimeline() deletes a past, but not what is kept of it, nor one that is in use", async () => {
  const store = await storeWith([backup(0, 10), log(1, 40)]);
  const kept = { ...backup(0, 10), folder: `${folder}kept/year/` };
  await putPieces(store, [kept]);
  await dropTimeline({ store, clock, timeline, isDryRun: true });
  equal((await listTimelineRecords(store)).length, 1);
  equal((await dropTimeline({ store, clock, timeline })).deletedCount, 4);
  deepEqual(await listTimelineRecords(store), []);
  const names = (await store.list("")).map(({ name }) => name);
  deepEqual(names.length, 3);
  ok(names.every((name) => name.startsWith(segmentName(kept))));
  await dropTimeline({ store, clock, timeline: `${timeline}/kept/year` });
  deepEqual(await store.list(""), []);
  await rejects(dropTimeline({ store, clock, timeline }), /it does not exist/);
  const inUse = await storeWith([log(1, clock.wallMicros())]);
  await rejects(dropTimeline({ store: inUse, clock, timeline }), /last ten minutes/);
});
