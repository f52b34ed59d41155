import { deepEqual, equal } from "node:assert/strict";
import { EntryKind, versionMax } from "../../../storage/model/cursor.ts";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import { SstableCursor } from "../../../storage/reads/sstable_cursor.ts";
import { SstableReader } from "../../../storage/reads/sstable_reader.ts";
import {
  diskWith,
  entriesArbitrary,
  entryAt,
  expectCursorEquals,
  expectWalkEquals,
  openTable,
  smallTableOptions,
  stepsArbitrary,
  writeTable,
} from "../sstable/table_fixture.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { writeTables } from "./tables_fixture.ts";
import * as fc from "../../support/fast_check.ts";

const optionsArbitrary = fc.record({
  blockSizeBytes: fc.constantFrom(128, 200, 4_096),
  restartInterval: fc.constantFrom(1, 3, 16),
  compression: fc.constantFrom("none" as const, "deflate" as const, "zstd" as const),
  filterBitsPerKey: fc.constantFrom(1, 10),
});

Deno.test("SstableCursor returns the same entries as a sorted array", async () => {
  await fc.assert(
    fc.property(entriesArbitrary, optionsArbitrary, async (entries, options) => {
      const disk = diskWith("d");
      const meta = await writeTable(disk, entries, { directory: "d", number: 1, options });
      const reader = openTable(disk, meta, { directory: "d", cacheBytes: 4_000 });
      expectCursorEquals(new SstableCursor([reader]), entries);
      reader.close();
    }),
    { numRuns: 80 },
  );
});

Deno.test("SstableCursor matches a sorted array through random steps and searches", async () => {
  await fc.assert(
    fc.property(entriesArbitrary, stepsArbitrary, async (entries, steps) => {
      const disk = diskWith("d");
      const meta = await writeTable(disk, entries, { directory: "d", number: 1 });
      const reader = openTable(disk, meta, { directory: "d" });
      expectWalkEquals(new SstableCursor([reader]), entries, steps);
      reader.close();
    }),
    { numRuns: 120 },
  );
});

Deno.test("SstableCursor returns the versions of one key from many blocks", async () => {
  const entries = Array.from({ length: 200 }, (_, index) => ({
    key: "ksame",
    version: 1_000 - index,
    kind: index % 3 === 0 ? EntryKind.tombstone : EntryKind.value,
    value: index % 3 === 0 ? "" : `v${index}`,
  }));
  const disk = diskWith("d");
  const meta = await writeTable(disk, entries, { directory: "d", number: 1 });
  const reader = openTable(disk, meta, { directory: "d" });
  expectCursorEquals(new SstableCursor([reader]), entries);
  reader.close();
});

Deno.test("SstableCursor fills the cache only with fillCache", async () => {
  const entries = Array.from({ length: 100 }, (_, index) => ({
    key: `k${String(index).padStart(3, "0")}`,
    version: 1,
    kind: EntryKind.value,
    value: "value",
  }));
  const disk = diskWith("d");
  const meta = await writeTable(disk, entries, { directory: "d", number: 1 });
  const cache = new BlockCache(1_000_000);
  const reader = SstableReader.open({ disk, path: "d/000001.sst", meta, cache });
  const scan = (fillCache: boolean) => {
    const cursor = new SstableCursor([reader], { fillCache });
    for (cursor.seekToFirst(); cursor.isValid; cursor.next());
  };
  scan(false);
  equal(cache.sizeBytes, 0);
  scan(true);
  const { missCount } = cache;
  equal(missCount, 2 * reader.index.blockCount);
  scan(false);
  equal(cache.missCount, missCount);
  reader.close();
  equal(cache.sizeBytes, 0);
});

Deno.test("SstableCursor returns from beyond an end by a search", async () => {
  const entries = [
    { key: "ka", version: 1, kind: EntryKind.value, value: "x".repeat(200) },
    { key: "kc", version: 1, kind: EntryKind.value, value: "y".repeat(200) },
  ];
  const disk = diskWith("d");
  const meta = await writeTable(disk, entries, {
    directory: "d",
    number: 1,
    options: smallTableOptions,
  });
  const reader = openTable(disk, meta, { directory: "d" });
  const cursor = new SstableCursor([reader]);
  cursor.seek("kd", 1);
  equal(cursor.isValid, false);
  cursor.seekBefore("ka", 1);
  equal(cursor.isValid, false);
  cursor.seek("kb", 1);
  deepEqual(entryAt(cursor), entries[1]);
  cursor.previous();
  deepEqual(entryAt(cursor), entries[0]);
  reader.close();
});

const levelKeys = ["a1", "a2", "a3", "c1", "c2", "e1", "e2", "e3"];

async function levelOf() {
  const disk = new MemoryDisk();
  const groups = ["a", "c", "e"].map((group) => levelKeys.filter((key) => key.startsWith(group)));
  const readers = await writeTables(disk, groups);
  const close = () => {
    for (const reader of readers) reader.close();
    equal(disk.openFileCount, 0);
  };
  return { cursor: new SstableCursor(readers), close };
}

Deno.test("SstableCursor moves from table to table in both directions", async () => {
  const { cursor, close } = await levelOf();
  const forward: string[] = [];
  for (cursor.seekToFirst(); cursor.isValid; cursor.next()) forward.push(cursor.key);
  deepEqual(forward, levelKeys);
  const reverse: string[] = [];
  for (cursor.seekToLast(); cursor.isValid; cursor.previous()) reverse.push(cursor.key);
  deepEqual(reverse, levelKeys.toReversed());
  cursor.seek("c2", versionMax);
  cursor.next();
  equal(cursor.key, "e1");
  cursor.previous();
  equal(cursor.key, "c2");
  close();
});

Deno.test("SstableCursor searches inside tables, between them and beyond both ends", async () => {
  const { cursor, close } = await levelOf();
  for (const probe of ["", "a1", "a2x", "b", "c1", "c9", "d", "e3", "f"]) {
    cursor.seek(probe, versionMax);
    equal(cursor.isValid ? cursor.key : undefined, levelKeys.find((key) => key >= probe), probe);
    cursor.seekBefore(probe, versionMax);
    equal(cursor.isValid ? cursor.key : undefined, levelKeys.findLast((key) => key < probe), probe);
  }
  close();
});
Deno.test("SstableCursor passes over any number of blocks that are left out", async () => {
  const count = 20_000;
  const entries = Array.from({ length: count }, (_, index) => ({
    key: `k${String(index).padStart(6, "0")}`,
    version: 1,
    kind: EntryKind.value,
    value: "v".repeat(130),
  }));
  const disk = diskWith("d");
  const meta = await writeTable(disk, entries, { directory: "d", number: 1 });
  const reader = openTable(disk, meta, { directory: "d" });
  const { blockCount } = reader.index;
  equal(blockCount, count);
  const leftOut = new Map([[
    1,
    new Set(Array.from({ length: count - 2 }, (_, block) => block + 1)),
  ]]);
  const cursor = new SstableCursor([reader], { leftOut });
  cursor.seekToFirst();
  cursor.next();
  equal(cursor.key, entries[count - 1].key);
  reader.close();
});
