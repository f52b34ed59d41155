import { deepEqual, equal } from "node:assert/strict";
import { fetchRoute } from "../../../storage/archive/archive_route.ts";
import { LogConsolidator } from "../../../storage/archive/consolidation.ts";
import { takeIncrementalBackup } from "../../../storage/archive/incremental_backup.ts";
import { type Segment, segmentName, segmentsIn } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import type { SegmentWrite } from "../../../storage/archive/log_segment.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { drain, folder, inOrder, newestOf, TestArchive, textOf, write } from "./archive_fixture.ts";
import * as fc from "../../support/fast_check.ts";

/** A clock whose time a test moves. */
class MovedClock extends SystemClock {
  aheadMs = 0;

  override monotonicMs(): number {
    return super.monotonicMs() + this.aheadMs;
  }
}

const hourMs = 3_600_000;

async function logOf(archive: TestArchive): Promise<string[]> {
  const names = (await archive.store.list(`${folder}log/`)).map(({ name }) => name);
  return segmentsIn(names).map(({ from, to }) => `${from}-${to}`).sort();
}

/** Returns what a route leads to, as `textOf` does. */
async function restored(archive: TestArchive, to: number, keeps: "newest" | "all" = "newest") {
  const { store, scratch, clock } = archive;
  const from = keeps === "all" ? 1 : 0;
  const followed = await fetchRoute({ store, folder, from, to }, { scratch });
  equal(followed.reached, to);
  const found = drain(await SegmentMerge.open(followed.steps, { scratch, clock, keeps }));
  await followed.remove();
  return found;
}

Deno.test("LogConsolidator makes one piece of many, and deletes those an hour later only", async () => {
  const archive = new TestArchive();
  const all = [write("ka", 2, "2"), write("ka", 3, "3"), write("ka", 5), write("kb", 9, "9")];
  for (const [from, to] of [[1, 2], [2, 4], [3, 6], [8, 9], [9, 11]]) {
    await archive.log(from, to, all);
  }
  const clock = new MovedClock();
  const gatherer = new LogConsolidator({ ...archive, folder, clock });
  const first = await gatherer.run({ position: 9 });
  deepEqual(first, []);
  deepEqual(await logOf(archive), ["1-2", "1-6", "2-4", "3-6", "8-9", "9-11"], "no gap is closed");
  clock.aheadMs = hourMs;
  await gatherer.run({ position: 9 });
  equal((await logOf(archive)).length, 6, "seen for the first time");
  clock.aheadMs = 2 * hourMs;
  await gatherer.run({ position: 9 });
  deepEqual(await logOf(archive), ["1-6", "8-9", "9-11"]);
  deepEqual(await restored(archive, 6, "all"), ["ka@5=-", "ka@3=3", "ka@2=2"]);
  deepEqual(archive.disk.list(archive.scratch.directory), []);
});

Deno.test("LogConsolidator keeps its pieces within a given size", async () => {
  const archive = new TestArchive();
  const all = [2, 3, 4, 5].map((version) => write("ka", version, `${version}`));
  for (const from of [1, 2, 3, 4]) await archive.log(from, from + 1, all);
  const [{ sizeBytes }] = await archive.store.list(`${folder}log/`);
  await new LogConsolidator({ ...archive, folder, sizeBytesMax: 2.5 * sizeBytes }).run({
    position: 5,
  });
  deepEqual(await logOf(archive), ["1-2", "1-3", "2-3", "3-4", "3-5", "4-5"]);
  deepEqual(await restored(archive, 5, "all"), ["ka@5=5", "ka@4=4", "ka@3=3", "ka@2=2"]);
});

Deno.test("LogConsolidator deletes nothing whose replacement cannot be read, and makes that anew", async () => {
  const archive = new TestArchive();
  const all = [write("ka", 2, "2"), write("ka", 3, "3")];
  const clock = new MovedClock();
  const gatherer = new LogConsolidator({ ...archive, folder, clock });
  for (const [from, to] of [[1, 2], [2, 4]]) await archive.log(from, to, all);
  await gatherer.run({ position: 4 });
  await gatherer.run({ position: 4 });
  const whole: Segment = { folder, from: 1, to: 4, job: undefined };
  await archive.store.put(segmentName(whole), new Uint8Array(99));
  clock.aheadMs = hourMs;
  equal((await gatherer.run({ position: 4 })).length, 1);
  deepEqual(await logOf(archive), ["1-2", "1-4", "2-4"]);
  deepEqual(await gatherer.run({ position: 4 }), []);
  deepEqual(await logOf(archive), ["1-4"]);
  deepEqual(await restored(archive, 4, "all"), ["ka@3=3", "ka@2=2"]);
});

Deno.test("LogConsolidator leaves out a damaged piece, and gathers around it", async () => {
  const archive = new TestArchive();
  const segments = [];
  for (let to = 2; to < 8; to++) segments.push(await archive.log(to - 1, to, []));
  await archive.store.put(segmentName(segments[2]), new Uint8Array(99));
  const gatherer = new LogConsolidator({ ...archive, folder });
  equal((await gatherer.run({ position: 7 })).length, 1);
  deepEqual(
    (await logOf(archive)).filter((name) => !/^(\d)-(\d)$/.test(name) || +name[2] - +name[0] > 1),
    [
      "1-3",
      "4-7",
    ],
  );
});

Deno.test("LogConsolidator does not report segments that expire during its run", async () => {
  const archive = new TestArchive();
  const { store } = archive;
  const segments: Segment[] = [];
  for (let to = 2; to < 8; to++) segments.push(await archive.log(to - 1, to, []));
  const get = store.get.bind(store);
  store.get = async (name) => {
    for (const expired of segments.slice(0, 3)) await store.delete(segmentName(expired));
    return await get(name);
  };
  deepEqual(await new LogConsolidator({ ...archive, folder }).run({ position: 7 }), []);
  deepEqual(await logOf(archive), ["4-5", "4-7", "5-6", "6-7"]);
});

Deno.test("every version can be restored, however often the log is gathered and backed up", async () => {
  const writes = fc.array(
    fc.record({
      key: fc.constantFrom("ka", "kb", "kc", "kd"),
      version: fc.integer({ min: 2, max: 30 }),
      isDelete: fc.boolean(),
    }),
    { maxLength: 40, size: "max" },
  ).map((list) =>
    inOrder(
      list.map(({ key, version, isDelete }) =>
        write(key, version, isDelete ? undefined : `${version}`)
      ),
    )
  );
  const job = fc.constantFrom("gather", "gather", "incremental", "differential", "ship", "hour");
  const jobs = fc.array(fc.tuple(job, fc.integer({ min: 1, max: 6 })), {
    minLength: 4,
    size: "max",
    maxLength: 14,
  });
  await fc.assert(
    fc.property(writes, jobs, async (all, jobs) => {
      const archive = new TestArchive();
      const clock = new MovedClock();
      const gatherer = new LogConsolidator({ ...archive, folder, clock });
      // As large as a log may be: else each backup becomes a full one.
      const padding = { tree: 1, level: 1, writes: [write("r", 1, "x".repeat(99_999))] };
      await archive.backup({ from: 0, to: 1 }, [padding, {
        level: 0,
        writes: [write("ka", 1, "1")],
      }]);
      const truth: SegmentWrite[] = [write("ka", 1, "1"), ...all];
      let position = 1;
      for (const [index, [job, length]] of jobs.entries()) {
        if (job === "hour") clock.aheadMs += hourMs;
        else if (job === "gather") await gatherer.run({ position });
        else if (job === "ship") {
          const to = Math.min(30, position + length);
          if (to === position) continue;
          await archive.log(Math.max(1, position - length % 3), to, all);
          position = to;
        } else {
          const made = await takeIncrementalBackup({
            ...archive,
            folder,
            clock,
            kind: job,
            job: `j${index}`,
            position,
          });
          equal(made?.fallbackReason, undefined);
        }
        for (let to = 1; to <= position; to++) {
          deepEqual(await restored(archive, to), newestOf(truth, 0, to).map(textOf), `at ${to}`);
        }
      }
      deepEqual(archive.disk.list(archive.scratch.directory), []);
      equal(archive.disk.openFileCount, 0);
    }),
    { numRuns: 25 },
  );
});
