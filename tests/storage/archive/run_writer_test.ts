import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { RunWriter } from "../../../storage/archive/run_writer.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { DiskError, type DiskFile, type OpenMode } from "../../../storage/env/mod.ts";
import { tinyOptions } from "../../support/storage/engine_fixture.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const noBytes = new Uint8Array(0);

async function fill(writer: RunWriter, keyCount: number): Promise<void> {
  for (let number = 100; number < 100 + keyCount; number++) {
    for (let version = 9; version > 0; version--) {
      const key = `k${number}`;
      if (writer.isFullBefore(key)) await writer.endTable();
      writer.add(key, version, EntryKind.value, noBytes, 0, 0);
    }
  }
}

Deno.test("RunWriter ends a table at its size, and never inside a key", async () => {
  const disk = new MemoryDisk();
  disk.createDirectory("d");
  let number = 1;
  const place = { disk, directory: "d" };
  const writer = new RunWriter(place, { nextNumber: () => number++, options: tinyOptions });
  await fill(writer, 100);
  const tables = await writer.finish();
  ok(tables.length > 5);
  equal(tables.reduce((total, { entryCount }) => total + entryCount, 0), 900);
  for (const [slot, { number, smallestKey, entryCount }] of tables.entries()) {
    equal(number, slot + 1);
    equal(entryCount % 9, 0);
    ok(slot === 0 || tables[slot - 1].largestKey < smallestKey);
  }
  deepEqual(await new RunWriter(place, { nextNumber: () => 1, options: tinyOptions }).finish(), []);
  equal(disk.openFileCount, 0);
});

Deno.test("RunWriter syncs its tables, but not in a folder in which nothing has to survive", async () => {
  let syncCount = 0;
  class CountingDisk extends MemoryDisk {
    override open(path: string, mode: OpenMode): DiskFile {
      const file = super.open(path, mode);
      file.sync = () => Promise.resolve(void syncCount++);
      return file;
    }
  }
  const disk = new CountingDisk();
  disk.createDirectory("d");
  for (const isTemporary of [false, true]) {
    let number = 1;
    const place = { disk, directory: "d", isTemporary };
    const writer = new RunWriter(place, { nextNumber: () => number++, options: tinyOptions });
    await fill(writer, 100);
    const tables = await writer.finish();
    equal(syncCount, isTemporary ? 0 : tables.length);
    syncCount = 0;
  }
});

Deno.test("RunWriter reports a table that the disk had no room for, and leaves none", async () => {
  class FullDisk extends MemoryDisk {
    override open(path: string, mode: OpenMode): DiskFile {
      const file = super.open(path, mode);
      if (path.endsWith("2.sst")) {
        file.sync = () => Promise.reject(new DiskError("disk_full", "no room"));
      }
      return file;
    }
  }
  const disk = new FullDisk();
  disk.createDirectory("d");
  let number = 1;
  const place = { disk, directory: "d" };
  const writer = new RunWriter(place, { nextNumber: () => number++, options: tinyOptions });
  await rejects(fill(writer, 100), { code: "disk_full" });
  await writer.abandon();
  equal(disk.openFileCount, 0);
  deepEqual(disk.list("d"), []);
});
