import { deepEqual, equal, ok } from "node:assert/strict";
import { DiskError } from "../../../storage/env/mod.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import {
  applyEntry,
  EngineModel,
  expectSame,
  memoryDisk,
  openEngine,
  settled,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import { countRule } from "../mvcc/rule_fixture.ts";

/** Levels with room for all, so that nothing but VACUUM asks for a merge. */
const roomy = treeOptions({
  ...tinyOptions,
  memtableSizeBytesMax: 65_536,
  level0FileCountCompact: 10,
  level0FileCountSlow: 20,
  level0FileCountStop: 20,
  level1SizeBytesMax: 1_048_576,
  vacuumIoBytesPerSecond: 0,
});

Deno.test("Autovacuum merges a hot table for its dead entries, and comes to rest", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: roomy });
  for (let round = 0; round < 10; round++) {
    for (const key of ["ka", "kb", "kc"]) applyEntry(engine, [{ key, value: "x".repeat(50) }]);
  }
  await engine.flush();
  await settled();
  equal(engine.statistics().compactionCount, 0);
  equal(engine.statistics().deadEntryCount, 27);
  equal(engine.statistics().reclaimableBytes, 0);
  ok(engine.reclaimableBytes({ ...engine.applied.horizons, userVersion: 15 }) > 500);
  // The table holds versions up to 30.
  applyEntry(engine, [{ key: "kd", value: "x" }], 15);
  await engine.flush();
  await settled();
  const statistics = engine.statistics();
  equal(statistics.vacuumCount, 1);
  // Of each key one version at or below the watermark stays: 3 + 15 + 1.
  equal(statistics.levels.reduce((total, level) => total + level.entryCount, 0), 19);
  equal(statistics.deadEntryCount, 15);
  equal(statistics.reclaimableBytes, 0);
  equal(statistics.isVacuuming, false);
  await engine.close();
});

Deno.test("Autovacuum does nothing where it is off", async () => {
  const options = treeOptions({ ...roomy, isAutovacuumOn: false });
  const engine = await openEngine({ disk: memoryDisk(), options });
  for (let round = 0; round < 10; round++) applyEntry(engine, [{ key: "ka", value: "x" }], round);
  await engine.flush();
  await settled();
  const { vacuumCount, reclaimableBytes } = engine.statistics();
  deepEqual([vacuumCount, reclaimableBytes > 0], [0, true]);
  await engine.close();
});

Deno.test("Autovacuum does not merge a table again for entries that a rule keeps", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: roomy });
  // One key with many versions among keys with three, as many as are kept.
  for (let round = 0; round < 3; round++) {
    for (let key = 0; key < 20; key++) applyEntry(engine, [{ key: `ka${key}`, value: "x" }]);
  }
  for (let round = 0; round < 90; round++) applyEntry(engine, [{ key: "ka", value: "x" }]);
  const rules = [countRule("ka", 150, 3)];
  applyEntry(engine, [], 150, { rules });
  await engine.flush();
  await settled();
  const { vacuumCount, droppedCount } = engine.statistics();
  equal(droppedCount, 87);
  ok(vacuumCount >= 1 && vacuumCount <= 2, String(vacuumCount));
  for (let round = 0; round < 5; round++) {
    applyEntry(engine, [{ key: `kz${round}`, value: "x" }], 150 + round);
    await engine.flush();
    await settled();
  }
  equal(engine.statistics().vacuumCount, vacuumCount);
  await engine.close();
});

Deno.test("Autovacuum without room is tried again after a flush, and no write is refused for it", async () => {
  const disk = memoryDisk();
  const engine = await openEngine({ disk, options: roomy });
  for (let round = 0; round < 10; round++) applyEntry(engine, [{ key: "ka", value: "x" }]);
  await engine.flush();
  const open = disk.open.bind(disk);
  let refusedCount = 0;
  disk.open = (path, mode) => {
    // The merge's result, not the flush's: that is the one table for ten versions of a key.
    if (mode === "create" && path.endsWith(".sst") && refusedCount === 0 && isFull) {
      refusedCount++;
      throw new DiskError("disk_full", "planned");
    }
    return open(path, mode);
  };
  let isFull = false;
  applyEntry(engine, [], 10);
  isFull = true;
  await engine.flush();
  await settled();
  equal(refusedCount, 1);
  equal(engine.failure, undefined);
  equal(engine.admission(), undefined);
  equal(engine.statistics().droppedCount, 0);
  applyEntry(engine, [], 11);
  await engine.flush();
  await settled();
  equal(engine.statistics().droppedCount, 9);
  await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("Autovacuum removes a table of dead records without reading it", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: roomy });
  for (let index = 0; index < 9; index++) applyEntry(engine, [{ key: `c${index}`, value: "x" }]);
  await engine.flush();
  applyEntry(engine, [{ key: "ka", value: "x" }, { key: "ca", value: "x" }], 0, {
    changeVersion: 9,
  });
  await engine.flush();
  await settled();
  const { levels, droppedTableCount, droppedCount, droppedBytes, compactionReadBytes } = engine
    .statistics();
  deepEqual(
    [droppedTableCount, droppedCount, droppedBytes, compactionReadBytes],
    [1, 9, 9 * "c0x".length, 0],
  );
  equal(levels[0].entryCount, 2);
  await engine.close();
});

Deno.test("Autovacuum drops entries that were overwritten in another level and are unreadable", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: roomy });
  const model = new EngineModel();
  for (let round = 0; round < 2; round++) {
    for (let key = 0; key < 40; key++) {
      const writes = [{ key: `k${key}`, value: `${round}`.repeat(30) }];
      model.write(applyEntry(engine, writes), writes);
    }
    await engine.flush();
    // The first round goes to level 1, past which the second one stays in level 0.
    if (round === 0) await engine.vacuum();
  }
  await settled();
  equal(engine.statistics().vacuumCount, 0);
  const version = applyEntry(engine, [], 80);
  await engine.flush();
  await settled();
  const { levels, vacuumCount } = engine.statistics();
  equal(levels.reduce((total, level) => total + level.entryCount, 0), 40);
  equal(vacuumCount, 1);
  expectSame(engine, model, version);
  await engine.close();
});
