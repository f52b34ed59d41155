import { deepEqual, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import {
  deleteRestorePoint,
  getRestorePoint,
  listRestorePoints,
  putRestorePoint,
} from "../../../storage/archive/restore_points.ts";
import {
  deleteTimelineRecord,
  hasTimelineRecord,
  listTimelineRecords,
  putTimelineRecord,
  type TimelineRecord,
} from "../../../storage/archive/timeline.ts";
import { EncryptedStore } from "../../../storage/archive/encrypted_store.ts";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const past = (name: string, beganAt: number): TimelineRecord => {
  return { name, beganAt, clusterId: "ab", reason: "new" };
};

function failsWith(code: string): (error: unknown) => boolean {
  return (error) => error instanceof ArchiveError && error.code === code;
}

Deno.test("listTimelineRecords() returns the newest first, whatever their names", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  deepEqual(await listTimelineRecords(store), []);
  for (const each of [past("b", 1), past("a", 3), past("c", 2)]) {
    await putTimelineRecord(store, each);
  }
  deepEqual(await listTimelineRecords(store), [past("a", 3), past("c", 2), past("b", 1)]);
  await deleteTimelineRecord(store, "c");
  deepEqual((await listTimelineRecords(store)).map(({ name }) => name), ["a", "b"]);
});

Deno.test("putRestorePoint() never moves a name to another version", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putRestorePoint(store, "a/", { name: "before-upgrade", version: 7 });
  await putRestorePoint(store, "a/", { name: "before-upgrade", version: 7 });
  const moved = putRestorePoint(store, "a/", { name: "before-upgrade", version: 8 });
  await rejects(moved, failsWith("invalid_archive"));
  for (const name of ["", "a/b", "..", "a b", "é"]) {
    await rejects(
      putRestorePoint(store, "a/", { name, version: 7 }),
      failsWith("invalid_archive"),
      name,
    );
  }
  deepEqual(await listRestorePoints(store, "a/"), [{ name: "before-upgrade", version: 7 }]);
  deepEqual(await listRestorePoints(store, "b/"), []);
});

Deno.test("listTimelineRecords() keeps a past whose note is damaged, at the second of its name", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  const days = [1, 2, 3].map((day) =>
    past(`2026120${day}T030000-ab`, Date.UTC(2026, 11, day, 3) * 1_000)
  );
  for (const each of days) await putTimelineRecord(store, each);
  await store.put(`past/${days[1].name}.json`, new Uint8Array(3));
  deepEqual(
    (await listTimelineRecords(store)).map(({ name }) => name),
    days.map(({ name }) => name).reverse(),
  );
  deepEqual(await Promise.all(days.map(({ name }) => hasTimelineRecord(store, name))), [
    true,
    false,
    true,
  ]);
});

Deno.test("getRestorePoint() refuses a damaged point, which can be deleted and hides no other", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  for (const name of ["x", "y"]) await putRestorePoint(store, "a/", { name, version: 7 });
  const text = new TextDecoder().decode(await store.get("a/point/x"));
  await store.put("a/point/x", new TextEncoder().encode(text.replace(":7", ":6")));
  await rejects(getRestorePoint(store, "a/", "x"), failsWith("object_damaged"));
  deepEqual(await listRestorePoints(store, "a/"), [{ name: "y", version: 7 }]);
  deepEqual([
    await deleteRestorePoint(store, "a/", "x"),
    await deleteRestorePoint(store, "a/", "x"),
  ], [
    true,
    false,
  ]);
  deepEqual(await getRestorePoint(store, "a/", "x"), undefined);
});

Deno.test("hasTimelineRecord() does not take a plain archive for a damaged one, if it is opened with a key", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putTimelineRecord(store, past("a", 1));
  const sealed = new EncryptedStore(store, {
    keys: [{ id: "k1", bytes: new Uint8Array(32) }],
    random: new SeededRandom(1),
    clock: new SystemClock(),
  });
  await rejects(hasTimelineRecord(sealed, "a"), /not encrypted/);
  await rejects(listTimelineRecords(sealed), /not encrypted/);
});
