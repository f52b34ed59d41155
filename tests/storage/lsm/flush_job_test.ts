import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { DiskError, latin1Bytes, SeededRandom } from "../../../storage/env/mod.ts";
import { flushOnce } from "../../../storage/lsm/flush_job.ts";
import { MemoryBudget } from "../../../storage/memtable/memory_budget.ts";
import { SstableCursor } from "../../../storage/reads/sstable_cursor.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { type EngineConfig, openTree } from "../../../storage/lsm/tree.ts";
import { crashed, damages } from "../../sim/disk/disk_damage.ts";
import { FaultPlan } from "../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk, type SimDiskOptions } from "../../sim/disk/sim_disk.ts";
import {
  configOf,
  directory,
  memoryDisk,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";

async function setUp(given: Partial<EngineConfig> = {}) {
  const disk = memoryDisk();
  const options = treeOptions({ ...tinyOptions, memtableSizeBytesMax: 4_194_304 });
  const tree = await openTree(configOf({ disk, options, ...given }));
  const { memtables } = tree;
  const apply = (index: number, keys: readonly string[]) => {
    for (const key of keys) {
      memtables.write(key, index, EntryKind.value, new Uint8Array(1), 0, 1);
    }
    memtables.commit({ ...appliedNothing, index, term: 1, lastVersion: index });
    memtables.freeze();
  };
  return { ...tree, disk, tree, apply };
}

function tablesOn(disk: Pick<MemoryDisk, "list">): number {
  return disk.list(directory).filter(({ name }) => name.endsWith(".sst")).length;
}

Deno.test("flushOnce() flushes the oldest first, with the state as of its freeze", async () => {
  const { tree, files, memtables, counters, apply } = await setUp();
  apply(1, ["ka", "kb"]);
  apply(2, ["kc"]);
  equal(await flushOnce(tree), true);
  equal(files.applied.index, 1);
  deepEqual(files.current.metas(0).map(({ largestKey }) => largestKey), ["kb"]);
  equal(await flushOnce(tree), true);
  equal(files.applied.index, 2);
  equal(await flushOnce(tree), false);
  equal(memtables.frozen.length, 0);
  equal(counters.flushCount, 2);
  await files.finish();
});

Deno.test("flushOnce() records the state alone where nothing was written", async () => {
  const { tree, files, counters, apply } = await setUp();
  apply(1, []);
  equal(await flushOnce(tree), true);
  equal(files.applied.index, 1);
  equal(files.current.metas(0).length, 0);
  equal(counters.flushCount, 0);
  await files.finish();
});

Deno.test("flushOnce() that fails leaves the memtable, and no file", async () => {
  const { tree, disk, files, memtables, apply } = await setUp();
  apply(1, ["ka"]);
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    const file = open(path, mode);
    if (mode === "create") {
      file.writeSync = () => {
        throw new DiskError("disk_full", "planned");
      };
    }
    return file;
  };
  await rejects(flushOnce(tree), { name: "StorageError", code: "disk_full" });
  equal(memtables.frozen.length, 1);
  equal(files.applied.index, 0);
  equal(tablesOn(disk), 0);
  disk.open = open;
  equal(await flushOnce(tree), true);
  await files.finish();
  equal(disk.openFileCount, 0);
});

/** Applies one entry with 600 keys, most of them twice, and freezes it. */
function applyMany({ memtables }: Awaited<ReturnType<typeof setUp>>): void {
  for (let index = 0; index < 1_000; index++) {
    const bytes = latin1Bytes(`value ${index}`);
    const kind = index % 7 === 0 ? EntryKind.tombstone : EntryKind.value;
    memtables.write(`k${index % 600}`, index + 1, kind, bytes, 0, bytes.length);
  }
  memtables.commit({ ...appliedNothing, index: 1, term: 1, lastVersion: 1_000 });
  memtables.freeze();
}

/** A clock on which every look takes a millisecond, and that calls `onYield` when others may run. */
function slowClock(onYield: () => void): SimClock {
  const clock = new SimClock(new Scheduler());
  let nowMs = 0;
  clock.monotonicMs = () => ++nowMs;
  clock.yield = () => Promise.resolve(onYield());
  return clock;
}

Deno.test("flushOnce() writes every entry in order, and lets others run meanwhile", async () => {
  let yieldCount = 0;
  const set = await setUp({ clock: slowClock(() => yieldCount++) });
  applyMany(set);
  const wanted = set.memtables.frozen[0].memtable.cursor();
  equal(await flushOnce(set.tree), true);
  ok(yieldCount >= 2, `${yieldCount} pauses`);
  const [table] = set.files.current.levels[0];
  deepEqual([table.meta.entryCount, table.meta.shadowedCount], [1_000, 400]);
  const found = new SstableCursor([table]);
  found.seekToFirst();
  for (wanted.seekToFirst(); wanted.isValid; wanted.next(), found.next()) {
    deepEqual([found.key, found.version, found.kind], [wanted.key, wanted.version, wanted.kind]);
  }
  equal(found.isValid, false);
  await set.files.finish();
  equal(set.disk.openFileCount, 0);
});

Deno.test("flushOnce() pauses while writes come in, until the next memtable is half full", async () => {
  const pausesMs: number[] = [];
  const clock = slowClock(() => pausesMs.push(0));
  const set = await setUp({ clock });
  const { memtables } = set;
  applyMany(set);
  memtables.fullFraction = 0.1;
  memtables.write("k", 1_001, EntryKind.value, new Uint8Array(1), 0, 1);
  memtables.commit({ ...appliedNothing, index: 2, term: 1, lastVersion: 1_001 });
  clock.sleep = (delayMs) => {
    pausesMs.push(delayMs);
    const version = memtables.newestVersion + 1;
    memtables.write("k", version, EntryKind.value, new Uint8Array(100_000), 0, 100_000);
    memtables.commit({ ...appliedNothing, index: version, term: 1, lastVersion: version });
    return Promise.resolve();
  };
  await flushOnce(set.tree);
  deepEqual(pausesMs.slice(0, 4), [4, 2, 0, 0]);
  await set.files.finish();
});

Deno.test("flushOnce() looks at the clock for each large value", async () => {
  let yieldCount = 0;
  const { tree, files, memtables } = await setUp({ clock: slowClock(() => yieldCount++) });
  for (let index = 0; index < 20; index++) {
    memtables.write(`k${index}`, 1, EntryKind.value, new Uint8Array(100_000), 0, 100_000);
  }
  memtables.commit({ ...appliedNothing, index: 1, term: 1, lastVersion: 1 });
  memtables.freeze();
  await flushOnce(tree);
  ok(yieldCount >= 10, `${yieldCount} pauses`);
  await files.finish();
});

Deno.test("flushOnce() leaves no file behind where the engine is closed meanwhile", async () => {
  const set = await setUp({ clock: slowClock(() => set.lifecycle.close()) });
  applyMany(set);
  await rejects(flushOnce(set.tree), { code: "closed" });
  equal(tablesOn(set.disk), 0);
  await set.files.finish();
  equal(set.disk.openFileCount, 0);
});

Deno.test("flushOnce() reports a failed sync as such", async () => {
  const faults = new FaultPlan();
  const disk = new SimDisk(new DiskImage(), { faults });
  disk.createDirectory("node");
  const set = await setUp({ disk });
  set.apply(1, ["ka"]);
  faults.add({ kinds: ["sync"] });
  await rejects(flushOnce(set.tree), { code: "sync_failed" });
  await set.files.finish();
});

Deno.test("flushOnce() writes a table again that was damaged before its install", async () => {
  const { tree, files, disk, apply } = await setUp();
  apply(1, ["ka"]);
  const syncDirectory = disk.syncDirectory.bind(disk);
  disk.syncDirectory = (path) => {
    disk.syncDirectory = syncDirectory;
    const file = disk.open(files.pathOf(1), "modify");
    file.writeSync(new Uint8Array(file.sizeBytes()), 0);
    file.close();
    return syncDirectory(path);
  };
  // A lane halts at `corruption`, and tries again after `io`.
  await rejects(flushOnce(tree), { code: "io", message: /read back/ });
  equal(await flushOnce(tree), true);
  deepEqual(files.current.metas(0).map(({ largestKey }) => largestKey), ["ka"]);
  await files.finish();
  equal(tablesOn(disk), 1);
});

/** Returns a tree with a frozen memtable of five pieces, on a disk whose syncs take `syncMs`. */
async function withPieces({ syncMs = 1, ...given }: SimDiskOptions & { syncMs?: number }) {
  let nowMs = 0;
  let tableSyncCount = 0;
  const disk = new SimDisk(new DiskImage(), {
    ...given,
    onOperation: ({ kind, path }) => {
      if (kind !== "sync" || !path.endsWith(".sst")) return;
      nowMs += syncMs;
      tableSyncCount++;
    },
  });
  disk.createDirectory(directory);
  await disk.syncDirectory("/");
  const clock = slowClock(() => {});
  clock.monotonicMs = () => nowMs;
  clock.sleep = clock.yield;
  const { tree, memtables, apply } = await setUp({
    disk,
    clock,
    memory: new MemoryBudget(1 << 24),
  });
  const value = new Uint8Array(70_000);
  for (let index = 0; index < 19; index++) {
    memtables.write(`k${index}`, 1, EntryKind.value, value, 0, value.length);
  }
  apply(1, []);
  return { tree, disk, apply, tableSyncCount: () => tableSyncCount };
}

Deno.test("flushOnce() syncs in pieces, fewer on a slow disk, and once if a stall is near", async () => {
  for (
    const [syncMs, isStallNear, wanted] of [[1, false, 5], [700, false, 3], [1, true, 1]] as const
  ) {
    const { tree, apply, tableSyncCount } = await withPieces({ syncMs });
    if (isStallNear) apply(2, ["ka"]);
    await flushOnce(tree);
    equal(tableSyncCount(), wanted);
    await tree.files.finish();
  }
});

Deno.test("flushOnce() ends at the failed sync of a piece, and keeps the memtable", async () => {
  for (const [code, wanted] of [["io", "sync_failed"], ["disk_full", "disk_full"]] as const) {
    const faults = new FaultPlan([{ kinds: ["sync"], path: /\.sst$/, skipCount: 1, code }]);
    const { tree, disk, tableSyncCount } = await withPieces({ faults });
    await rejects(flushOnce(tree), { code: wanted });
    deepEqual([tableSyncCount(), tablesOn(disk), tree.memtables.frozen.length], [2, 0, 1]);
    await tree.files.finish();
    equal(disk.openFileCount, 0);
  }
});

Deno.test("flushOnce() leaves the whole table or none after a crash between any two pieces", async () => {
  const { tree, disk } = await withPieces({ keepChanges: true });
  const flushAt = disk.changes.length;
  await flushOnce(tree);
  await tree.files.finish();
  const image = new DiskImage();
  const random = new SeededRandom(1);
  const outcomes = new Set<string>();
  for (const [at, change] of disk.changes.entries()) {
    image.apply(change);
    if (at < flushAt) continue;
    const left = new SimDisk(crashed(image, { damage: damages[at % damages.length], random }));
    const { files } = await openTree(configOf({ disk: left }));
    const cursor = new SstableCursor(files.current.levels[0]);
    let count = 0;
    for (cursor.seekToFirst(); cursor.isValid; cursor.next()) count++;
    outcomes.add(`index ${files.applied.index}: ${count} entries in ${tablesOn(left)} tables`);
    await files.finish();
  }
  deepEqual([...outcomes], ["index 0: 0 entries in 0 tables", "index 1: 19 entries in 1 tables"]);
});
