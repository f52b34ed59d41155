import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { Engine } from "../../../storage/engine.ts";
import { type Disk, SeededRandom } from "../../../storage/env/mod.ts";
import { emptyCatalog } from "../../../storage/mod.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import type { SampleRequest } from "../../../storage/lsm/sampling.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import {
  applyEntry,
  directory,
  memoryDisk,
  openEngine,
  settled,
  type TestWrite,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";

const options = treeOptions({
  ...tinyOptions,
  table: { ...tinyOptions.table, expiryFlag: 0x80 },
  memtableSizeBytesMax: 1_048_576,
  level1SizeBytesMax: 16_384,
  tableSizeBytesTarget: 16_384,
});
/** A value that expires at version 100. */
const expiring = "\x80\x64\0\0\0\0\0\0\0x";

function keyOf(number: number): string {
  return `k${String(number).padStart(5, "0")}`;
}

function writesOf(count: number, valueOf: (number: number) => string | null | undefined) {
  return Array.from({ length: count }, (_, number) => [keyOf(number), valueOf(number)] as const)
    .flatMap(([key, value]): TestWrite[] => value === null ? [] : [{ key, value }]);
}

async function flushed(engine: Engine, writes: readonly TestWrite[]): Promise<void> {
  applyEntry(engine, writes);
  await engine.flush();
}

/** Returns `key@version` of all that a draw offers, and the chance of each. */
async function draw(engine: Engine, given: Partial<SampleRequest> = {}) {
  const found: string[] = [];
  const sink: SampleRequest["sink"] = {
    limit: 1,
    add: ({ key, version }) => void found.push(`${key}@${version}`),
  };
  const unreadCount = await engine.sample({
    ...{ start: "k", end: "l", version: 100, blockCountMax: Infinity, sizeBytesMax: Infinity },
    ...{ random: new SeededRandom(1), sink, ...given },
  });
  return { found: found.sort(), chance: sink.limit, unreadCount };
}

function liveIn(engine: Engine, start = "k", end = "l"): string[] {
  const live: string[] = [];
  const cursor = engine.cursor({ start, end, version: 100 });
  for (; cursor.isValid; cursor.next()) live.push(`${cursor.key}@${cursor.version}`);
  cursor.close();
  return live;
}

/** Opens a tree with 600 keys of ten kinds, by their last digit. Those from 300 on are large. */
async function mixedTree(disk = memoryDisk()): Promise<Engine> {
  const engine = await openEngine({ disk, options });
  const of = (digits: Record<number, string | undefined>) =>
    writesOf(600, (number) => number % 10 in digits ? digits[number % 10] : null);
  applyEntry(engine, [{ key: "c", value: "x" }, { key: "r", value: "x" }]);
  await flushed(engine, writesOf(600, (number) => "x".repeat(number < 300 ? 1 : 200)));
  // So many versions fill more than a block.
  for (let count = 0; count < 5; count++) applyEntry(engine, of({ 1: "y".repeat(80) }));
  await flushed(engine, of({ 2: undefined, 3: expiring }));
  await settled();
  await flushed(engine, of({ 4: "level 0", 5: undefined }));
  for (let count = 0; count < 3; count++) applyEntry(engine, of({ 6: "memtable" }));
  applyEntry(engine, of({ 7: undefined, 8: expiring }));
  return engine;
}

/** Counts the reads of the files that are opened from now on. */
function countReads(disk: MemoryDisk): { count: number } {
  const reads = { count: 0 };
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    const file = open(path, mode);
    const read = file.readSync.bind(file);
    file.readSync = (target, position) => (reads.count++, read(target, position));
    const readAsync = file.read.bind(file);
    file.read = (target, position) => (reads.count++, readAsync(target, position));
    return file;
  };
  return reads;
}

Deno.test("Engine.sample() of all blocks has each live value of its range once", async () => {
  const engine = await mixedTree();
  equal(liveIn(engine).length, 300);
  deepEqual(await draw(engine), { found: liveIn(engine), chance: 1, unreadCount: 0 });
  const [start, end] = [keyOf(101), keyOf(406)];
  deepEqual((await draw(engine, { start, end })).found, liveIn(engine, start, end));
  const drops = [{ prefix: "k001", version: engine.applied.lastVersion + 1 }];
  applyEntry(engine, [], 0, { catalog: { ...emptyCatalog, drops } });
  applyEntry(engine, [{ key: keyOf(150), value: "later" }]);
  equal(liveIn(engine).length, 251);
  deepEqual((await draw(engine)).found, liveIn(engine));
  await engine.close();
});

Deno.test("Engine.sample() gives every live value the same chance, whatever its size and place", async () => {
  const engine = await mixedTree();
  const counts = new Map(liveIn(engine).map((name) => [name, 0]));
  const random = new SeededRandom(1);
  let expected = 0;
  for (let round = 0; round < 400; round++) {
    const { found, chance } = await draw(engine, { random, blockCountMax: 60 });
    ok(chance < 0.3);
    expected += chance;
    for (const name of found) counts.set(name, (counts.get(name) ?? NaN) + 1);
  }
  for (const [name, count] of counts) {
    ok(Math.abs(count - expected) < 4.5 * Math.sqrt(expected), `${name}: ${count} for ${expected}`);
  }
  const kinds = Map.groupBy(counts, ([name]) => `${name < keyOf(300)} ${name[5]}`);
  for (const [kind, all] of kinds) {
    const mean = all.reduce((sum, [, count]) => sum + count, 0) / all.length;
    ok(Math.abs(mean / expected - 1) < 0.1, `${kind}: ${mean} for ${expected}`);
  }
  await engine.close();
});

for (const mode of ["sync", "async"] as const) {
  Deno.test(`Engine.sample() reads no more blocks of a larger tree, with ${mode} reads`, async () => {
    const disk = memoryDisk();
    const reads = countReads(disk);
    const engine = await openEngine({ disk, options: { ...options, level0FileCountCompact: 8 } });
    engine.readPolicy.mode = mode;
    const readBy = async (given: Partial<SampleRequest>) => {
      reads.count = 0;
      await draw(engine, given);
      return reads.count;
    };
    const all = writesOf(5_000, () => "x".repeat(30));
    await flushed(engine, all.slice(0, 500));
    equal(await readBy({ blockCountMax: 40 }), 40);
    await flushed(engine, all.slice(500));
    equal(await readBy({ blockCountMax: 40 }), 40);
    ok(await readBy({ sizeBytesMax: 10 * options.table.blockSizeBytes }) <= 10);
    await engine.close();
  });
}

Deno.test("Engine.sample() passes over a damaged block, shows nothing older for it, and tells nobody", async () => {
  const disk = memoryDisk();
  const engine = await mixedTree(disk);
  const live = liveIn(engine);
  for (const { name } of disk.list(directory).filter(({ name }) => name.endsWith(".sst"))) {
    const file = disk.open(`${directory}/${name}`, "modify");
    file.writeSync(Uint8Array.of(0xff, 0xfe), 10);
    file.close();
  }
  const { found, unreadCount } = await draw(engine);
  ok(unreadCount > 0 && found.length > 200 && found.every((name) => live.includes(name)));
  equal(engine.failure, undefined);
  await engine.close();
});

Deno.test("Engine.sample() ends with its signal, and lets go of its files", async () => {
  const disk = memoryDisk();
  const engine = await mixedTree(disk);
  await rejects(draw(engine, { signal: AbortSignal.abort(new Error("enough")) }), /enough/);
  await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("Engine.vacuum() hastens a draw that keeps replaced tables, and ends once they are removed", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const monotonicMs = clock.monotonicMs.bind(clock);
  let workedMs = 0;
  clock.monotonicMs = () => monotonicMs() + workedMs;
  const disk = memoryDisk();
  const engine = await scheduler.until(
    openEngine({ disk, clock, options: { ...options, isAutovacuumOn: false } }),
  );
  for (const value of ["old", "new"]) {
    await scheduler.until(flushed(engine, writesOf(600, () => value.repeat(20))));
  }
  applyEntry(engine, [], engine.applied.lastVersion);
  await scheduler.until(engine.flush());
  (disk as Disk).removeAsync = (path) => clock.sleep(100).then(() => disk.remove(path));
  // At its own pace the draw takes 10 minutes.
  let foundCount = 0;
  const sink = { limit: 1, add: () => void (foundCount++, workedMs++) };
  const drawing = draw(engine, { sink, threadShare: 0.001 });
  const startMs = monotonicMs();
  const { files, tookMs } = await scheduler.until(
    engine.vacuum().then(() => ({ files: disk.list(directory), tookMs: monotonicMs() - startMs })),
  );
  const liveCount = engine.statistics().levels.reduce((sum, { tableCount }) => sum + tableCount, 0);
  equal(engine.statistics().droppedCount, 600);
  equal(files.filter(({ name }) => name.endsWith(".sst")).length, liveCount);
  ok(tookMs < 60_000, `${tookMs} ms of virtual time`);
  await scheduler.until(drawing);
  equal(foundCount, 600);
  await scheduler.until(engine.close());
});

Deno.test("Engine.borders() cuts tables and memtables into small parts", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const all = writesOf(2_000, () => "x");
  await flushed(engine, all.slice(0, 1_000));
  applyEntry(engine, all.slice(1_000));
  const range = { start: keyOf(500), end: keyOf(1_900) };
  const cuts = [range.start, ...(await engine.borders(range, 1_000)).sort(), range.end];
  for (let place = 1; place < cuts.length; place++) {
    ok(cuts[place - 1] < cuts[place] && liveIn(engine, cuts[place - 1], cuts[place]).length <= 128);
  }
  ok((await engine.borders({ start: "k", end: keyOf(1_000) }, 5)).length <= 5);
  await engine.close();
});

Deno.test("Engine.divide() covers a range with parts of a few tables each", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const range = { start: keyOf(500), end: keyOf(1_900) };
  deepEqual(engine.divide(range, 1), [range]);
  const all = writesOf(2_000, () => "x");
  for (let at = 0; at < 2_000; at += 100) await flushed(engine, all.slice(at, at + 100));
  const parts = engine.divide(range, 2);
  ok(parts.length > 1 && parts.length < engine.divide(range, 1).length);
  ok(parts.every(({ start, end }) => start < end));
  deepEqual(
    parts.flatMap(({ start, end }) => liveIn(engine, start, end)),
    liveIn(engine, range.start, range.end),
  );
  await engine.close();
});

Deno.test("Engine.sample() runs the steps that its sink returns, for memtables and tables", async () => {
  const engine = await mixedTree();
  const found: string[] = [];
  function* addLater(entry: string) {
    yield;
    found.push(entry);
  }
  await draw(engine, {
    sink: { limit: 1, add: ({ key, version }) => addLater(`${key}@${version}`) },
  });
  deepEqual(found.sort(), liveIn(engine));
  await engine.close();
});
