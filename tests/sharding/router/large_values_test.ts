import { deepEqual, equal, ok } from "node:assert/strict";
import { MergedStore } from "../../../sharding/router/merged_store.ts";
import { treeKeyOf, treeRange, userKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import type { StoreRange } from "../../../sharding/shard/model/replica_store.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { SeededRandom, sumBy, SystemClock } from "../../../storage/env/mod.ts";
import { BlockCache, ReadPolicy, ReadTask, versionMax } from "../../../storage/mod.ts";
import { type Compression, treeOptionsDefault } from "../../../storage/model/options.ts";
import { applyEntry, memoryDisk, openEngine } from "../../support/storage/engine_fixture.ts";
import { TableReads } from "../../support/storage/table_reads.ts";

const largeBytes = 100_000;
const keyAt = (at: number) => `k${String(at).padStart(3, "0")}`;

/** Opens shards that share a cache for twenty large values. */
async function shardsOf(count: number, cacheBytes = 2_000_000, compression: Compression = "none") {
  const options = { ...treeOptionsDefault, table: { ...treeOptionsDefault.table, compression } };
  const map = new ShardMap(count, { kind: "tag" });
  const turn = { isSpent: false };
  const readPolicy = new ReadPolicy(
    Object.assign(new SystemClock(), { monotonicMs: () => 0, isTurnSpent: () => turn.isSpent }),
  );
  const blockCache = new BlockCache(cacheBytes);
  const disks = Array.from({ length: count }, memoryDisk);
  const reads = disks.map((disk) => new TableReads(disk));
  const engines = await Promise.all(
    disks.map((disk) => openEngine({ disk, blockCache, readPolicy, options })),
  );
  const store = new MergedStore(map, engines);
  return {
    ...{ store, reads, readPolicy, turn },
    async write(writes: readonly { key: string; value: string | undefined }[]) {
      for (const [shard, engine] of engines.entries()) {
        const own = writes.filter(({ key }) => map.shardOf(key) === shard);
        applyEntry(engine, own.map(({ key, value }) => ({ key: treeKeyOf(key), value })));
        await engine.flush();
      }
    },
    async list(range: Partial<StoreRange> = {}, limit = Infinity) {
      using task = new ReadTask();
      const cursor = store.cursor({ ...treeRange({}), version: versionMax, task, ...range });
      const found: [string, string][] = [];
      for (;; cursor.next()) {
        for (; cursor.isPaused; cursor.resume()) await task.pause();
        if (!cursor.isValid) break;
        const bytes = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
        if (found.push([userKeyOf(cursor.key), new TextDecoder().decode(bytes)]) === limit) break;
      }
      cursor.close();
      return found;
    },
    async [Symbol.asyncDispose]() {
      for (const engine of engines) await engine.close();
    },
  };
}

const largeWrites = (count: number) =>
  Array.from({ length: count }, (_, at) => ({ key: keyAt(at), value: `${at}`.padEnd(largeBytes) }));

Deno.test("lists of large and small values are right at every version, with any cache and disk", async () => {
  for (const [seed, cacheBytes] of [0, 20_000, 1_100_000, 1_100_000].entries()) {
    const random = new SeededRandom(seed);
    await using shards = await shardsOf(1 + seed, cacheBytes);
    const states = [new Map<string, string | undefined>()];
    for (let version = 1; version <= 3; version++) {
      const keys = new Set(Array.from({ length: 20 }, () => keyAt(random.below(30))));
      // A shortened value has 13 bytes.
      const writes = [...keys].map((key) => {
        const sizeBytes = [0, 13, 200, largeBytes, largeBytes][random.below(5)];
        return { key, value: sizeBytes === 0 ? undefined : `${key}@${version}`.padEnd(sizeBytes) };
      });
      await shards.write(writes);
      states.push(
        new Map([...states[version - 1], ...writes.map((one) => [one.key, one.value])] as []),
      );
    }
    for (let round = 0; round < 40; round++) {
      shards.readPolicy.mode = random.below(2) === 0 ? "sync" : "async";
      const [version, reverse] = [1 + random.below(3), random.below(2) === 0];
      const [start, end] = [keyAt(random.below(15)), keyAt(15 + random.below(16))];
      const wanted = [...states[version]]
        .filter(([key, value]) => value !== undefined && key >= start && key < end)
        .sort(([left], [right]) => (left < right) === reverse ? 1 : -1);
      const found = await shards.list({ ...treeRange({ start, end }), version, reverse });
      ok(JSON.stringify(found) === JSON.stringify(wanted), `seed ${seed}, round ${round}`);
    }
  }
});

Deno.test("a page over many shards reads only the large values that it returns", async () => {
  await using shards = await shardsOf(32);
  await shards.write(largeWrites(128));
  await shards.write(largeWrites(128));
  shards.readPolicy.mode = "async";
  equal((await shards.list()).length, 128);
  for (const reverse of [false, true]) {
    for (const one of shards.reads) one.reset();
    equal((await shards.list({ reverse }, 3)).length, 3);
    const readBytes = sumBy(shards.reads, ({ asyncBytes }) => asyncBytes);
    // Each read takes the next block along.
    ok(readBytes < 7 * largeBytes, `${readBytes} bytes`);
  }
});

Deno.test("a list over shards does not reload blocks that have no outline", async () => {
  for (const [cacheBytes, compression] of [[0, "none"], [0, "zstd"], [1e6, "zstd"]] as const) {
    await using shards = await shardsOf(2, cacheBytes, compression);
    for (const table of [0, 1, 2]) {
      await shards.write(largeWrites(60).filter((_, at) => at % 3 === table));
    }
    shards.readPolicy.mode = "async";
    for (const reverse of [false, true]) {
      for (const one of shards.reads) one.reset();
      equal((await shards.list({ reverse })).length, 60);
      const readCount = sumBy(shards.reads, ({ asyncCount }) => asyncCount);
      ok(readCount <= 60, `${readCount} reads with ${cacheBytes} bytes and ${compression}`);
      deepEqual(shards.reads.flatMap(({ blocking }) => blocking), []);
    }
  }
});

Deno.test("the neighbors of a large value, and a rough size, are read without it", async () => {
  await using shards = await shardsOf(1, 0);
  await shards.write([{ key: "a", value: "1" }, ...largeWrites(5), { key: "z", value: "1" }]);
  shards.readPolicy.mode = "async";
  const [reads] = shards.reads;
  reads.reset();
  deepEqual(await shards.list(treeRange({ start: "a", end: "b" })), [["a", "1"]]);
  deepEqual(await shards.list(treeRange({ start: "l" })), [["z", "1"]]);
  ok(reads.asyncBytes < largeBytes / 10, `${reads.asyncBytes} bytes`);
  const range = treeRange({ start: keyAt(1), end: keyAt(4) });
  equal(shards.store.sizeOf({ ...range, isRough: true }).count, 4, "The block at the end counts");
  deepEqual(reads.blocking, []);
});

Deno.test("once a turn is spent, large blocks load a few at a time, and small ones still at once", async () => {
  await using shards = await shardsOf(1, 0);
  await shards.write([{ key: "a", value: "1" }, ...largeWrites(100)]);
  const { store, turn, readPolicy, reads: [reads] } = shards;
  const getAll = (keys: string[]) =>
    Promise.all(keys.map(async (key) => {
      using task = new ReadTask();
      return (await task.lookup(() => store.get(treeKeyOf(key), versionMax)))?.bytes.length;
    }));
  reads.reset();
  deepEqual(await getAll([keyAt(0)]), [largeBytes]);
  deepEqual([reads.blocking.length, readPolicy.isSlow], [1, false]);
  turn.isSpent = true;
  reads.reset();
  deepEqual(await getAll(["a", ...largeWrites(100).map(({ key }) => key)]), [
    1,
    ...Array(100).fill(largeBytes),
  ]);
  deepEqual([reads.blocking.length, reads.asyncCount, readPolicy.isSlow], [1, 100, true]);
  ok(reads.inFlightCountMax * largeBytes < 4_400_000, `${reads.inFlightCountMax} loads at once`);
});
