import { deepEqual, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import {
  deletePast,
  deletePoint,
  getPoint,
  hasPast,
  type Past,
  pasts,
  points,
  putPast,
  putPoint,
} from "../../../storage/archive/past.ts";
import { SealedStore } from "../../../storage/archive/sealed_store.ts";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const past = (name: string, beganAt: number): Past => {
  return { name, beganAt, clusterId: "ab", reason: "new" };
};

function failsWith(code: string): (error: unknown) => boolean {
  return (error) => error instanceof ArchiveError && error.code === code;
}

Deno.test("pasts() returns the newest first, whatever their names", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  deepEqual(await pasts(store), []);
  for (const each of [past("b", 1), past("a", 3), past("c", 2)]) await putPast(store, each);
  deepEqual(await pasts(store), [past("a", 3), past("c", 2), past("b", 1)]);
  await deletePast(store, "c");
  deepEqual((await pasts(store)).map(({ name }) => name), ["a", "b"]);
});

Deno.test("putPoint() never moves a name to another version", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putPoint(store, "a/", { name: "before-upgrade", version: 7 });
  await putPoint(store, "a/", { name: "before-upgrade", version: 7 });
  const moved = putPoint(store, "a/", { name: "before-upgrade", version: 8 });
  await rejects(moved, failsWith("invalid_archive"));
  for (const name of ["", "a/b", "..", "a b", "é"]) {
    await rejects(putPoint(store, "a/", { name, version: 7 }), failsWith("invalid_archive"), name);
  }
  deepEqual(await points(store, "a/"), [{ name: "before-upgrade", version: 7 }]);
  deepEqual(await points(store, "b/"), []);
});

Deno.test("pasts() keeps a past whose note is damaged, at the second of its name", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  const days = [1, 2, 3].map((day) =>
    past(`2026120${day}T030000-ab`, Date.UTC(2026, 11, day, 3) * 1_000)
  );
  for (const each of days) await putPast(store, each);
  await store.put(`past/${days[1].name}.json`, new Uint8Array(3));
  deepEqual((await pasts(store)).map(({ name }) => name), days.map(({ name }) => name).reverse());
  deepEqual(await Promise.all(days.map(({ name }) => hasPast(store, name))), [true, false, true]);
});

Deno.test("getPoint() refuses a damaged point, which can be deleted and hides no other", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  for (const name of ["x", "y"]) await putPoint(store, "a/", { name, version: 7 });
  const text = new TextDecoder().decode(await store.get("a/point/x"));
  await store.put("a/point/x", new TextEncoder().encode(text.replace(":7", ":6")));
  await rejects(getPoint(store, "a/", "x"), failsWith("object_damaged"));
  deepEqual(await points(store, "a/"), [{ name: "y", version: 7 }]);
  deepEqual([await deletePoint(store, "a/", "x"), await deletePoint(store, "a/", "x")], [
    true,
    false,
  ]);
  deepEqual(await getPoint(store, "a/", "x"), undefined);
});

Deno.test("hasPast() does not take a plain archive for a damaged one, if it is opened with a key", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  await putPast(store, past("a", 1));
  const sealed = new SealedStore(store, {
    keys: [{ id: "k1", bytes: new Uint8Array(32) }],
    random: new SeededRandom(1),
    clock: new SystemClock(),
  });
  await rejects(hasPast(sealed, "a"), /not encrypted/);
  await rejects(pasts(sealed), /not encrypted/);
});
