import { deepEqual, equal, ok } from "node:assert/strict";
import { emptyCatalog } from "../../../storage/model/catalog.ts";
import { lingeringCountMax } from "../../../storage/compaction/dropped.ts";
import type { Engine } from "../../../storage/engine.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import { indexPrefix, keyOfOwner } from "../../../storage/model/key_space.ts";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import { dropsOf } from "../../../storage/mvcc/drops.ts";
import { horizonOf, largestHorizon } from "../../../storage/mvcc/retention.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { crashed, damages } from "../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import {
  drop,
  entryOf,
  fill,
  indexOver,
  keysUnder,
  storedKeys,
  withDrop,
} from "../../support/storage/drop_fixture.ts";
import {
  applyEntry,
  directory,
  drain,
  EngineModel,
  expectSame,
  memoryDisk,
  openEngine,
  settled,
  textAt,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import { countRule, timeRule } from "../mvcc/rule_fixture.ts";

const indexed = { catalog: { ...emptyCatalog, indexes: [indexOver("k")] } };
const byHand = { ...tinyOptions, isAutovacuumOn: false };

/** Raises the watermark to the last version, and lets VACUUM know. */
async function pass(engine: Engine): Promise<void> {
  applyEntry(engine, [], engine.applied.lastVersion);
  await engine.flush();
  await settled();
}

/** Compares each key at its horizon and at a version above. Below it, a read is right or refused. */
function expectRight(engine: Engine, model: EngineModel, random: SeededRandom): void {
  const { horizons, lastVersion } = engine.applied;
  const above = (version: number) => version + random.below(lastVersion - version + 1);
  const version = above(largestHorizon(horizons));
  expectSame(engine, model, version);
  const [start, end] = [0, 1].map(() => keyOf(random).slice(0, 2 + random.below(5))).sort();
  const reverse = random.below(2) === 0;
  const found = drain(engine.cursor({ start, end, version, reverse }));
  deepEqual(reverse ? found.reverse() : found, model.range(start, end, version));
  for (const key of model.keys.keys()) {
    const horizon = horizonOf(horizons, keyOfOwner(key));
    const versions = [horizon, above(horizon)];
    if (key[0] === "k") versions.push(random.below(horizon + 1));
    for (const at of versions) {
      try {
        equal(textAt(engine, key, at), model.get(key, at), `${key} at ${at}`);
      } catch (error) {
        // A read of an entry goes by the watermark.
        const isBelow = at < Math.max(horizon, horizonOf(horizons, key));
        if (!(error instanceof StorageError) || !isBelow) throw error;
      }
    }
  }
}

function keyOf(random: SeededRandom): string {
  return `k${"abc"[random.below(3)]}/${random.below(3)}/${random.below(20)}`;
}

Deno.test(
  "Drops equal tombstones, through flushes, merges, rising horizons and power cuts",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(2_000))) {
      const random = new SeededRandom(seed);
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const cuts: DiskImage[] = [];
      const disk: SimDisk = new SimDisk(new DiskImage(), {
        clock,
        onOperation() {
          if (random.below(300) > 0) return;
          cuts.push(crashed(disk.image, { damage: damages[random.below(damages.length)], random }));
        },
      });
      disk.createDirectory("node");
      await scheduler.until(disk.syncDirectory(""));
      const options = { ...tinyOptions, memtableSizeBytesMax: 2_048 << 2 * random.below(3) };
      const engine = await scheduler.until(openEngine({ disk, clock, options }));
      const model = new EngineModel();
      const lag = 1 + random.below(30);
      applyEntry(engine, [], 0, indexed);
      for (let version = 2; version <= 150; version++) {
        const behind = (count: number) => Math.max(0, version - count);
        const rules = [timeRule("ka/1", behind(45)), countRule("kb/", behind(2), 3)];
        if (random.below(10) === 0) {
          const prefix = keyOf(random).slice(0, 2 + random.below(5));
          applyEntry(engine, [], behind(lag), { rules, ...withDrop(engine, prefix) });
          const hidden = [...model.keys.keys()].filter((key) => keyOfOwner(key).startsWith(prefix));
          model.write(version, hidden.map((key) => ({ key, value: undefined })));
        } else {
          const writes = numbersTo(random.below(12)).flatMap(() => {
            const key = keyOf(random);
            const value = random.below(6) === 0 ? undefined : `${version}`.padEnd(20, "x");
            return [{ key, value }, { key: entryOf(key, "vw"[key.length % 2]), value }];
          });
          model.write(applyEntry(engine, writes, behind(lag), { rules }), writes);
        }
        if (random.below(3) === 0) await scheduler.until(clock.sleep(random.below(50)));
        if (random.below(40) === 0) await scheduler.until(engine.vacuum());
        if (random.below(12) === 0) expectRight(engine, model, random);
      }
      const rules = [timeRule("ka/1", 150), countRule("kb/", 150, 3)];
      applyEntry(engine, [], 150, { rules });
      await scheduler.until(engine.flush());
      await scheduler.until(engine.vacuum());
      deepEqual(dropsOf(engine.applied.horizons), []);
      expectRight(engine, model, random);
      await scheduler.until(engine.close());
      for (const image of cuts) {
        const disk = new SimDisk(image, { clock });
        const again = await scheduler.until(openEngine({ disk, clock }));
        await scheduler.until(again.vacuum());
        expectRight(again, model, random);
        await scheduler.until(again.close());
      }
    }
  }),
);

Deno.test("Merges end files at the borders of large partitions, and a dropped one goes unread", async () => {
  const options = { ...tinyOptions, tableSizeBytesTarget: 8_192, level1SizeBytesMax: 1_048_576 };
  const engine = await openEngine({ disk: memoryDisk(), options });
  const partitionings = [{ prefix: "k", unit: "segment", keepMicros: 0 } as const];
  applyEntry(engine, [], 0, { catalog: { ...emptyCatalog, partitionings } });
  const small = keysUnder("kd", 30).map((key) => `${key}/x`);
  const keys = [...["ka/", "kb/", "kc/"].flatMap((prefix) => keysUnder(prefix, 80)), ...small];
  fill(engine, keys);
  fill(engine, [keys[0], small[29]]);
  await pass(engine);
  const before = engine.statistics();
  equal(before.levels[1].tableCount, 3);
  drop(engine, "kb/");
  await engine.flush();
  await settled();
  equal(engine.statistics().droppedCount, before.droppedCount);
  ok(engine.reclaimableBytes({ ...engine.applied.horizons, userVersion: 9 }) > 80 * 30);
  await pass(engine);
  const after = engine.statistics();
  equal(after.droppedTableCount, 1);
  equal(after.compactionReadBytes, before.compactionReadBytes);
  deepEqual(storedKeys(engine), keys.filter((key) => !key.startsWith("kb/")));
  deepEqual(dropsOf(engine.applied.horizons), []);
  await engine.close();
});

Deno.test("Autovacuum frees the entries of dropped keys, of deleted keys, and of a dropped index", async () => {
  const engine = await openEngine({ disk: memoryDisk() });
  applyEntry(engine, [], 0, indexed);
  const [dropped, deleted, kept] = ["ka/", "kb/", "kc/"]
    .map((prefix) => keysUnder(prefix, 60).map((key, at) => entryOf(key, `${at}`)));
  fill(engine, [...dropped, ...deleted, ...kept]);
  await engine.flush();
  drop(engine, "ka/");
  await pass(engine);
  ok(storedKeys(engine).length < 130);
  applyEntry(engine, deleted.map((key) => ({ key, value: undefined })));
  await pass(engine);
  deepEqual(storedKeys(engine), kept.toSorted());
  const { drops } = withDrop(engine, indexPrefix(1)).catalog ?? emptyCatalog;
  applyEntry(engine, [], 0, { catalog: { ...emptyCatalog, drops } });
  await pass(engine);
  equal(engine.tableSizeBytes, 0);
  deepEqual(dropsOf(engine.applied.horizons), []);
  await engine.close();
});

Deno.test("The report tells what is dropped as held, then as dead, and a vacuum of a prefix frees its entries", async () => {
  const options = { ...byHand, level0FileCountCompact: 8 };
  const engine = await openEngine({ disk: memoryDisk(), options });
  applyEntry(engine, [], 0, indexed);
  const keys = [...keysUnder("ka/", 30), "kb/1"];
  fill(engine, keys);
  await engine.flush();
  fill(engine, keys.map((key) => entryOf(key)));
  drop(engine, "ka/");
  const counts = async () => {
    const { totals, prefixes } = await engine.vacuumReport();
    return [totals, ...prefixes].map((one) => [one.liveCount, one.heldCount, one.deadCount]);
  };
  deepEqual(await counts(), [[2, 60, 0], [0, 30, 0], [1, 0, 0]]);
  await pass(engine);
  deepEqual(await counts(), [[2, 0, 60], [0, 0, 30], [1, 0, 0]]);
  const { deadBytes, reclaimableBytes } = engine.statistics();
  ok(deadBytes >= reclaimableBytes && reclaimableBytes > 2_000);
  await engine.vacuum({ start: "ka/", end: "ka0" });
  deepEqual(storedKeys(engine), [entryOf("kb/1"), "kb/1"]);
  await engine.close();
});

Deno.test("A drop that hides little lingers, until there are too many", async () => {
  const options = treeOptions({ isAutovacuumOn: false });
  const engine = await openEngine({ disk: memoryDisk(), options });
  const keys = keysUnder("k", lingeringCountMax + 2);
  fill(engine, keys);
  for (const key of keys.slice(2)) drop(engine, key);
  await pass(engine);
  equal(dropsOf(engine.applied.horizons).length, lingeringCountMax);
  drop(engine, keys[1]);
  await pass(engine);
  deepEqual(dropsOf(engine.applied.horizons), []);
  deepEqual(storedKeys(engine), [keys[0]]);
  await engine.close();
});

Deno.test("A repair brings back no key whose drop the taker has forgotten, and all that it still promises", async () => {
  const disk = memoryDisk();
  const options = treeOptions({ isAutovacuumOn: false });
  const taker = await openEngine({ disk, options, blockCache: new BlockCache(0) });
  const giver = await openEngine({ disk: memoryDisk(), options });
  for (const engine of [taker, giver]) {
    fill(engine, ["ka", "kb", "kc", "kd"], "old");
    drop(engine, "kb");
    drop(engine, "kc");
    applyEntry(engine, [], 2);
  }
  applyEntry(giver, [], 4);
  await taker.flush();
  await taker.vacuum();
  deepEqual(dropsOf(taker.applied.horizons), [{ prefix: "kc", version: 3 }]);
  const [{ name }] = disk.list(directory).filter(({ name }) => name.endsWith(".sst"));
  const file = disk.open(`${directory}/${name}`, "modify");
  file.writeSync(Uint8Array.of(0xff), 1);
  file.close();
  await taker.scrub(new AbortController().signal);
  const { blockCount } = await taker.repair((request) => Promise.resolve(giver.content(request)));
  equal(blockCount, 1);
  deepEqual(storedKeys(taker), ["ka", "kc", "kd"]);
  await Promise.all([taker.close(), giver.close()]);
});

Deno.test("An entry stays as long as the rule of its key says, longer or shorter than the watermark", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: byHand });
  const entries = ["ka", "kb", "kc"].map((key) => entryOf(key));
  fill(engine, entries);
  applyEntry(engine, entries.map((key) => ({ key, value: undefined })));
  const vacuumAt = async (watermark: number) => {
    const rules = [timeRule("ka", 1), countRule("kb", 2, 3)];
    applyEntry(engine, [], watermark, { ...indexed, rules });
    await engine.flush();
    await engine.vacuum();
    return [...new Set(storedKeys(engine))];
  };
  deepEqual(await vacuumAt(1), [entries[0], entries[2]]);
  deepEqual(await vacuumAt(2), [entries[0]]);
  await engine.close();
});
