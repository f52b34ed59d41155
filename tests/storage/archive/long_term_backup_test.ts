import { deepEqual, equal, rejects } from "node:assert/strict";
import { fetchRoute } from "../../../storage/archive/archive_route.ts";
import { createLongTermBackup } from "../../../storage/archive/long_term_backup.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { listRestorePoints } from "../../../storage/archive/restore_points.ts";
import { putTimelineRecord } from "../../../storage/archive/timeline.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { verifyArchive } from "../../../storage/archive/verify.ts";
import { drain, folder, TestArchive, write } from "./archive_fixture.ts";

const timeline = folder.slice(0, -1);
const writes = [write("ka", 2, "2"), write("kb", 4, "4"), write("ka", 7), write("kc", 12, "12")];

async function filled(): Promise<TestArchive> {
  const archive = new TestArchive();
  await putTimelineRecord(archive.store, {
    name: timeline,
    beganAt: 1,
    clusterId: "ab",
    reason: "new",
  });
  await archive.backup({ from: 0, to: 5, job: "a1" }, [{ level: 1, writes: writes.slice(0, 2) }]);
  await archive.backup({ from: 5, to: 10, job: "b2" }, [{ level: 1, writes: [writes[2]] }]);
  for (const [from, to] of [[4, 10], [10, 15]]) await archive.log(from, to, writes);
  return archive;
}

function failsWith(code: string): (error: unknown) => boolean {
  return (error) => error instanceof ArchiveError && error.code === code;
}

Deno.test("createLongTermBackup() keeps all that a restore needs, though everything else is gone", async () => {
  const archive = await filled();
  const { store, scratch, clock } = archive;
  const kept = await createLongTermBackup({ ...archive, timeline, name: "year", version: 12 });
  equal(kept.folder, `${folder}kept/year/`);
  deepEqual(await listRestorePoints(store, kept.folder), [{ name: "year", version: 12 }]);
  for (const { name } of await store.list("")) {
    if (!name.startsWith(kept.folder)) await store.delete(name);
  }
  const followed = await fetchRoute({ store, folder: kept.folder, from: 0, to: 12 }, { scratch });
  equal(followed.reached, 12);
  const merge = await SegmentMerge.open(followed.steps, { scratch, clock, keeps: "newest" });
  deepEqual(drain(merge), ["ka@7=-", "kb@4=4", "kc@12=12"]);
  await followed.remove();
  const { problems, lastGood } = await verifyArchive({
    ...archive,
    timeline: `${timeline}/kept/year`,
  });
  deepEqual([problems, lastGood], [[], 15]);
});

Deno.test("createLongTermBackup() takes another way around a piece that is damaged", async () => {
  const archive = await filled();
  const { store } = archive;
  const damaged = segmentName({ folder, from: 5, to: 10, job: "b2" });
  await store.put(`${damaged}0-000001.sst`, new Uint8Array(9));
  const kept = await createLongTermBackup({ ...archive, timeline, name: "year", version: 10 });
  const names = (await store.list(kept.folder)).map(({ name }) => name.slice(kept.folder.length));
  deepEqual(names.filter((name) => name.includes("-b2/")), [], "no half of a backup is kept");
  equal(names.filter((name) => name.startsWith("log/")).length, 1);
  const log = segmentName({ folder, from: 4, to: 10, job: undefined });
  await store.delete(log);
  await rejects(
    createLongTermBackup({ ...archive, timeline, name: "other", version: 10 }),
    failsWith("not_covered"),
  );
  deepEqual(await listRestorePoints(store, `${folder}kept/other/`), []);
});

Deno.test("createLongTermBackup() goes on after a failure, and never gives a name to another moment", async () => {
  const archive = await filled();
  const { store } = archive;
  const put = store.put.bind(store);
  let count = 0;
  store.put = async (name, bytes) => {
    if (++count === 3) throw new ArchiveError("store_unavailable", "away");
    await put(name, bytes);
  };
  await rejects(
    createLongTermBackup({ ...archive, timeline, name: "year", version: 15 }),
    failsWith("store_unavailable"),
  );
  deepEqual(await listRestorePoints(store, `${folder}kept/year/`), [], "it is not kept yet");
  equal(
    (await createLongTermBackup({ ...archive, timeline, name: "year", version: 15 })).folder,
    `${folder}kept/year/`,
  );
  await rejects(
    createLongTermBackup({ ...archive, timeline, name: "year", version: 14 }),
    failsWith("invalid_archive"),
  );
  await rejects(
    createLongTermBackup({ ...archive, timeline, name: "a/b", version: 15 }),
    failsWith("invalid_archive"),
  );
  await rejects(
    createLongTermBackup({ ...archive, timeline, name: "late", version: 16 }),
    failsWith("not_covered"),
  );
});

Deno.test("createLongTermBackup() finds the log though it is gathered while a backup is copied", async () => {
  const archive = await filled();
  const { store } = archive;
  const { copy } = store;
  store.copy = async (name, target) => {
    if (name.endsWith("manifest.json")) {
      await archive.log(4, 15, writes);
      await store.delete(segmentName({ folder, from: 10, to: 15, job: undefined }));
    }
    await copy?.call(store, name, target);
  };
  equal(
    (await createLongTermBackup({ ...archive, timeline, name: "year", version: 12 })).folder,
    `${folder}kept/year/`,
  );
});

Deno.test("createLongTermBackup() adds nothing to a kept moment whose note is damaged", async () => {
  const archive = await filled();
  const kept = await createLongTermBackup({ ...archive, timeline, name: "year", version: 5 });
  await archive.store.put(`${kept.folder}point/year`, new Uint8Array(2));
  const before = await archive.store.list(kept.folder);
  await rejects(createLongTermBackup({ ...archive, timeline, name: "year", version: 15 }), {
    code: "object_damaged",
  });
  deepEqual(await archive.store.list(kept.folder), before);
});
