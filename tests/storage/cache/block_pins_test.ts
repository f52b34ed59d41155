import { deepEqual, equal, fail, ok, rejects } from "node:assert/strict";
import { BlockCache } from "../../../storage/mod.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import {
  applyEntry,
  openEngine,
  settled,
  textAt,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import { blockMiss } from "../../../storage/cache/block_miss.ts";
import { BlockPins } from "../../../storage/cache/block_pins.ts";
import { loadAll, retry } from "../../../storage/reads/point_reads.ts";

const keys = Array.from({ length: 20 }, (_, at) => `ukey${100 + at}`);
const valueOf = (key: string) => key.padEnd(300, ".");

/** Opens an engine without a cache. Its one table has a block for each key. */
async function coldEngine() {
  const disk = new SimDisk();
  const engine = await openEngine({
    disk,
    blockCache: new BlockCache(0),
    options: { ...tinyOptions, tableSizeBytesTarget: 65_536 },
  });
  applyEntry(engine, keys.map((key) => ({ key, value: valueOf(key) })));
  await engine.flush();
  engine.readPolicy.mode = "async";
  const before = disk.operationCount;
  return {
    disk,
    engine,
    get: (key: string) => textAt(engine, key, engine.applied.lastVersion),
    readCount: () => disk.operationCount - before,
    /** Delays the reads that `start` begins until the returned function is called. */
    stall(start: () => void): () => void {
      const { promise, resolve } = Promise.withResolvers<void>();
      const { pass } = disk;
      disk.pass = () => promise;
      start();
      disk.pass = pass;
      return resolve;
    },
    async [Symbol.asyncDispose]() {
      await engine.close();
      equal(disk.openFileCount, 0);
    },
  };
}

/** Repeats a read until it misses nothing, and leaves its blocks pinned. */
async function run<Result>(pins: BlockPins, read: () => Result): Promise<Result> {
  let result = pins.attempt(read);
  for (const wait of retry(pins, result === blockMiss ? [() => result = read()] : [])) await wait;
  return result as Result;
}

Deno.test("BlockPins share one load, and keep the block until the last release", async () => {
  await using cold = await coldEngine();
  const requests = [new BlockPins(), new BlockPins()];
  for (const pins of requests) equal(pins.attempt(() => cold.get(keys[0])), blockMiss);
  requests[0].release();
  await requests[1].loaded();
  equal(cold.get(keys[0]), valueOf(keys[0]));
  equal(cold.readCount(), 1);
  equal(cold.engine.damage, undefined);
  requests[1].release();
  cold.get(keys[0]);
  equal(cold.readCount(), 2);
});

Deno.test("retry() reads each block once, with or without a budget left", async () => {
  for (const sizeBytesMax of [1_000, 1_000_000]) {
    await using cold = await coldEngine();
    using pins = new BlockPins(sizeBytesMax);
    deepEqual(await run(pins, () => keys.map(cold.get)), keys.map(valueOf));
    equal(cold.readCount(), keys.length);
    equal(pins.isFull, sizeBytesMax === 1_000);
  }
});

Deno.test("loadAll() loads in parallel and follows dependent reads", async () => {
  await using cold = await coldEngine();
  using pins = new BlockPins();
  const done = loadAll(pins, [0, 1, 2], (at) => cold.get(keys[at]) && cold.get(keys[at + 3]));
  equal(cold.readCount(), 3);
  await done;
  equal(loadAll(pins, keys.slice(0, 6), cold.get), undefined);
  equal(cold.readCount(), 6);
});

Deno.test("BlockPins.release() cancels a prefetch", async () => {
  await using cold = await coldEngine();
  const pins = new BlockPins();
  const done = loadAll(pins, keys, cold.get);
  pins.release();
  await done;
  equal(cold.readCount(), keys.length);
});

Deno.test("A failed or corrupt load is reported like a synchronous read", async () => {
  for (const [effect, code] of [["fail", "io"], ["flip", "corruption"]] as const) {
    await using cold = await coldEngine();
    using pins = new BlockPins();
    cold.disk.faults.add({ kinds: ["read"], effect, times: Infinity });
    await rejects(async () => await run(pins, () => cold.get(keys[0])), { code });
    ok(cold.engine.damage);
    cold.disk.faults.clear();
    equal(await run(pins, () => cold.get(keys[0])), valueOf(keys[0]));
    equal(cold.engine.damage, undefined);
  }
});

Deno.test("Tables open without synchronous reads, after a flush and at startup", async () => {
  const disk = new SimDisk();
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    const file = open(path, mode);
    if (path.endsWith(".sst")) file.readSync = () => fail(`${path} is read synchronously`);
    return file;
  };
  // The second table's index takes another read.
  for (const length of [1, 3_000]) {
    const options = { ...tinyOptions, level0FileCountCompact: 8, isAutovacuumOn: false };
    const engine = await openEngine({ disk, options });
    applyEntry(engine, Array.from({ length }, (_, at) => ({ key: `u${at}`, value: valueOf("") })));
    await engine.flush();
    await engine.close();
  }
  equal(disk.openFileCount, 0);
});

Deno.test("A load keeps its table open through a compaction and Engine.close()", async () => {
  await using cold = await coldEngine();
  const { disk, engine } = cold;
  using pins = new BlockPins();
  const [table] = disk.list("node/tree").filter(({ name }) => name.endsWith(".sst"));
  const resume = cold.stall(() => pins.attempt(() => cold.get(keys[0])));
  applyEntry(engine, keys.map((key) => ({ key, value: "new" })), 2);
  await engine.flush();
  let isVacuumed = false;
  const vacuumed = engine.vacuum().then(() => isVacuumed = true);
  await settled();
  equal(engine.statistics().levels.reduce((sum, { tableCount }) => sum + tableCount, 0), 1);
  equal(cold.get(keys[0]), "new");
  const closed = engine.close();
  await settled();
  ok(disk.exists(`node/tree/${table.name}`));
  ok(!isVacuumed, "VACUUM ends only once the table is deleted");
  resume();
  await Promise.all([closed, vacuumed]);
  ok(!disk.exists(`node/tree/${table.name}`));
});

Deno.test("Values stay intact when the buffers of asynchronous reads are recycled", async () => {
  for (const cacheBytes of [0, 1_000_000]) {
    const engine = await openEngine({
      disk: new SimDisk(),
      blockCache: new BlockCache(cacheBytes),
    });
    await using _ = { [Symbol.asyncDispose]: () => engine.close() };
    applyEntry(engine, keys.map((key) => ({ key, value: key.repeat(500) })));
    await engine.flush();
    engine.readPolicy.mode = "async";
    const version = engine.applied.lastVersion;
    const values: (Uint8Array | undefined)[] = [];
    for (const [at, key] of keys.entries()) {
      using pins = new BlockPins();
      values.push(await run(pins, () => engine.get(key, version)?.bytes));
      if (at % 2 === 0) continue;
      // A cursor shares the block that the lookup has decoded.
      const cursor = engine.cursor({ start: key, end: `${key}\0`, version });
      values[at] = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
      cursor.close();
    }
    deepEqual(
      values.map((bytes) => new TextDecoder().decode(bytes)),
      keys.map((key) => key.repeat(500)),
    );
  }
});
