import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { versionMax } from "../../../storage/model/cursor.ts";
import type { Engine } from "../../../storage/engine.ts";
import { type Disk, type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import type { Horizons } from "../../../storage/model/key_space.ts";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import { SstableReader } from "../../../storage/reads/sstable_reader.ts";
import { readManifest } from "../../../storage/lsm/manifest.ts";
import { tableFileName } from "../../../storage/sstable/table_footer.ts";
import type { ContentRequest } from "../../../storage/mvcc/range_content.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { crashed, damageName, damages, processKill } from "../../sim/disk/disk_damage.ts";
import { FaultPlan } from "../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import {
  applyEntry,
  directory,
  EngineModel,
  expectSame,
  memoryDisk,
  openEngine,
  settled,
  type TestWrite,
  textAt,
} from "../../support/storage/engine_fixture.ts";
import { remove, scan } from "../mvcc/churn_fixture.ts";
import { countRule } from "../mvcc/rule_fixture.ts";

/** A replica of a test. */
interface Member {
  readonly disk: Disk;
  readonly engine: Engine;
}

async function openMember(): Promise<Member> {
  const disk = memoryDisk();
  return { disk, engine: await openEngine({ disk, blockCache: new BlockCache(0, 0) }) };
}

/** A log that all members apply: entry n is the same everywhere. */
class TestLog {
  readonly model = new EngineModel();
  readonly entries: { readonly writes: TestWrite[]; readonly horizons: Partial<Horizons> }[] = [];

  constructor(random: Random, entryCount: number) {
    let watermark = 0;
    for (let index = 1; index <= entryCount; index++) {
      const keys = new Set(numbersTo(1 + random.below(4)).map(() => keyOf(random.below(70))));
      const writes = [...keys].map((key) => ({
        key,
        value: random.below(4) === 0 ? undefined : `${index}`.padEnd(20 + random.below(90), "x"),
      }));
      watermark = Math.max(watermark, index - 30 - random.below(30));
      this.model.write(index, writes);
      this.entries.push({
        writes,
        horizons: { userVersion: watermark, rules: [countRule("kc", watermark, 3)] },
      });
    }
  }

  apply({ engine }: Pick<Member, "engine">, through = this.entries.length): void {
    while (engine.applied.index < Math.min(through, this.entries.length)) {
      const { writes, horizons } = this.entries[engine.applied.index];
      applyEntry(engine, writes, 0, horizons);
    }
  }
}

function keyOf(number: number): string {
  return `k${"abc"[number % 3]}${String(number).padStart(2, "0")}`;
}

/** Flips a bit in a data block. */
function rot({ disk }: Member, random: Random): void {
  const tables = readManifest({ disk, directory })?.fold.tables() ?? [];
  const { meta } = tables[random.below(tables.length)];
  const file = disk.open(`${directory}/${tableFileName(meta.number)}`, "modify");
  // The tables of these tests are not compressed, and begin with their data.
  const position = random.below(meta.payloadBytes);
  const byte = new Uint8Array(1);
  file.readSync(byte, position);
  file.writeSync(Uint8Array.of(byte[0] ^ 4), position);
  file.close();
}

/** Asks the others in turn. */
function from(others: readonly Member[], asked: ContentRequest[] = []) {
  return async (request: ContentRequest) => {
    asked.push(request);
    let failure: unknown;
    for (const { engine } of others) {
      await Promise.resolve();
      try {
        return engine.content(request);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  };
}

/** Reads everything, so that damage is met. */
function readAll({ engine }: Pick<Member, "engine">, model: EngineModel): void {
  for (const key of model.keys.keys()) {
    try {
      for (const _ of engine.versions(key, versionMax));
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  }
}

/** Compares what is kept with the model: some versions, and the histories under the rule. */
function expectKept(engine: Engine, model: EngineModel): void {
  const { lastVersion, horizons: { userVersion } } = engine.applied;
  for (const version of [userVersion, Math.floor((userVersion + lastVersion) / 2), lastVersion]) {
    expectSame(engine, model, version);
  }
  for (const key of model.keys.keys()) {
    for (let version = 1; version < userVersion; version += 11) {
      try {
        equal(textAt(engine, key, version), model.get(key, version), `${key} at ${version}`);
      } catch (error) {
        if (!(error instanceof StorageError) || error.code !== "version_vacuumed") throw error;
      }
    }
  }
}

/** A tree whose tables have many blocks, and a sound twin. */
async function twins(): Promise<{ taker: Member; giver: Member; model: EngineModel }> {
  const [taker, giver] = [await openMember(), await openMember()];
  const model = new EngineModel();
  for (let index = 1; index <= 40; index++) {
    const writes = numbersTo(5).map((slot) => ({
      key: `k${String((index * 5 + slot) % 100).padStart(3, "0")}`,
      value: `${index}`.padEnd(60, "x"),
    }));
    model.write(index, writes);
    for (const { engine } of [taker, giver]) applyEntry(engine, writes);
  }
  await taker.engine.flush();
  await taker.engine.vacuum();
  return { taker, giver, model };
}

/** Damages the block of a key in the newest table that holds it. */
function rotKey({ disk }: Pick<Member, "disk">, key: string): void {
  const tables = readManifest({ disk, directory })?.fold.tables() ?? [];
  const newestFirst = tables.sort((left, right) =>
    left.level - right.level || right.meta.number - left.meta.number
  );
  for (const { meta } of newestFirst) {
    const path = `${directory}/${tableFileName(meta.number)}`;
    const reader = SstableReader.open({ disk, path, meta, cache: new BlockCache(0) });
    const { index } = reader;
    const block = numbersTo(index.blockCount).map((number) => number - 1).find((block) => {
      const { start, end } = index.rangeOf(block, meta.smallestKey);
      return start <= key && key < end;
    });
    reader.close();
    if (block === undefined || meta.largestKey < key) continue;
    const file = disk.open(path, "modify");
    file.writeSync(Uint8Array.of(255), index.handleOf(block).offset);
    file.close();
    return;
  }
}

/** Damages the block of a key, and lets a read meet it. */
function rotAndMeet(member: Member, key: string): void {
  rotKey(member, key);
  throws(() => member.engine.get(key, versionMax), { code: "corruption" });
}

/** Applies one entry to both members. */
function applyBoth(members: readonly Member[], write: TestWrite, watermark = 0): void {
  for (const { engine } of members) applyEntry(engine, [write], watermark);
}

Deno.test("Engine.repair() fetches the keys of the damaged block, and no others", async () => {
  const { taker, giver, model } = await twins();
  rotAndMeet(taker, "k050");
  const asked: ContentRequest[] = [];
  const { blockCount, fetchedBytes } = await taker.engine.repair(from([giver], asked));
  equal(blockCount, 1);
  // The second one is after the flush.
  equal(asked.length, 2);
  ok(asked[0].start <= "k050" && asked[0].end > "k050");
  const keyCount =
    [...model.keys.keys()].filter((key) => key >= asked[0].start && key < asked[0].end).length;
  ok(keyCount < 8, `${keyCount} of 100 keys`);
  ok(fetchedBytes < taker.engine.tableSizeBytes / 10, `${fetchedBytes} bytes`);
  deepEqual((await taker.engine.check()).problems, []);
  expectSame(taker.engine, model, taker.engine.applied.lastVersion);
  deepEqual(await taker.engine.repair(from([])), {
    blockCount: 0,
    leftCount: 0,
    fetchedBytes: 0,
  });
  for (const { engine } of [taker, giver]) await engine.close();
});

Deno.test("Engine.repair() clears dead ranges, so that scans see the fetched values", async () => {
  const { taker, giver, model } = await twins();
  const keys = [...model.keys.keys()];
  remove(taker.engine, keys);
  // The replicas must differ for a stale range to be observable.
  remove(giver.engine, keys.filter((key) => key !== "k050"));
  deepEqual(scan(taker.engine).keys, []);
  await taker.engine.flush();
  await settled();
  rotAndMeet(taker, "k050");
  await taker.engine.repair(from([giver]));
  deepEqual(scan(taker.engine).keys, ["k050"]);
  for (const { engine } of [taker, giver]) await engine.close();
});

Deno.test("Engine.repair() brings back no value whose tombstone was in the damaged block", async () => {
  const { taker, giver } = await twins();
  applyBoth([taker, giver], { key: "k050", value: undefined });
  applyBoth([taker, giver], { key: "k999", value: "last" }, 41);
  // The giver has dropped the tombstone and all that it hides.
  await giver.engine.flush();
  await giver.engine.vacuum();
  equal(giver.engine.entry("k050", versionMax), undefined);
  await taker.engine.flush();
  rotAndMeet(taker, "k050");
  await taker.engine.repair(from([giver]));
  equal(textAt(taker.engine, "k050", versionMax), undefined);
  for (const { engine } of [taker, giver]) await engine.close();
});

Deno.test("Engine.repair() lets writes and flushes go on, and keeps holds and what is newer", async () => {
  const { taker, giver } = await twins();
  rotAndMeet(taker, "k050");
  const held = taker.engine.hold({ version: 40, kind: "read", owner: "test" });
  const fetch = from([giver]);
  const repaired = taker.engine.repair(async (request) => {
    for (const value of ["newer", "newest"]) {
      applyBoth([taker, giver], { key: "k050", value });
      await taker.engine.flush();
    }
    return await fetch(request);
  });
  await repaired;
  equal(textAt(taker.engine, "k050", versionMax), "newest");
  equal(textAt(taker.engine, "k050", 41), "newer");
  equal(textAt(taker.engine, "k050", 40), textAt(giver.engine, "k050", 40));
  equal(held.isEnded, false);
  await taker.engine.vacuum();
  equal(textAt(taker.engine, "k050", versionMax), "newest");
  for (const { engine } of [taker, giver]) await engine.close();
});

Deno.test("Engine.repair() finds the damage that has halted merges", async () => {
  const { taker, giver, model } = await twins();
  const { engine } = taker;
  rotKey(taker, "k050");
  const writes = [...model.keys.keys()].map((key) => ({ key, value: "new" }));
  model.write(41, writes);
  for (const member of [taker, giver]) applyEntry(member.engine, writes, 41);
  await engine.flush();
  await rejects(engine.vacuum(), { code: "corruption" });
  ok((await engine.repair(from([giver]))).blockCount > 0);
  equal(engine.failure, undefined);
  await engine.vacuum();
  deepEqual((await engine.check()).problems, []);
  expectSame(engine, model, 41);
  for (const member of [taker, giver]) await member.engine.close();
});

Deno.test("Engine.repair() mends what it meets in the tables that it writes anew", async () => {
  const { taker, giver, model } = await twins();
  for (const key of ["k047", "k048", "k052", "k053"]) rotKey(taker, key);
  rotAndMeet(taker, "k050");
  const { blockCount } = await taker.engine.repair(from([giver]));
  ok(blockCount > 1, `${blockCount} blocks`);
  equal(textAt(taker.engine, "k050", versionMax), model.get("k050", versionMax));
  for (const { engine } of [taker, giver]) await engine.close();
});

/** Damages the part of a table that is so many bytes before its end. */
function rotEnd({ disk }: Pick<Member, "disk">, tableNumber: number, beforeEnd: number): void {
  const file = disk.open(`${directory}/${tableFileName(tableNumber)}`, "modify");
  const position = file.sizeBytes() - beforeEnd;
  const byte = new Uint8Array(1);
  file.readSync(byte, position);
  file.writeSync(Uint8Array.of(byte[0] ^ 1), position);
  file.close();
}

for (const [part, beforeEnd] of [["footer", 30], ["properties", 80]] as const) {
  Deno.test(`a table with damaged ${part} costs its keys, and Engine.repair() replaces them`, async () => {
    const { taker, giver, model } = await twins();
    await taker.engine.close();
    const [{ meta }] = readManifest({ disk: taker.disk, directory })?.fold.tables() ?? [];
    rotEnd(taker, meta.number, beforeEnd);
    const engine = await openEngine({ disk: taker.disk });
    equal(engine.failure?.code, "corruption");
    const isLost = (key: string) => key >= meta.smallestKey && key <= meta.largestKey;
    for (const key of model.keys.keys()) {
      if (isLost(key)) throws(() => engine.get(key, 40), { code: "corruption" });
      else equal(textAt(engine, key, 40), model.get(key, 40));
    }
    const asked: ContentRequest[] = [];
    await engine.repair(from([giver], asked));
    const wanted = [meta.smallestKey, `${meta.largestKey}\0`];
    deepEqual(asked.map(({ start, end }) => [start, end]), [wanted, wanted]);
    equal(engine.failure, undefined);
    deepEqual((await engine.check()).problems, []);
    expectSame(engine, model, 40);
    await engine.close();
    await giver.engine.close();
  });
}

Deno.test("Engine.repair() replaces a table whose end has rotted while it was open", async () => {
  const { taker, giver, model } = await twins();
  const { engine, disk } = taker;
  rotAndMeet(taker, "k050");
  for (const { meta } of readManifest({ disk, directory })?.fold.tables() ?? []) {
    if (meta.smallestKey <= "k050" && meta.largestKey >= "k050") rotEnd(taker, meta.number, 30);
  }
  await engine.repair(from([giver]));
  deepEqual((await engine.check()).problems, []);
  expectSame(engine, model, 40);
  for (const member of [taker, giver]) await member.engine.close();
});

/** Damages the end of a table, and has a merge meet it. @returns The table. */
async function rotEndAndMerge({ taker, giver, model }: Awaited<ReturnType<typeof twins>>) {
  const { engine, disk } = taker;
  const [{ meta }] = readManifest({ disk, directory })?.fold.tables() ?? [];
  rotEnd(taker, meta.number, 30);
  const writes = [...model.keys.keys()].map((key) => ({ key, value: "new" }));
  model.write(41, writes);
  for (const member of [taker, giver]) applyEntry(member.engine, writes, 41);
  await engine.flush();
  await rejects(engine.vacuum(), { code: "corruption" });
  return meta;
}

Deno.test("Engine.repair() replaces a table with a rotten end while its blocks are read", async () => {
  const setting = await twins();
  const { taker, giver, model } = setting;
  const { engine } = taker;
  await rotEndAndMerge(setting);
  const give = from([giver]);
  await engine.repair((request) => {
    readAll(taker, model);
    return give(request);
  });
  equal(engine.failure, undefined);
  deepEqual((await engine.check()).problems, []);
  expectSame(engine, model, 41);
  for (const member of [taker, giver]) await member.engine.close();
});

Deno.test("Engine.repair() lets merges go on if the bytes are right again", async () => {
  const { taker, giver, model } = await twins();
  const { engine, disk } = taker;
  const [{ meta }] = readManifest({ disk, directory })?.fold.tables() ?? [];
  rotEnd(taker, meta.number, 30);
  for (let index = 41; engine.failure === undefined; index++) {
    const writes = [...model.keys.keys()].map((key) => ({ key, value: `${index}` }));
    model.write(index, writes);
    applyEntry(engine, writes, index);
    await engine.flush();
    await settled();
  }
  rotEnd(taker, meta.number, 30);
  equal((await engine.repair(from([]))).blockCount, 0);
  equal(engine.failure, undefined);
  await engine.vacuum();
  expectSame(engine, model, engine.applied.lastVersion);
  for (const member of [taker, giver]) await member.engine.close();
});

Deno.test("Engine.repair() replaces what others can give, and leaves the rest without a flush", async () => {
  const { taker, giver, model } = await twins();
  const { engine } = taker;
  for (const key of ["k010", "k080"]) rotAndMeet(taker, key);
  const give = from([giver]);
  const ask = (request: ContentRequest) => {
    if (request.start <= "k080" && request.end > "k080") throw new TypeError("nobody has it");
    return give(request);
  };
  const { blockCount, leftCount } = await engine.repair(ask);
  deepEqual([blockCount, leftCount], [1, 1]);
  equal(textAt(engine, "k010", 40), model.get("k010", 40));
  throws(() => engine.get("k080", 40), { code: "corruption" });
  for (const member of [taker, giver]) applyEntry(member.engine, [{ key: "k1", value: "new" }]);
  await rejects(engine.repair(ask), TypeError);
  equal(engine.durableIndex, 40);
  await engine.repair(give);
  expectSame(engine, model, 40);
  for (const member of [taker, giver]) await member.engine.close();
});

Deno.test("Engine.repair() leaves the tree as it was if nobody gives the content", async () => {
  const { taker, giver, model } = await twins();
  rotAndMeet(taker, "k050");
  await settled();
  const names = taker.disk.list(directory).length;
  await rejects(taker.engine.repair(() => Promise.reject(new TypeError("nobody"))), TypeError);
  await rejects(taker.engine.repair(() => Promise.resolve(new Uint8Array(9))), {
    code: "corruption",
  });
  equal(taker.disk.list(directory).length, names);
  throws(() => taker.engine.get("k050", versionMax), { code: "corruption" });
  equal(textAt(taker.engine, "k010", versionMax), model.get("k010", versionMax));
  await taker.engine.repair(from([giver]));
  expectSame(taker.engine, model, 40);
  for (const { engine } of [taker, giver]) await engine.close();
});

Deno.test("Engine.content() refuses an entry before its last flush, and one that is to come", async () => {
  const { taker, giver } = await twins();
  const range = { start: "k", startVersion: versionMax, end: "l" };
  throws(() => giver.engine.content({ ...range, index: 41, lastVersion: 41 }), {
    code: "version_vacuumed",
  });
  giver.engine.content({ ...range, index: 40, lastVersion: 40 });
  throws(() => taker.engine.content({ ...range, index: 39, lastVersion: 39 }), {
    code: "version_vacuumed",
  });
  for (const { engine } of [taker, giver]) await engine.close();
});

/** Three members with the same log, flushed and merged at different times, and one damaged block each. */
async function damagedMembers(random: Random): Promise<{ log: TestLog; members: Member[] }> {
  const log = new TestLog(random, 150 + random.below(150));
  const members = [await openMember(), await openMember(), await openMember()];
  for (const member of members) {
    while (member.engine.applied.index < log.entries.length - 10) {
      log.apply(member, member.engine.applied.index + 1 + random.below(40));
      if (random.below(2) === 0) await member.engine.flush();
      if (random.below(6) === 0) await member.engine.vacuum();
    }
    await settled();
    log.apply(member);
    rot(member, random);
  }
  return { log, members };
}

// Guarantee: DUR-5
Deno.test(
  "Engine.repair() mends trees that are damaged in different places, at every version that is kept",
  withShare({ few: 2, sweep: 6 }, async (share) => {
    let mendedCount = 0;
    for (const seed of share.of(numbersTo(300))) {
      const random = new SeededRandom(seed);
      const { log, members } = await damagedMembers(random);
      let isCommon = false;
      for (const member of members) {
        const others = members.filter((other) => other !== member);
        readAll(member, log.model);
        try {
          equal((await member.engine.repair(from(others))).blockCount, 1, `seed ${seed}`);
        } catch (error) {
          // The same keys are damaged on all.
          if (!(error instanceof StorageError) || error.code !== "corruption") throw error;
          isCommon = true;
        }
      }
      for (const { engine } of isCommon ? [] : members) {
        deepEqual((await engine.check()).problems, [], `seed ${seed}`);
        expectKept(engine, log.model);
        await engine.vacuum();
        expectKept(engine, log.model);
        mendedCount++;
      }
      for (const { engine } of members) await engine.close();
    }
    ok(mendedCount > 0);
  }),
);

/** A durable tree with a damaged block, and a giver. */
async function crashSetting() {
  const image = new DiskImage();
  const disk = new SimDisk(image);
  disk.createDirectory("node");
  await disk.syncDirectory("");
  const engine = await openEngine({ disk });
  const giver = await openMember();
  const random = new SeededRandom(7);
  const log = new TestLog(random, 60);
  log.apply({ engine });
  log.apply(giver);
  await engine.flush();
  await settled();
  await engine.close();
  rotKey({ disk }, "ka00");
  return { start: crashed(image, { damage: processKill, random }), giver, model: log.model };
}

type CrashSetting = Awaited<ReturnType<typeof crashSetting>>;

/** Opens and repairs, trying again as a caller would. @returns Whether it came to an end. */
async function openAndRepair(
  { giver, model }: CrashSetting,
  { disk, clock }: { disk: SimDisk; clock: SimClock },
): Promise<boolean> {
  let engine: Engine | undefined;
  let isRepaired = false;
  try {
    engine = await openEngine({ disk, clock, onFatal() {} });
    readAll({ engine }, model);
    for (let attempt = 0; attempt < 3 && !isRepaired; attempt++) {
      try {
        isRepaired = (await engine.repair(from([giver]))).blockCount > 0;
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
        await clock.sleep(200);
      }
    }
    await clock.sleep(500);
  } catch (error) {
    // Without power nothing else can be expected.
    if (!(error instanceof StorageError || disk.isFrozen)) throw error;
  }
  await engine?.close().catch(() => {});
  return isRepaired;
}

/** Opens what is left: all that can be read is right, and the rest can be repaired. */
async function expectRight(
  image: DiskImage,
  setting: CrashSetting,
  what: string,
): Promise<boolean> {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(image, { clock });
  const engine = await scheduler.until(openEngine({ disk, clock }));
  const { model, giver } = setting;
  const { lastVersion } = engine.applied;
  let isWhole = true;
  for (const key of model.keys.keys()) {
    try {
      equal(textAt(engine, key, lastVersion), model.get(key, lastVersion), `${what}: ${key}`);
    } catch (error) {
      if (!(error instanceof StorageError) || error.code !== "corruption") throw error;
      isWhole = false;
    }
  }
  await scheduler.until(engine.repair(from([giver])));
  expectSame(engine, model, lastVersion);
  deepEqual((await scheduler.until(engine.check())).problems, [], what);
  await scheduler.until(engine.close());
  equal(disk.openFileCount, 0, what);
  return isWhole;
}

Deno.test(
  "a power cut before any operation of a repair leaves the damage or the repaired tree",
  withShare({ few: 6, sweep: Infinity }, async (share) => {
    const setting = await crashSetting();
    const run = async (onOperation: (disk: SimDisk, number: number) => void) => {
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const disk: SimDisk = new SimDisk(setting.start.fork(), {
        clock,
        onOperation: ({ number }) => onOperation(disk, number),
      });
      const running = openAndRepair(setting, { disk, clock });
      const isRepaired = await scheduler.until(
        Promise.race([running, clock.sleep(60_000).then(() => false)]),
      );
      return { disk, isRepaired };
    };
    const whole = await run(() => {});
    ok(whole.isRepaired);
    const { operationCount } = whole.disk;
    const found = new Set<boolean>();
    for (const point of share.of(numbersTo(operationCount))) {
      const { disk, isRepaired } = await run((disk, number) => {
        if (number === point) disk.freeze();
      });
      for (const damage of damages) {
        const image = crashed(disk.image, { damage, random: new SeededRandom(point) });
        const what = `power cut before ${point} of ${operationCount}, ${damageName(damage)}`;
        const isWhole = await expectRight(image, setting, what);
        ok(isWhole || !isRepaired, `${what}: a repair is durable`);
        found.add(isWhole);
      }
    }
    if (share.isWhole) equal(found.size, 2);
    await setting.giver.engine.close();
  }),
);

Deno.test(
  "an operation of a repair that fails leaves the damage or the repaired tree",
  withShare({ few: 10, sweep: Infinity }, async (share) => {
    const setting = await crashSetting();
    for (const point of share.of(numbersTo(400))) {
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const code = point % 2 === 0 ? "io" : "disk_full";
      const faults = new FaultPlan([{ skipCount: point - 1, times: 1, code }]);
      const disk = new SimDisk(setting.start.fork(), { clock, faults });
      await scheduler.until(openAndRepair(setting, { disk, clock }));
      equal(disk.openFileCount, 0, `operation ${point} fails`);
      const image = crashed(disk.image, { damage: damages[1], random: new SeededRandom(point) });
      await expectRight(image, setting, `operation ${point} fails`);
    }
    await setting.giver.engine.close();
  }),
);
