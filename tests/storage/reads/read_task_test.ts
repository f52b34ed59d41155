import { deepEqual, equal, fail, ok, rejects } from "node:assert/strict";
import { Slices } from "../../../storage/env/mod.ts";
import * as storage from "../../../storage/mod.ts";
import { roundCountMax } from "../../../storage/reads/point_reads.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { applyEntry, openEngine, tinyOptions } from "../../support/storage/engine_fixture.ts";
import { TableReads } from "../../support/storage/table_reads.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const { BlockCache, ReadTask, runLoadSteps, tryGet, tryGets, tryRead } = storage;

const keys = Array.from({ length: 10 }, (_, at) => `ukey${at}`);
const clock = { monotonicMs: () => 0, yield: () => Promise.resolve() };
const textOf = (found?: { bytes: Uint8Array }) =>
  found && new TextDecoder().decode(found.bytes).trim();

/** Opens an engine on a slow disk without a cache. Each key names the next one, and hides an older value. */
async function coldEngine() {
  const disk = new SimDisk();
  const counts = new TableReads(disk);
  const engine = await openEngine({
    disk,
    blockCache: new BlockCache(0),
    options: {
      ...tinyOptions,
      tableSizeBytesTarget: 65_536,
      level0FileCountCompact: 8,
      isAutovacuumOn: false,
    },
  });
  for (const valueAt of [() => "stale", (at: number) => keys[at + 1] ?? "end"]) {
    applyEntry(engine, keys.map((key, at) => ({ key, value: valueAt(at).padEnd(300) })));
    await engine.flush();
  }
  engine.readPolicy.mode = "async";
  counts.reset();
  const version = engine.applied.lastVersion;
  return {
    engine,
    counts,
    version,
    get: (key: string) => textOf(engine.get(key, version)),
    [Symbol.asyncDispose]: () => engine.close(),
  };
}

Deno.test("Storage exports nothing that signals a miss or sets cache-only mode", async () => {
  const internals = [
    await import("../../../storage/cache/block_miss.ts"),
    await import("../../../storage/cache/block_pins.ts"),
  ].flatMap((module): unknown[] => Object.values(module));
  const { ReadAhead } = await import("../../../storage/reads/read_ahead.ts");
  const { attemptGet } = await import("../../../storage/reads/short_reads.ts");
  const { getOrMiss } = await import("../../../storage/reads/point_reads.ts");
  internals.push(ReadAhead, attemptGet, getOrMiss);
  deepEqual(Object.entries(storage).filter(([, value]) => internals.includes(value)), []);
});

Deno.test("A lookup never takes a miss for an absent key or an older value", async () => {
  await using cold = await coldEngine();
  const { engine, version } = cold;
  using task = new ReadTask();
  const seen: unknown[] = [];
  await task.lookup(() => seen.push(cold.get(keys[0])));
  await task.lookup(() => seen.push(engine.entry(keys[3], version)?.version));
  deepEqual(seen, [keys[1], version]);
  deepEqual([cold.counts.asyncCount, cold.counts.blocking], [2, []]);
  equal(task.lookup(() => cold.get("unknown")), undefined);
});

Deno.test("A get finishes only with the key's value, and restarts after a miss", async () => {
  await using cold = await coldEngine();
  const seen: unknown[] = [];
  const finish = (found?: { bytes: Uint8Array }) => ({ count: seen.push(textOf(found)) });
  const get = { source: cold.engine, key: keys[0], version: cold.version, finish };
  equal(tryGet(get), undefined);
  deepEqual([seen, cold.counts.asyncCount], [[], 0]);
  const task = new ReadTask();
  const start = (): object | Promise<object> => task.get(get, start);
  deepEqual([await start(), seen], [{ count: 1 }, [keys[1]]]);
  equal(tryGet(get), undefined, "the block is unpinned again");
  deepEqual(task.get({ ...get, key: "unknown" }, fail), { count: 2 });
  deepEqual([seen, cold.counts.blocking], [[keys[1], undefined], []]);
});

Deno.test("A get counts its pinned blocks until its restart has ended", async () => {
  await using cold = await coldEngine();
  const getBudget = { pinnedBytes: 0 };
  const get = (key: string, restart: () => unknown): unknown =>
    new ReadTask({ getBudget })
      .get({ source: cold.engine, key, version: cold.version, finish: textOf }, restart);
  const confirmation = Promise.withResolvers<void>();
  const stalled = get(keys[0], () => confirmation.promise) as Promise<void>;
  ok(getBudget.pinnedBytes > 0);
  const failed = Promise.all([rejects(stalled), rejects(confirmation.promise)]);
  confirmation.reject(new Error("No leader"));
  await failed;
  equal(getBudget.pinnedBytes, 0);
});

Deno.test("A read that catches its miss has no result", async () => {
  await using cold = await coldEngine();
  const careless = (read: () => string | undefined) => {
    try {
      return read();
    } catch {
      return "absent";
    }
  };
  const read = () => careless(() => cold.get(keys[0]));
  using task = new ReadTask();
  equal(tryRead(read, () => "cold"), "cold");
  equal(await task.lookup(read), keys[1]);
  equal(await storage.readWithoutBlocking(read), keys[1]);
  const throughView = (cached: storage.CachedView) =>
    careless(() => textOf(cached(cold.engine).get(keys[0], cold.version)));
  equal(await tryGets(throughView, () => Promise.resolve("cold")), "cold");
  // A miss that an inner read has dealt with does not concern the outer one.
  equal(tryRead(() => tryRead(read, () => "inner"), () => "outer"), "inner");
});

Deno.test("A rehearsal returns only trials that missed nothing, and loads in parallel", async () => {
  await using cold = await coldEngine();
  using task = new ReadTask();
  const steps = task.rehearse(cold.engine, [keys[0], keys[5]], function* (first, source) {
    const second = textOf(source.get(first, cold.version));
    yield;
    return second && textOf(source.get(second, cold.version));
  });
  deepEqual(await runLoadSteps(steps, clock), [keys[2], keys[7]]);
  deepEqual([cold.counts.inFlightCountMax, cold.counts.blocking], [2, []]);
});

for (const [depth, what] of [[8, "a short"], [2 * roundCountMax, "too long a"]] as const) {
  Deno.test(`A prefetch never blocks on ${what} chain of reads`, async () => {
    await using cold = await coldEngine();
    const chain = Array.from({ length: depth }, (_, at) => `uchain${at}`);
    applyEntry(cold.engine, chain.map((key) => ({ key, value: key.padEnd(300) })));
    await cold.engine.flush();
    cold.counts.reset();
    const { lastVersion } = cold.engine.applied;
    using task = new ReadTask();
    await task.prefetch([chain], (links) => links.map((key) => cold.engine.get(key, lastVersion)));
    equal(cold.counts.blocking.length, 0);
    ok(cold.counts.asyncCount >= Math.min(depth, roundCountMax));
  });
}

Deno.test("A lookup fails if its task is cancelled or disposed while it waits", async () => {
  await using cold = await coldEngine();
  const read = () => cold.get(keys[0]);
  const cancelled = new Error("cancelled");
  for (
    const options of [
      { check: () => fail(cancelled) },
      { limitWait: () => Promise.reject(cancelled) },
      { slices: new Slices(clock, { signal: AbortSignal.abort(cancelled) }) },
    ]
  ) {
    using task = new ReadTask(options);
    await rejects(async () => await task.lookup(read), cancelled);
  }
  const task = new ReadTask();
  const waiting = task.lookup(read);
  ok(waiting instanceof Promise);
  task[Symbol.dispose]();
  await rejects(waiting, expectedInvariant(/disposed/));
  equal(tryRead(read, () => "cold"), "cold");
});
