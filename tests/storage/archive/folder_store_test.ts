import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { DenoDisk, SeededRandom } from "../../../storage/env/mod.ts";
import { crashed, damageName, damages } from "../../sim/disk/disk_damage.ts";
import { FaultPlan } from "../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { PowerLossError } from "../../sim/time/scheduler.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { objectStoreSuite } from "../../suites/object_store_suite.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

objectStoreSuite("FolderStore in memory", () => {
  const disk = new MemoryDisk();
  return {
    store: new FolderStore(disk, "archive"),
    done: () => equal(disk.openFileCount, 0, "all files are closed"),
  };
});

objectStoreSuite("FolderStore on a disk", () => {
  const disk = new DenoDisk();
  const directory = Deno.makeTempDirSync();
  return {
    store: new FolderStore(disk, `${directory}/new/archive`),
    done: () => {
      equal(disk.openFileCount, 0, "all files are closed");
      Deno.removeSync(directory, { recursive: true });
    },
  };
});

const objects = ["log/2-1.sst", "log/3-2.sst", "backup/3-0-a/t.sst", "backup/3-0-a/manifest.json"];
const contentOf = (name: string) => new TextEncoder().encode(name.repeat(300));

/** Puts all objects in order; returns the names of those that were acknowledged before the power went. */
async function putUntilLoss(disk: SimDisk): Promise<string[]> {
  const store = new FolderStore(disk, "/srv/archive");
  const stored: string[] = [];
  for (const name of objects) {
    try {
      await store.put(name, contentOf(name));
      stored.push(name);
    } catch (error) {
      if (!(error instanceof PowerLossError)) throw error;
    }
  }
  return stored;
}

Deno.test("FolderStore.put() keeps what it acknowledged, and nothing by halves, at any loss of power", async () => {
  const whole = new SimDisk();
  await putUntilLoss(whole);
  for (let end = 1; end <= whole.operationCount + 1; end++) {
    for (const damage of damages) {
      const disk: SimDisk = new SimDisk(new DiskImage(), {
        onOperation: ({ number }) => {
          if (number === end) disk.freeze();
        },
      });
      const stored = await putUntilLoss(disk);
      const image = crashed(disk.image, { damage, random: new SeededRandom(end) });
      const where = `power lost at operation ${end}, ${damageName(damage)}`;
      const store = new FolderStore(new SimDisk(image), "/srv/archive");
      const found = (await store.list("")).map(({ name }) => name);
      for (const name of found) deepEqual(await store.get(name), contentOf(name), where);
      deepEqual(stored.filter((name) => !found.includes(name)), [], where);
    }
  }
});

Deno.test("FolderStore.put() makes the names of folders durable that an ended process has left", async () => {
  const disk = new SimDisk();
  disk.createDirectory("/srv/archive");
  await disk.syncDirectory("/srv");
  await disk.syncDirectory("/");
  disk.createDirectory("/srv/archive/log");
  await new FolderStore(disk, "/srv/archive").put("log/1", contentOf("a"));
  const damage = { bytes: "dropped", names: "dropped" } as const;
  const image = crashed(disk.image, { damage, random: new SeededRandom(1) });
  const found = await new FolderStore(new SimDisk(image), "/srv/archive").get("log/1");
  deepEqual(found, contentOf("a"));
});

Deno.test("FolderStore.put() removes what a broken-off put has left, and nothing outside of its folder", async () => {
  const disk = new MemoryDisk();
  disk.createDirectory("home/archive/log");
  for (const path of ["home/mine.part", "home/archive/log/1-old-0.part"]) {
    disk.open(path, "create").close();
  }
  await new FolderStore(disk, "home/archive").put("log/2", contentOf("a"));
  deepEqual(disk.list("home/archive/log").map(({ name }) => name), ["2"]);
  deepEqual(disk.list("home").map(({ name }) => name), ["archive", "mine.part"]);
});

Deno.test("FolderStore tells apart a full disk and a missing right, and can go on after both", async () => {
  const faults = new FaultPlan([
    { kinds: ["create_directory"], code: "disk_full" },
    { kinds: ["write"], code: "disk_full" },
    { kinds: ["create"], skipCount: 1, code: "denied" },
  ]);
  const store = new FolderStore(new SimDisk(new DiskImage(), { faults }), "/archive");
  const failsWith = (code: string) => (error: unknown) =>
    error instanceof ArchiveError && error.code === code;
  await rejects(store.put("a/b", contentOf("b")), failsWith("store_unavailable"));
  await rejects(store.put("a/b", contentOf("b")), failsWith("store_unavailable"));
  await rejects(store.put("a/b", contentOf("b")), failsWith("store_refused"));
  await store.put("a/b", contentOf("b"));
  deepEqual((await store.list("")).map(({ name }) => name), ["a/b"]);
});

Deno.test("FolderStore.delete() seldom looks through a large folder, and removes it once it is empty", async () => {
  const disk = new MemoryDisk();
  let listedCount = 0;
  const list = disk.list.bind(disk);
  disk.list = (directory) => {
    const entries = list(directory);
    listedCount += entries.length;
    return entries;
  };
  const store = new FolderStore(disk, "archive");
  const names = Array.from({ length: 1_000 }, (_, place) => `log/${place}`);
  for (const name of names) await store.put(name, new Uint8Array(1));
  listedCount = 0;
  for (const name of names) await store.delete(name);
  ok(listedCount < 2_000, String(listedCount));
  equal(disk.exists("archive/log"), false);
});

Deno.test("FolderStore takes no name that leads out of its folder", async () => {
  const store = new FolderStore(new MemoryDisk(), "archive");
  const name = "past/../../data/NODE";
  const refusal = { code: "invalid_archive" };
  await rejects(store.put(name, new Uint8Array(1)), refusal);
  for (const call of ["get", "list", "delete"] as const) await rejects(store[call](name), refusal);
  await rejects(store.copy(name, "a"), refusal);
  await rejects(store.copy("a", name), refusal);
});

Deno.test("FolderStore repeats a put whose temporary file another writer has removed", async () => {
  const disk = new MemoryDisk();
  const rename = disk.rename.bind(disk);
  disk.rename = (source, target) => {
    disk.rename = rename;
    disk.remove(source);
    rename(source, target);
  };
  const store = new FolderStore(disk, "archive");
  await store.put("promoted/check", new Uint8Array(1));
  deepEqual(await store.list(""), [{ name: "promoted/check", sizeBytes: 1 }]);
  await store.delete("promoted/check");
  ok(disk.exists("archive/promoted"), "another cluster may be writing its record there");
});
