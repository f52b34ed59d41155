import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { CompactionJob } from "../../../storage/merge/compaction.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import type { CompactionPlan } from "../../../storage/merge/picker.ts";
import { ReclaimMemory } from "../../../storage/compaction/dead_estimate.ts";
import {
  type SweepConfig,
  type VacuumProgress,
  VacuumSweep,
} from "../../../storage/compaction/vacuum.ts";
import type { Engine } from "../../../storage/engine.ts";
import { DiskError, SystemClock } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import type { Horizons, RetentionRule } from "../../../storage/model/key_space.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { levelCount, treeOptions } from "../../../storage/model/options.ts";
import {
  applyEntry,
  EngineModel,
  expectSame,
  memoryDisk,
  openEngine,
  settled,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { countRule, timeRule } from "../mvcc/rule_fixture.ts";
import { expiringOptions, expiringText, indexKey } from "../../support/storage/retention_model.ts";
import {
  deathsOf,
  levelsAfter,
  stateOf,
  tableOf,
} from "../../support/storage/table_meta_fixture.ts";
import * as fc from "../../support/fast_check.ts";

/** Nothing is merged but what is urgent or asked for. */
const options = treeOptions({
  ...tinyOptions,
  table: expiringOptions.table,
  isAutovacuumOn: false,
  vacuumIoBytesPerSecond: 0,
});

/** Writes every key a few times over, so that tables of several levels hold each. */
async function overwrite(
  engine: Engine,
  model: EngineModel,
  { roundCount, keyCount = 60 }: { roundCount: number; keyCount?: number },
): Promise<void> {
  for (let round = 0; round < roundCount; round++) {
    for (let key = 0; key < keyCount; key++) {
      const writes = [{ key: `k${String(key).padStart(3, "0")}`, value: `${round}`.repeat(40) }];
      model.write(applyEntry(engine, writes), writes);
      const pause = engine.admission();
      if (pause !== undefined) await pause;
    }
    await engine.flush();
  }
}

/** Moves the watermark to the last version, durably. */
async function release(engine: Engine): Promise<number> {
  applyEntry(engine, [], engine.applied.lastVersion);
  await engine.flush();
  await settled();
  return engine.applied.horizons.userVersion;
}

function tableBytes(engine: Engine): number {
  return engine.statistics().levels.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
}

Deno.test("Engine.vacuum() leaves tables as large as those of the live data alone", async () => {
  const large = treeOptions({
    ...options,
    memtableSizeBytesMax: 65_536,
    level1SizeBytesMax: 65_536,
    tableSizeBytesTarget: 32_768,
    table: { ...tinyOptions.table, blockSizeBytes: 4_096, restartInterval: 16 },
  });
  const model = new EngineModel();
  const fresh = await openEngine({ disk: memoryDisk(), options: large });
  await overwrite(fresh, new EngineModel(), { roundCount: 1, keyCount: 999 });
  await settled();
  const engine = await openEngine({ disk: memoryDisk(), options: large });
  await overwrite(engine, model, { roundCount: 10, keyCount: 999 });
  const version = await release(engine);
  const outcome = await engine.vacuum();
  ok(outcome.droppedCount > 0 && outcome.readBytes > outcome.writtenBytes);
  const ratio = tableBytes(engine) / tableBytes(fresh);
  ok(ratio < 1.1, `${ratio}`);
  expectSame(engine, model, version);
  const statistics = engine.statistics();
  equal(statistics.deadEntryCount, 0);
  equal(statistics.reclaimableBytes, 0);
  equal(statistics.vacuumReadBytes, outcome.readBytes);
  equal(statistics.vacuumWrittenBytes, outcome.writtenBytes);
  await engine.close();
  await fresh.close();
});

Deno.test("Engine.vacuum() finds nothing to do after itself, in a tree opened anew too", async () => {
  const disk = memoryDisk();
  const engine = await openEngine({ disk, options });
  await overwrite(engine, new EngineModel(), { roundCount: 6 });
  await release(engine);
  const first = await engine.vacuum();
  ok(first.tableCount > 5);
  deepEqual(await engine.vacuum(), {
    readBytes: 0,
    writtenBytes: 0,
    droppedCount: 0,
    droppedBytes: 0,
    tableCount: 0,
  });
  await engine.close();
  const again = await openEngine({ disk, options });
  equal((await again.vacuum()).tableCount, 0);
  await again.close();
});

const dues = [3, 300].map((due) => indexKey(due, "kab"));
const keys = ["ka", "kab", "kabc", "kb", "kba", "kc", "kz", "c1", "c2", "r1", "r2", ...dues];
const drawnWrite = fc.record({
  key: fc.constantFrom(...keys),
  value: fc.option(
    fc.constantFrom("x", "y".repeat(90), expiringText("z", 6), expiringText("z", 25)),
    { nil: undefined },
  ),
});
const drawnStep = fc.oneof(
  { weight: 8, arbitrary: fc.array(drawnWrite, { minLength: 1, maxLength: 6 }) },
  { weight: 2, arbitrary: fc.constant("flush" as const) },
);
const drawnRules = fc.record({
  counted: fc.integer({ min: 0, max: 3 }),
  isTimed: fc.boolean(),
  back: fc.integer({ min: 0, max: 12 }),
});

Deno.test("Engine.vacuum() leaves no entry that the horizons let go, and all else as it was", async () => {
  await fc.assert(
    fc.property(
      fc.array(drawnStep, { minLength: 10, maxLength: 60 }),
      drawnRules,
      async (steps, { counted, isTimed, back }) => {
        const engine = await openEngine({ disk: memoryDisk(), options });
        for (const step of steps) {
          if (step === "flush") await engine.flush();
          else applyEntry(engine, step);
        }
        const { lastVersion } = engine.applied;
        const rules: RetentionRule[] = [];
        if (isTimed) rules.push(timeRule("ka", Math.max(0, lastVersion - back)));
        if (counted > 0) rules.push(countRule("kab", lastVersion, counted));
        const old = Math.floor(lastVersion / 2);
        const horizons = {
          rules,
          changeVersion: old,
          requestVersion: lastVersion,
          expiryVersion: 200,
        };
        applyEntry(engine, [], lastVersion, horizons);
        await engine.flush();
        await settled();
        const before = await engine.vacuumReport();
        const { droppedCount } = await engine.vacuum();
        const after = await engine.vacuumReport();
        equal(after.totals.deadCount, 0);
        equal(after.totals.liveCount, before.totals.liveCount);
        equal(after.totals.liveBytes, before.totals.liveBytes);
        equal(after.totals.heldCount, before.totals.heldCount);
        // A tombstone that had to go with what it hid counts twice where it was in two levels.
        equal(droppedCount, before.totals.deadCount);
        await engine.close();
      },
    ),
    { numRuns: 150 },
  );
});

Deno.test("Engine.vacuum() of a range leaves other tables alone", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  await overwrite(engine, new EngineModel(), { roundCount: 8 });
  await release(engine);
  await engine.vacuum({ start: "k010", end: "k020" });
  const inside = await engine.vacuumReport({ start: "k010", end: "k020" });
  equal(inside.totals.deadCount, 0);
  equal(inside.totals.liveCount, 10);
  const outside = await engine.vacuumReport({ start: "k040" });
  ok(outside.totals.deadCount > 0);
  await engine.close();
});

Deno.test("Engine.vacuum() tells how far it is, and ends with all done", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  await overwrite(engine, new EngineModel(), { roundCount: 6 });
  await release(engine);
  const seen: VacuumProgress[] = [];
  const { readBytes } = await engine.vacuum({ onProgress: (progress) => seen.push(progress) });
  ok(seen.length > 3);
  for (const [index, { doneBytes, totalBytes }] of seen.entries()) {
    ok(doneBytes <= totalBytes);
    if (index > 0) ok(doneBytes >= seen[index - 1].doneBytes);
  }
  deepEqual(seen.at(-1), { doneBytes: readBytes, totalBytes: readBytes });
  await engine.close();
});

Deno.test("Engine.vacuum() by many at once: each has its turn, urgent merges and flushes go on", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options });
  const model = new EngineModel();
  await overwrite(engine, model, { roundCount: 6 });
  await release(engine);
  const running = [engine.vacuum(), engine.vacuum({ start: "k030" }), engine.vacuum()];
  equal(engine.statistics().isVacuuming, true);
  await overwrite(engine, model, { roundCount: 4 });
  const outcomes = await Promise.all(running);
  ok(outcomes[0].droppedCount > 0);
  await settled();
  equal(engine.statistics().isVacuuming, false);
  ok(engine.statistics().levels[0].tableCount < options.level0FileCountCompact);
  const version = await release(engine);
  await engine.vacuum();
  expectSame(engine, model, version);
  equal((await engine.vacuumReport()).totals.deadCount, 0);
  await engine.close();
});

/** Refuses every new table while `isFull`. */
function fillable(disk: MemoryDisk): { isFull: boolean; refusedCount: number } {
  const control = { isFull: false, refusedCount: 0 };
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    if (control.isFull && mode === "create" && path.endsWith(".sst")) {
      control.refusedCount++;
      throw new DiskError("disk_full", `Cannot make ${path}: planned`);
    }
    return open(path, mode);
  };
  return control;
}

Deno.test("Engine.vacuum() on a full disk rejects, refuses no write for it, and can be taken up", async () => {
  const disk = memoryDisk();
  const control = fillable(disk);
  // Nothing is urgent: that would be refused room too, and writers with it.
  const roomy = treeOptions({ ...options, level1SizeBytesMax: 1_048_576 });
  const engine = await openEngine({ disk, options: roomy });
  const model = new EngineModel();
  await overwrite(engine, model, { roundCount: 6 });
  const version = await release(engine);
  control.isFull = true;
  await rejects(engine.vacuum(), { name: "StorageError", code: "disk_full" });
  ok(control.refusedCount > 0);
  equal(engine.admission(), undefined);
  equal(engine.failure, undefined);
  equal(engine.statistics().isVacuuming, false);
  control.isFull = false;
  await engine.vacuum();
  expectSame(engine, model, version);
  equal((await engine.vacuumReport()).totals.deadCount, 0);
  await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("Engine.vacuum() rejects with closed where the engine is closed meanwhile", async () => {
  const disk = memoryDisk();
  const engine = await openEngine({ disk, options });
  const model = new EngineModel();
  await overwrite(engine, model, { roundCount: 6 });
  const version = await release(engine);
  // So slow that only making haste can end it.
  const running = rejects(engine.vacuum({ ioBytesPerSecond: 1 }), { code: "closed" });
  const waiting = rejects(engine.vacuum(), { code: "closed" });
  await settled();
  await engine.close();
  await Promise.all([running, waiting]);
  await rejects(engine.vacuum(), { code: "closed" });
  equal(disk.openFileCount, 0);
  const again = await openEngine({ disk, options });
  expectSame(again, model, version);
  await again.close();
});

Deno.test("A throttled vacuum makes haste where level 0 fills up", async () => {
  const disk = memoryDisk();
  const inner = new InlineCompactionExecutor({ disk, clock: new SystemClock() });
  const lifted = new Set<CompactionJob>();
  const executor = {
    run: (job: CompactionJob) => inner.run(job),
    lift(job: CompactionJob) {
      lifted.add(job);
      inner.lift(job);
    },
    close: () => inner.close(),
  };
  const large = treeOptions({
    ...options,
    memtableSizeBytesMax: 65_536,
    level0FileCountCompact: 4,
  });
  const engine = await openEngine({ disk, executor, options: large });
  for (let round = 0; round < 2; round++) {
    applyEntry(engine, [{ key: "k", value: `${round}` }]);
    await engine.flush();
  }
  await release(engine);
  const running = engine.vacuum({ ioBytesPerSecond: 1 });
  await settled();
  equal(engine.statistics().isVacuuming, true);
  equal(lifted.size, 0);
  for (let file = 0; file < large.level0FileCountCompact; file++) {
    applyEntry(engine, [{ key: "k", value: `${file}` }]);
    await engine.flush();
  }
  await running;
  ok(lifted.size >= 1);
  await engine.close();
});

Deno.test("Engine.vacuum() rejects every caller where an urgent merge has halted the lane", async () => {
  const disk = memoryDisk();
  const inner = new InlineCompactionExecutor({ disk, clock: new SystemClock() });
  const control: { failure: StorageError | undefined } = { failure: undefined };
  const executor = {
    run: (job: CompactionJob) =>
      control.failure === undefined ? inner.run(job) : Promise.reject(control.failure),
    lift: (job: CompactionJob) => inner.lift(job),
    close: () => inner.close(),
  };
  const engine = await openEngine({ disk, executor, options });
  applyEntry(engine, [{ key: "ka", value: "1" }]);
  await engine.flush();
  control.failure = new StorageError("corruption", "planned");
  applyEntry(engine, [{ key: "ka", value: "2" }]);
  await engine.flush();
  // The merge of level 0 comes first, and fails while both wait.
  const both = [engine.vacuum(), engine.vacuum()];
  for (const one of both) await rejects(one, { code: "corruption", message: /vacuum: planned/ });
  await rejects(engine.vacuum(), { code: "corruption" });
  equal(engine.statistics().isVacuuming, false);
  await engine.close();
});

Deno.test("Engine.vacuum() needs room for a few tables at a time, not for the tree again", async () => {
  const disk = memoryDisk();
  const inner = new InlineCompactionExecutor({ disk, clock: new SystemClock() });
  const inputBytes: number[] = [];
  const executor = {
    run(job: CompactionJob) {
      const tables = job.plan.inputs.flat();
      inputBytes.push(tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0));
      return inner.run(job);
    },
    lift: (job: CompactionJob) => inner.lift(job),
    close: () => inner.close(),
  };
  const engine = await openEngine({ disk, executor, options });
  const model = new EngineModel();
  await overwrite(engine, model, { roundCount: 4, keyCount: 1_500 });
  const version = await release(engine);
  const before = tableBytes(engine);
  inputBytes.length = 0;
  await engine.vacuum();
  const largest = Math.max(...inputBytes);
  // Twenty tables and two at their ends are what a plan takes at most before it is cut up.
  ok(largest <= 24 * 1.5 * options.tableSizeBytesTarget, `${largest} of ${before}`);
  ok(inputBytes.length > 20 && largest < before / 5, `${largest} of ${before}`);
  expectSame(engine, model, version);
  equal((await engine.vacuumReport()).totals.deadCount, 0);
  await engine.close();
});

const horizons: Horizons = { ...noHorizons, userVersion: 40 };
const dead = { deaths: [deathsOf("shadowed", 1, [40])] };

function sweepOf(given: Partial<SweepConfig> = {}): VacuumSweep {
  return new VacuumSweep({
    start: "",
    end: undefined,
    lastFlushed: 99,
    horizons,
    memory: new ReclaimMemory(),
    ...given,
  });
}

function shown(plan: CompactionPlan | undefined): string {
  if (plan === undefined) return "nothing";
  return `${
    plan.inputs.map((run) => run.map(({ number }) => number)).join(" ")
  } > ${plan.outputLevel}`;
}

/** Carries a sweep's plans out: each makes one table, clean, of all that it merges. */
function swept(
  sweep: VacuumSweep,
  tables: readonly (readonly TableMeta[])[],
): { plans: string[]; levels: TableMeta[][] } {
  let levels = stateOf(tables).levels.map((level) => [...level]);
  const plans: string[] = [];
  let number = 100;
  for (;;) {
    const plan = sweep.next(stateOf(levels));
    if (plan === undefined) return { plans, levels };
    plans.push(shown(plan));
    const inputs = plan.inputs.flat();
    const keys = inputs.flatMap(({ smallestKey, largestKey }) => [smallestKey, largestKey]).sort();
    const output = tableOf(number++, `${keys[0]}-${keys[keys.length - 1]}`);
    levels = levelsAfter(levels, plan, [plan.isTrivialMove ? inputs[0] : output]);
    sweep.done(plan);
  }
}

Deno.test("VacuumSweep brings each key range to the deepest level that has it, from the top", () => {
  const { plans, levels } = swept(sweepOf(), [
    [tableOf(2, "kb-kc"), tableOf(1, "ka-kb")],
    [tableOf(3, "kd-ke"), tableOf(4, "kx-ky")],
    [tableOf(5, "ka-ka"), tableOf(6, "ke-kf")],
    [tableOf(7, "kc-kc")],
  ]);
  deepEqual(plans, ["2 1 > 1", "100 5 7 > 3", "3 6 > 2"]);
  deepEqual(levels.map((tables) => tables.map(({ number }) => number)).slice(0, 4), [
    [],
    [4],
    [102],
    [101],
  ]);
});

Deno.test("VacuumSweep rewrites only tables with dead entries at the bottom", () => {
  const { plans } = swept(sweepOf(), [
    [tableOf(1, "ka-kb"), tableOf(2, "kc-kd", dead)],
    [],
    [tableOf(3, "ke-kf"), tableOf(4, "kg-kh", dead)],
  ]);
  deepEqual(plans, ["2 > 1", "2 > 1", "4 > 2"]);
});

Deno.test("VacuumSweep skips tables outside its range, and newer ones", () => {
  const levels = [
    [tableOf(9, "ka-kz", dead), tableOf(2, "kq-kr", dead)],
    [tableOf(3, "ka-kc", dead), tableOf(4, "kd-kf", dead), tableOf(5, "kg-kh", dead)],
  ];
  const config = { start: "kd", end: "kg", lastFlushed: 5 };
  deepEqual(swept(sweepOf(config), levels).plans, ["4 > 1"]);
  equal(sweepOf(config).remainingBytes(stateOf(levels)), 1_000);
  equal(sweepOf().remainingBytes(stateOf(levels)), 5_000);
});

Deno.test("VacuumSweep.remainingBytes() falls as levels are swept", () => {
  const sweep = sweepOf();
  const levels = [
    [],
    [tableOf(1, "ka-kb"), tableOf(2, "kc-kd", dead)],
    [tableOf(3, "ke-kf", dead)],
  ];
  equal(shown(sweep.next(stateOf(levels))), "2 > 1");
  equal(sweep.remainingBytes(stateOf(levels)), 2_000);
});

Deno.test("VacuumSweep cuts a wide table up before it brings the pieces down", () => {
  const options = treeOptions({ tableSizeBytesTarget: 1_000 });
  const level2 = [..."bcdefghijklmnopqrstuvwxy"]
    .map((letter, index) => tableOf(10 + index, `k${letter}-k${letter}`));
  const wide = tableOf(1, "ka-kz");
  const sweep = sweepOf();
  const cut = sweep.next(stateOf([[], [wide], level2], options));
  equal(shown(cut), "1 > 1");
  deepEqual(cut?.splitKeys, [..."dfhjlnprtvx"].map((letter) => `k${letter}`));
  if (cut !== undefined) sweep.done(cut);
  const pieces = ["ka-kk", "kl-ku", "kv-kz"].map((range, index) => tableOf(50 + index, range));
  const first = sweep.next(stateOf([[], pieces, level2], options));
  equal(first?.inputs.flat().length, 11);
  equal(first?.inputs[0][0].number, 50);
});

const letters = fc.tuple(fc.nat({ max: 25 }), fc.nat({ max: 25 })).map((range) =>
  [...range].sort((left, right) => left - right)
    .map((index) => `k${String.fromCharCode(97 + index)}`).join("-")
);
const drawn = fc.array(fc.array(fc.tuple(letters, fc.boolean()), { maxLength: 6 }), {
  minLength: 1,
  maxLength: 5,
});

Deno.test("VacuumSweep ends with no two tables that share keys, whatever the tree", async () => {
  await fc.assert(fc.property(drawn, (given) => {
    let number = 1;
    const levels = given.map((tables, level) => {
      const metas = tables.map(([range, isDead]) => tableOf(number++, range, isDead ? dead : {}));
      if (level === 0) return metas;
      metas.sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1);
      const kept: TableMeta[] = [];
      for (const meta of metas) {
        if ((kept.at(-1)?.largestKey ?? "") < meta.smallestKey) kept.push(meta);
      }
      return kept;
    });
    const { plans, levels: after } = swept(sweepOf(), levels);
    ok(plans.length <= number * levelCount);
    const left = after.flat();
    for (const [index, one] of left.entries()) {
      for (const other of left.slice(index + 1)) {
        ok(one.largestKey < other.smallestKey || other.largestKey < one.smallestKey);
      }
      ok(one.number >= 100 || one.deaths.length === 0);
    }
    deepEqual(swept(sweepOf(), after).plans, []);
  }));
});
