import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { type LogFields, sumBy, SystemClock } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import { readManifest } from "../../../storage/lsm/manifest.ts";
import { MemoryBudget } from "../../../storage/memtable/memory_budget.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import {
  applyEntry,
  directory,
  drain,
  memoryDisk,
  openEngine,
  textAt,
} from "../../support/storage/engine_fixture.ts";
import { bring, expectTree, fill, namesEnding } from "../../support/storage/snapshot_fixture.ts";
import { allowInvariants } from "../../support/invariants.ts";

/** A source with tables on several levels, and what it holds. */
async function givingTree(through = 47) {
  const engine = await openEngine({ disk: memoryDisk() });
  const model = await fill(engine, through, { salt: "g" });
  await engine.flush();
  await engine.vacuum();
  for (let more = 0; more < 3; more++) {
    const writes = [{ key: `k${more}`, value: "newer".padEnd(80, "y") }];
    model.write(applyEntry(engine, writes), writes);
    await engine.flush();
  }
  ok(engine.statistics().levels.filter(({ tableCount }) => tableCount > 0).length > 1);
  return { engine, model, source: engine.snapshot() };
}

Deno.test("Engine.receive() replaces the tree by a snapshot, durably", async () => {
  const { engine: giver, model, source } = await givingTree();
  const disk = memoryDisk();
  const memory = new MemoryBudget(1_048_576);
  const engine = await openEngine({ disk, memory });
  await fill(engine, 13, { salt: "t", flushEvery: 4 });
  ok(engine.memtableSizeBytes > 0);
  const before = engine.tableSizeBytes;
  const sink = engine.receive(source.head);
  deepEqual(sink.applied, source.applied);
  deepEqual(sink.received, source.parts.map(() => 0));
  await bring(source, sink);
  equal(engine.tableSizeBytes, before, "nothing has changed yet");
  await sink.install();
  deepEqual(engine.applied, source.applied);
  equal(engine.durableIndex, source.index);
  equal(memory.usedBytes, 0);
  expectTree(engine, model);
  deepEqual((await engine.check()).problems, []);
  const writes = [{ key: "k01", value: "after" }];
  model.write(applyEntry(engine, writes), writes);
  await engine.flush();
  await engine.vacuum();
  expectTree(engine, model);
  await engine.close();
  const again = await openEngine({ disk });
  expectTree(again, model);
  deepEqual(namesEnding(disk, ".part"), []);
  await again.close();
  equal(disk.openFileCount, 0);
  source.release();
  await giver.close();
});

Deno.test("only a long check of a snapshot logs its progress", async () => {
  const { engine: giver, source } = await givingTree();
  const totalBytes = sumBy(source.parts, (sizeBytes) => sizeBytes);
  let sum = 0;
  const afterEachPart = source.parts
    .map((sizeBytes) => ({ directory, doneBytes: sum += sizeBytes, totalBytes }));
  for (const [openMs, expected] of [[0, []], [10_000, afterEachPart]] as const) {
    let nowMs = 0;
    const clock = Object.assign(new SystemClock(), { monotonicMs: () => nowMs });
    const logged: (LogFields | undefined)[] = [];
    const disk = memoryDisk();
    const engine = await openEngine({
      disk,
      clock,
      logger: { log: (_, event, fields) => event.endsWith("_progress") && logged.push(fields) },
    });
    const sink = engine.receive(source.head);
    await bring(source, sink);
    const open = disk.open.bind(disk);
    disk.open = (path, mode) => {
      nowMs += openMs;
      return open(path, mode);
    };
    await sink.install();
    deepEqual(logged, expected);
    await engine.close();
  }
  source.release();
  await giver.close();
});

Deno.test("a received table keeps its seed under a number of this tree, above all seeds", async () => {
  const { engine: giver, source } = await givingTree();
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  const sink = engine.receive(source.head);
  await bring(source, sink);
  await sink.install();
  const tables = readManifest({ disk, directory })?.fold.tables() ?? [];
  equal(tables.length, source.parts.length);
  const largestSeed = Math.max(...tables.map(({ meta }) => meta.seed));
  for (const { meta } of tables) ok(meta.number > largestSeed, `${meta.number} of ${meta.seed}`);
  const level0 = tables.filter(({ level }) => level === 0).map(({ meta }) => meta);
  const bySeed = level0.toSorted((left, right) => left.seed - right.seed);
  const byNumber = level0.toSorted((left, right) => left.number - right.number);
  deepEqual(byNumber, bySeed, "level 0 keeps its order");
  await engine.close();
  source.release();
  await giver.close();
});

Deno.test("a cursor goes on over an install, holds end, and old files go with the cursor", async () => {
  const { engine: giver, model, source } = await givingTree();
  const disk = memoryDisk();
  // Blocks of the old tables are in the cache, under the same places as those of the new ones.
  const engine = await openEngine({ disk, blockCache: new BlockCache(1_048_576) });
  const old = await fill(engine, 18, { salt: "t" });
  const { lastVersion } = engine.applied;
  let endedCount = 0;
  const snapshot = engine.hold({
    version: lastVersion,
    kind: "cursor",
    owner: "test",
    onEnded: () => endedCount++,
  });
  const wanted = old.range("", undefined, lastVersion);
  equal(drain(engine.cursor({ start: "", end: undefined, version: lastVersion })).length > 9, true);
  const cursor = engine.cursor({ start: "", end: undefined, version: lastVersion });
  const tableCount = namesEnding(disk, ".sst").length;
  const sink = engine.receive(source.head);
  await bring(source, sink);
  await sink.install();
  deepEqual([endedCount, snapshot.isEnded, engine.holders().length], [1, true, 0]);
  expectTree(engine, model);
  ok(namesEnding(disk, ".sst").length >= tableCount + source.parts.length);
  deepEqual(drain(cursor), wanted);
  for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
  equal(namesEnding(disk, ".sst").length, source.parts.length);
  expectTree(engine, model);
  await engine.close();
  equal(disk.openFileCount, 0);
  source.release();
  await giver.close();
});

Deno.test("a snapshot of an empty tree replaces a tree with entries", async () => {
  const giver = await openEngine({ disk: memoryDisk() });
  const source = giver.snapshot();
  deepEqual(source.parts, []);
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  await fill(engine, 12, { salt: "t" });
  const flushed = engine.flush();
  const sink = engine.receive(source.head);
  await sink.install();
  await flushed;
  deepEqual(engine.applied, source.applied);
  equal(textAt(engine, "k01", 99), undefined);
  await engine.close();
  const again = await openEngine({ disk });
  equal(again.applied.index, 0);
  await again.close();
  source.release();
  await giver.close();
});

Deno.test("Engine.flush() that waits while the tree becomes one further back ends", async () => {
  const giver = await openEngine({ disk: memoryDisk() });
  await fill(giver, 3, { salt: "g", flushEvery: 3 });
  const source = giver.snapshot();
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  await fill(engine, 9, { salt: "t", flushEvery: 100 });
  const sink = engine.receive(source.head);
  await bring(source, sink);
  const installed = sink.install();
  const flushed = engine.flush();
  await Promise.all([installed, flushed]);
  equal(engine.durableIndex, engine.applied.index);
  await engine.close();
  source.release();
  await giver.close();
});

Deno.test("a broken-off snapshot is continued, and a later one reuses complete parts", async () => {
  const { engine: giver, model, source } = await givingTree();
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  const first = engine.receive(source.head);
  await first.write(0, source.read(0, 0, source.parts[0]));
  await first.write(1, source.read(1, 0, 100));
  const second = engine.receive(source.head);
  deepEqual(second.received.slice(0, 3), [source.parts[0], 100, 0]);
  await rejects(first.write(1, new Uint8Array(1)), { code: "closed" });
  await rejects(first.install(), { code: "closed" });
  await first.abort();
  deepEqual(second.received.slice(0, 3), [source.parts[0], 100, 0]);
  // The tree goes on: its next snapshot shares most tables.
  const writes = [{ key: "k02", value: "later".padEnd(80, "z") }];
  model.write(applyEntry(giver, writes), writes);
  await giver.flush();
  const later = giver.snapshot();
  const third = engine.receive(later.head);
  const takenOver = third.received.filter((sizeBytes) => sizeBytes > 0);
  deepEqual(takenOver, [source.parts[0]], "a part that is not whole is begun anew");
  await bring(later, third);
  equal(namesEnding(disk, ".part").length, later.parts.length);
  await third.install();
  expectTree(engine, model);
  await third.abort();
  expectTree(engine, model);
  await engine.close();
  equal(disk.openFileCount, 0);
  source.release();
  later.release();
  await giver.close();
});

Deno.test("abort() removes all parts, and a restart does too", async () => {
  const { engine: giver, source } = await givingTree();
  const disk = memoryDisk();
  let engine = await openEngine({ disk });
  const sink = engine.receive(source.head);
  await sink.write(0, source.read(0, 0, 100));
  equal(namesEnding(disk, ".part").length, 1);
  await sink.abort();
  await sink.abort();
  deepEqual(namesEnding(disk, ".part"), []);
  await rejects(sink.write(0, new Uint8Array(1)), { code: "closed" });
  const next = engine.receive(source.head);
  equal(next.received[0], 0);
  await next.write(0, source.read(0, 0, 100));
  await engine.close();
  await rejects(next.write(0, new Uint8Array(1)), { code: "closed" });
  equal(disk.openFileCount, 0);
  equal(namesEnding(disk, ".part").length, 1);
  engine = await openEngine({ disk });
  deepEqual(namesEnding(disk, ".part"), []);
  await engine.close();
  source.release();
  await giver.close();
});

Deno.test("install() refuses an incomplete part, and drops a damaged one so that it can come again", async () => {
  const { engine: giver, model, source } = await givingTree();
  const engine = await openEngine({ disk: memoryDisk() });
  const old = await fill(engine, 6, { salt: "t" });
  const sink = engine.receive(source.head);
  await rejects(sink.install(), { code: "corruption" });
  await rejects(sink.write(0, new Uint8Array(source.parts[0] + 1)), { code: "corruption" });
  // Damage in every part, one after the other, and nothing else has to come again.
  for (const [part, sizeBytes] of source.parts.entries()) {
    const bytes = source.read(part, 0, sizeBytes);
    bytes[(part * 37) % sizeBytes] ^= 1;
    await sink.write(part, bytes);
  }
  for (const part of source.parts.keys()) {
    await rejects(sink.install(), { code: "corruption" }, `part ${part}`);
    expectTree(engine, old);
    const lacking = sink.received.findIndex((sizeBytes, at) => sizeBytes < source.parts[at]);
    equal(sink.received[lacking], 0);
    await sink.write(lacking, source.read(lacking, 0, source.parts[lacking]));
  }
  await sink.install();
  expectTree(engine, model);
  await engine.close();
  source.release();
  await giver.close();
});

Deno.test("receive() refuses a malformed head, and a snapshot without room on the disk", async () => {
  const { engine: giver, source } = await givingTree();
  const disk = new SimDisk(new DiskImage());
  disk.createDirectory("node");
  const engine = await openEngine({ disk });
  for (let at = 0; at < source.head.length; at += 7) {
    const bad = source.head.slice();
    bad[at] ^= 4;
    throws(() => engine.receive(bad), StorageError, `byte ${at}`);
    throws(() => engine.receive(source.head.subarray(0, at)), StorageError, `cut at ${at}`);
  }
  disk.capacityBytes = disk.usedBytes() + 1_024;
  throws(() => engine.receive(source.head), { code: "disk_full" });
  disk.capacityBytes = Infinity;
  const sink = engine.receive(source.head);
  disk.capacityBytes = disk.usedBytes() + 512;
  const bytes = source.read(0, 0, source.parts[0]);
  await sink.write(0, bytes.slice(0, 300));
  await rejects(sink.write(0, bytes.slice(300)), { code: "disk_full" });
  equal(sink.received[0], 300);
  disk.capacityBytes = Infinity;
  await bring(source, sink);
  await sink.install();
  equal(engine.durableIndex, source.index);
  await engine.close();
  equal(disk.openFileCount, 0);
  source.release();
  await giver.close();
});

Deno.test("nothing may be applied while a snapshot is installed", async () => {
  using _allowed = allowInvariants(/while a snapshot is installed/);
  const { engine: giver, source } = await givingTree();
  const engine = await openEngine({ disk: memoryDisk() });
  await fill(engine, 4, { salt: "t", flushEvery: 100 });
  const sink = engine.receive(source.head);
  await bring(source, sink);
  const installed = sink.install();
  let refusedCount = 0;
  let isOver = false;
  const done = installed.then(() => isOver = true);
  while (!isOver) {
    await new Promise((resolve) => setImmediate(resolve));
    try {
      if (!isOver) applyEntry(engine, [{ key: "kz", value: "no" }]);
    } catch (error) {
      refusedCount++;
      ok(String(error).includes("while a snapshot is installed"));
    }
  }
  await done;
  ok(refusedCount > 0);
  await engine.close();
  source.release();
  await giver.close();
});

Deno.test("damage that halted compactions is gone with the tables that had it", async () => {
  const { engine: giver, model, source } = await givingTree();
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  await fill(engine, 6, { salt: "t", flushEvery: 3 });
  for (const name of namesEnding(disk, ".sst")) {
    const file = disk.open(`${directory}/${name}`, "modify");
    file.writeSync(new Uint8Array(40).fill(7), 0);
    file.close();
  }
  await rejects(engine.vacuum(), { code: "corruption" });
  applyEntry(engine, [{ key: "k01", value: "more" }]);
  await engine.flush();
  applyEntry(engine, [{ key: "k01", value: "more" }]);
  await engine.flush();
  for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
  equal(engine.failure?.code, "corruption");
  const sink = engine.receive(source.head);
  await bring(source, sink);
  await sink.install();
  equal(engine.failure, undefined);
  deepEqual((await engine.check()).problems, []);
  await engine.vacuum();
  expectTree(engine, model);
  await engine.close();
  source.release();
  await giver.close();
});
