import { deepEqual, equal, ok } from "node:assert/strict";
import { DiskError, SeededRandom } from "../../../storage/env/mod.ts";
import { BlockCache, ReadTask, readWithoutBlocking, versionMax } from "../../../storage/mod.ts";
import type { VisibleRange } from "../../../storage/reads/visible_cursor.ts";
import { treeOptionsDefault } from "../../../storage/model/options.ts";
import { fill, keysUnder } from "../../support/storage/drop_fixture.ts";
import { memoryDisk, openEngine } from "../../support/storage/engine_fixture.ts";
import { TableReads } from "../../support/storage/table_reads.ts";

const keys = keysUnder("k", 400);
/** Two values fill a block. */
const value = "v".repeat(4_100);

/** Opens an engine without block and metadata caches on a slow disk. Its table has 200 blocks. */
async function coldEngine() {
  const disk = memoryDisk();
  const counts = new TableReads(disk);
  const engine = await openEngine({
    disk,
    blockCache: new BlockCache(0, 0),
    options: treeOptionsDefault,
  });
  engine.readPolicy.mode = "async";
  fill(engine, keys, value);
  await engine.flush();
  counts.reset();
  const scan = async (range: Partial<VisibleRange> = {}, limit = Infinity) => {
    const task = new ReadTask();
    const cursor = engine.cursor({
      start: "",
      end: undefined,
      version: versionMax,
      task,
      ...range,
    });
    const seen: string[] = [];
    for (;; cursor.next()) {
      for (; cursor.isPaused; cursor.resume()) await task.pause();
      if (!cursor.isValid || seen.push(cursor.key) === limit) break;
    }
    cursor.close();
    return seen;
  };
  return { engine, counts, scan, [Symbol.asyncDispose]: () => engine.close() };
}

async function collect<Item>(
  open: (task: ReadTask) => Iterable<Item | undefined>,
): Promise<Item[]> {
  const task = new ReadTask();
  const items: Item[] = [];
  for (const item of open(task)) {
    if (item === undefined) await task.pause();
    else items.push({ ...item });
  }
  return items;
}

Deno.test("A long scan reads ahead in either direction, and a short one reads little", async () => {
  await using cold = await coldEngine();
  const { engine, counts, scan } = cold;
  for (const reverse of [false, true]) {
    counts.reset();
    deepEqual(await scan({ reverse }), reverse ? keys.toReversed() : keys);
    deepEqual(counts.blocking, []);
    ok(counts.asyncCount <= 10, `${counts.asyncCount} task`);
    ok(counts.asyncBytes <= engine.tableSizeBytes);
    counts.reset();
    equal((await scan({ reverse }, 1)).length, 1);
    ok(counts.asyncBytes < 5 * value.length);
    counts.reset();
    equal((await scan({ reverse, start: keys[100], end: keys[130] })).length, 30);
    ok(counts.asyncBytes < 37 * value.length);
  }
});

Deno.test("A scan pins only its current window, and nothing once it is closed", async () => {
  await using cold = await coldEngine();
  const { engine, counts, scan } = cold;
  const pinnedCount = () => {
    const sample = keys.filter((_, at) => at % 20 === 0);
    counts.reset();
    for (const key of sample) engine.get(key, versionMax);
    return sample.length - counts.blocking.length;
  };
  const seen: number[] = [];
  counts.delay = () => Promise.resolve().then(() => seen.push(pinnedCount()));
  await scan();
  ok(seen.length > 5 && Math.max(...seen) <= 1, String(seen));
  equal(pinnedCount(), 0);
});

Deno.test("A scan completes if its loads fail, or if its owner never waits for them", async () => {
  await using cold = await coldEngine();
  const { engine, counts, scan } = cold;
  counts.delay = () => Promise.reject(new DiskError("io", "A bad sector"));
  deepEqual(await scan({ end: keys[30] }), keys.slice(0, 30));
  equal(engine.damage, undefined);
  const unawaited = engine.entries({
    after: 0,
    through: 1,
    start: keys[396],
    task: new ReadTask(),
  });
  deepEqual([...unawaited].flatMap((entry) => entry?.key ?? []), keys.slice(396));
});

Deno.test("Scans and histories pass a key with many blocks of versions without blocking", async () => {
  await using cold = await coldEngine();
  const { engine, counts, scan } = cold;
  const versions = [1];
  for (let count = 1; count <= 80; count++) {
    versions.push(fill(engine, [keys[5]], value));
    if (count % 40 === 0) await engine.flush();
  }
  counts.reset();
  for (const version of [1, 30, 81]) {
    deepEqual(await scan({ end: keys[9], version }), keys.slice(0, 9));
    deepEqual(await scan({ end: keys[9], version, reverse: true }), keys.slice(0, 9).reverse());
  }
  ok(counts.inFlightCountMax >= 3, "A seek loads from all tables at once");
  const history = await collect((task) =>
    engine.versionsInSteps(keys[5], { from: versionMax, task })
  );
  deepEqual(history.map(({ version }) => version), versions.toReversed());
  const entries = await collect((task) => engine.entries({ after: 0, through: 81, task }));
  deepEqual(
    entries.map(({ key, version }) => [key, version]),
    keys.flatMap((key) => (key === keys[5] ? versions : [1]).map((version) => [key, version])),
  );
  deepEqual(counts.blocking, []);
});

Deno.test("Maintenance passes over tables use few reads, and none that blocks", async () => {
  await using cold = await coldEngine();
  const { engine, counts } = cold;
  const range = { start: "k", end: "l" };
  const passes: Record<string, () => unknown> = {
    scrub: () => engine.scrub(new AbortController().signal),
    check: async () => deepEqual((await engine.check()).problems, []),
    report: async () => equal((await engine.vacuumReport()).totals.liveCount, keys.length),
    size: async () =>
      equal((await readWithoutBlocking(() => engine.sizeOf(range))).count, keys.length),
    repair: () =>
      readWithoutBlocking(() =>
        engine.content({ ...range, startVersion: versionMax, index: 1, lastVersion: 1 })
      ),
    async sample() {
      const sink = { limit: 1, count: 0, add: () => void sink.count++ };
      const limits = { blockCountMax: 8, sizeBytesMax: Infinity };
      await engine.sample({ ...range, ...limits, version: 1, random: new SeededRandom(1), sink });
      equal(sink.count, 16);
    },
    async snapshot() {
      const snapshot = engine.snapshot();
      const [sizeBytes] = snapshot.parts;
      const loads = [snapshot.load(0, 0, 10_000), snapshot.load(0, 10_000, sizeBytes - 10_000)];
      snapshot.release();
      await engine.close();
      deepEqual((await Promise.all(loads)).map(({ length }) => length), [
        10_000,
        sizeBytes - 10_000,
      ]);
    },
  };
  for (const [name, pass] of Object.entries(passes)) {
    counts.reset();
    await pass();
    deepEqual(counts.blocking, [], name);
    ok(counts.asyncCount > 0 && counts.asyncCount <= 12, `${name}: ${counts.asyncCount} task`);
  }
});
