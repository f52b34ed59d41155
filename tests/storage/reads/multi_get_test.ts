import { deepEqual, equal, ok } from "node:assert/strict";
import { BlockCache, keyCachingLookupCount } from "../../../storage/cache/block_cache.ts";
import type { Engine } from "../../../storage/engine.ts";
import { latin1Bytes, latin1Decode, SeededRandom } from "../../../storage/env/mod.ts";
import type { EngineConfig } from "../../../storage/lsm/tree.ts";
import { emptyCatalog } from "../../../storage/mod.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import {
  applyEntry,
  EngineModel,
  memoryDisk,
  openEngine,
  textAt,
} from "../../support/storage/engine_fixture.ts";
import { expiringOptions, expiringText } from "../../support/storage/retention_model.ts";

const keys = numbersTo(60).map((number) => `k${"x".repeat(number % 3)}${number}`).sort();
/** Nothing is flushed or merged unless a test asks for it. */
const stillOptions = {
  ...expiringOptions,
  memtableSizeBytesMax: 1_048_576,
  level0FileCountCompact: 8,
};

async function open(config: Partial<EngineConfig>): Promise<Engine & AsyncDisposable> {
  const engine = await openEngine({ disk: memoryDisk(), ...config });
  return Object.assign(engine, { [Symbol.asyncDispose]: () => engine.close() });
}

function cachedTexts(engine: Engine, version: number, asked = keys): (string | undefined)[] {
  return engine.locateCached(asked, version)
    .map((found) => found && latin1Decode(found.source, found.valueStart, found.valueEnd));
}

function cachedCount(engine: Engine, version: number): number {
  return cachedTexts(engine, version).filter((text) => text !== undefined).length;
}

function warm(engine: Engine): void {
  for (let count = 0; count <= keyCachingLookupCount; count++) {
    for (const key of keys) engine.get(key, engine.applied.lastVersion);
  }
}

/** Opens an engine with one table, which has all keys at version 1. */
async function filled(
  value: string,
  blockCache = new BlockCache(65_536),
): Promise<Engine & AsyncDisposable> {
  const engine = await open({ options: stillOptions, blockCache });
  applyEntry(engine, keys.map((key) => ({ key, value })));
  await engine.flush();
  warm(engine);
  return engine;
}

Deno.test(
  "Gets and multi-gets through key caches equal a model at every version",
  withShare({ few: 3, sweep: 20 }, async (share) => {
    for (const seed of share.of(numbersTo(500))) {
      const random = new SeededRandom(seed);
      await using engine = await open({ options: stillOptions });
      const model = new EngineModel();
      let foundCount = 0;
      for (let round = 0; round < 6; round++) {
        for (let count = 0; count < 6; count++) {
          const writes = keys.filter((_, at) => at % 7 === 0 || random.below(6) === 0).map((
            key,
          ) => (
            { key, value: random.below(5) === 0 ? undefined : `${key}@${round}.${count}` }
          ));
          model.write(applyEntry(engine, writes), writes);
        }
        if (round !== 5) await engine.flush();
        if (round === 2) await engine.vacuum();
        warm(engine);
        for (const version of numbersTo(engine.applied.lastVersion)) {
          const asked = version % 2 === 0 ? keys : keys.map(() => keys[random.below(keys.length)]);
          for (const [place, text] of cachedTexts(engine, version, asked).entries()) {
            const wanted = model.get(asked[place], version);
            equal(textAt(engine, asked[place], version), wanted);
            equal(text ?? wanted, wanted, `${asked[place]} at ${version}`);
            if (text !== undefined) foundCount++;
          }
        }
      }
      ok(foundCount > 100);
    }
  }),
);

Deno.test("Engine.locateCached() finds no value that is expired, dropped or below a horizon", async () => {
  await using engine = await filled(expiringText("v", 4));
  ok(cachedCount(engine, 3) > keys.length / 2);
  equal(cachedCount(engine, 4), 0);
  const drops = [{ prefix: "k", version: 2 }];
  applyEntry(engine, [], 0, { catalog: { ...emptyCatalog, drops } });
  ok(cachedCount(engine, 1) > 0);
  equal(cachedCount(engine, 2), 0);
  applyEntry(engine, [], 2);
  equal(cachedCount(engine, 1), 0);
});

Deno.test("Engine.locateCached() does not see a suspended entry", async () => {
  await using engine = await filled("old");
  engine.write(keys[1], 2, EntryKind.value, latin1Bytes("new"), 0, 3);
  engine.suspend();
  equal(cachedTexts(engine, 2)[1], "old");
  engine.resume();
  engine.retract();
});

Deno.test("Key caches are charged to the block cache, and give way to blocks", async () => {
  const cache = new BlockCache(16_384);
  {
    await using engine = await filled("v", cache);
    // The first block that would be evicted.
    applyEntry(engine, [{ key: "j", value: "v" }]);
    await engine.flush();
    engine.get("j", 2);
    const { missCount, sizeBytes } = cache;
    ok(cachedCount(engine, 1) > 0);
    applyEntry(engine, [{ key: "l", value: "v".repeat(cache.capacityBytes - sizeBytes) }]);
    await engine.flush();
    engine.get("l", 3);
    equal(cachedCount(engine, 1), 0);
    ok(cache.sizeBytes <= cache.capacityBytes);
    warm(engine);
    engine.get("j", 2);
    equal(cache.missCount, missCount + 1, "No block was evicted");
  }
  equal(cache.sizeBytes, 0);
});

/** Opens an engine whose keys `cold0` to `cold399` have four times the bytes of its cache, and fills that. */
async function overfilled(cache: BlockCache): Promise<Engine & AsyncDisposable> {
  const engine = await filled("v", cache);
  const value = "v".repeat(cache.capacityBytes / 100);
  applyEntry(engine, numbersTo(400).map((number) => ({ key: `cold${number}`, value })));
  await engine.flush();
  readCold(engine);
  return engine;
}

/** Reads each cold key three times in a row, so that a full cache admits its block. */
function readCold(engine: Engine): void {
  for (const count of numbersTo(1_200)) engine.get(`cold${Math.floor(count / 3)}`, 2);
}

Deno.test("A full block cache builds key caches for hot blocks, and evicts both once they are cold", async () => {
  const cache = new BlockCache(65_536);
  {
    await using engine = await overfilled(cache);
    for (let round = 0; round < 2; round++) {
      equal(cachedCount(engine, 1), 0);
      const { missCount } = cache;
      warm(engine);
      warm(engine);
      ok(cache.missCount > missCount, "The blocks were evicted");
      ok(cachedCount(engine, 1) > keys.length / 2);
      ok(cache.sizeBytes <= cache.capacityBytes);
      readCold(engine);
    }
  }
  equal(cache.sizeBytes, 0);
});

Deno.test("A full block cache builds no key caches while reads mostly miss", async () => {
  await using engine = await overfilled(new BlockCache(65_536));
  const random = new SeededRandom(1);
  for (let count = 0; count < 300; count++) {
    engine.get(keys[1], 1);
    equal(cachedCount(engine, 1), 0);
    for (let miss = 0; miss < 8; miss++) engine.get(`cold${random.below(400)}`, 2);
  }
});

Deno.test("A key cache returns once memory is spare again", async () => {
  const cache = new BlockCache(16_384);
  await using engine = await filled("v", cache);
  {
    await using other = await open({ options: stillOptions, blockCache: cache });
    applyEntry(other, [{ key: "l", value: "v".repeat(cache.capacityBytes - cache.sizeBytes) }]);
    await other.flush();
    other.get("l", 1);
    equal(cachedCount(engine, 1), 0);
  }
  warm(engine);
  ok(cachedCount(engine, 1) > keys.length / 2);
});

Deno.test("Keys and values that fit no record of a key cache are still found", async () => {
  const table = { ...stillOptions.table, blockSizeBytes: 200_000 };
  await using engine = await open({
    options: { ...stillOptions, table },
    blockCache: new BlockCache(1_048_576),
  });
  const writes = [
    ["k1", 1],
    ["k2".padEnd(258), 2],
    ["k3", 40_000],
    ["k4", 40_000],
    ["k5", 5],
  ] as const;
  applyEntry(engine, writes.map(([key, size]) => ({ key, value: "v".repeat(size) })));
  await engine.flush();
  for (let count = 0; count < keyCachingLookupCount; count++) {
    for (const [key, size] of writes) equal(textAt(engine, key, 1), "v".repeat(size));
  }
  const found = cachedTexts(engine, 1, writes.map(([key]) => key)).map((text) => text?.length);
  deepEqual(found, [undefined, undefined, 40_000, undefined, undefined]);
});

Deno.test("Engine.isVacant() sees values and tombstones in memtables and tables", async () => {
  await using engine = await filled("v");
  const vacancies = () => ["j", "kx1", "kxy", "kxz", "l"].map((prefix) => engine.isVacant(prefix));
  deepEqual(vacancies(), [true, false, true, true, true]);
  applyEntry(engine, [{ key: "kxy1", value: undefined }, { key: "l", value: "v" }]);
  deepEqual(vacancies(), [true, false, false, true, false]);
  await engine.flush();
  deepEqual(vacancies(), [true, false, false, true, false]);
});
