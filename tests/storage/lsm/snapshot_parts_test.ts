import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { Engine } from "../../../storage/engine.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import type { Clock, Disk } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import { incomingName, IncomingPart, isIncomingName } from "../../../storage/lsm/snapshot_parts.ts";
import { crashed, damageName, damages, processKill } from "../../sim/disk/disk_damage.ts";
import { FaultPlan } from "../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { directory, memoryDisk, openEngine } from "../../support/storage/engine_fixture.ts";
import { bring, expectTree, fill, namesEnding } from "../../support/storage/snapshot_fixture.ts";
import { tableOf } from "../../support/storage/table_meta_fixture.ts";

const oldIndex = 10;
const newIndex = 24;

/** The two trees: the one that is there, closed and durable, and the one that comes. */
async function setting() {
  const image = new DiskImage();
  const disk = new SimDisk(image);
  disk.createDirectory("node");
  await disk.syncDirectory("");
  const taker = await openEngine({ disk });
  const old = await fill(taker, oldIndex, { salt: "t", flushEvery: 5 });
  await taker.close();
  const giver = await openEngine({ disk: memoryDisk() });
  const model = await fill(giver, newIndex, { salt: "g", flushEvery: 6 });
  const start = crashed(image, { damage: processKill, random: new SeededRandom(1) });
  return { start, old, model, giver, source: giver.snapshot() };
}

type Setting = Awaited<ReturnType<typeof setting>>;

/** Progress of a run at its end. */
interface Reached {
  isInstalled: boolean;
  failures: unknown[];
}

/** Opens, receives and installs, trying again as a caller would; then goes on a little. */
async function run(
  { source }: Setting,
  { disk, clock }: { disk: Disk; clock: Clock },
  reached: Reached,
): Promise<void> {
  let engine: Engine | undefined;
  try {
    engine = await openEngine({ disk, clock, onFatal() {} });
    for (let attempt = 0; attempt < 3 && !reached.isInstalled; attempt++) {
      try {
        const sink = engine.receive(source.head);
        await bring(source, sink, 1_500);
        await sink.install();
        reached.isInstalled = true;
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
        reached.failures.push(error);
        await clock.sleep(200);
      }
    }
    await clock.sleep(500);
  } catch (error) {
    reached.failures.push(error);
  }
  await engine?.close().catch(() => {});
}

/** Opens what is left: it is the one tree or the other, whole, and nothing else is there. */
async function expectWhole(
  image: DiskImage,
  { old, model }: Setting,
  { reached, what }: { reached: Reached; what: string },
): Promise<number> {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(image, { clock });
  const engine = await scheduler.until(openEngine({ disk, clock }));
  const { index } = engine.applied;
  ok(index === newIndex || (index === oldIndex && !reached.isInstalled), `${what}: at ${index}`);
  expectTree(engine, index === newIndex ? model : old);
  deepEqual((await scheduler.until(engine.check())).problems, [], what);
  deepEqual(namesEnding(disk, ".part"), [], what);
  await scheduler.until(engine.close());
  equal(disk.openFileCount, 0, what);
  ok(namesEnding(disk, ".sst").length > 0, what);
  return index;
}

async function operationCountOf(given: Setting): Promise<number> {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(given.start.fork(), { clock });
  const reached: Reached = { isInstalled: false, failures: [] };
  await scheduler.until(run(given, { disk, clock }, reached));
  deepEqual(reached, { isInstalled: true, failures: [] });
  equal(disk.openFileCount, 0);
  return disk.operationCount;
}

Deno.test(
  "a power cut before any operation of receiving and installing leaves one tree or the other, whole",
  withShare({ few: 8, sweep: Infinity }, async (share) => {
    const given = await setting();
    const operationCount = await operationCountOf(given);
    ok(operationCount > 60, `${operationCount} operations`);
    const found = new Map<number, number>();
    for (const point of share.of(numbersTo(operationCount))) {
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const disk: SimDisk = new SimDisk(given.start.fork(), {
        clock,
        onOperation: ({ number }) => {
          if (number === point) disk.freeze();
        },
      });
      const reached: Reached = { isInstalled: false, failures: [] };
      await scheduler.until(
        Promise.race([run(given, { disk, clock }, reached), clock.sleep(60_000)]),
      );
      for (const damage of damages) {
        const image = crashed(disk.image, { damage, random: new SeededRandom(point) });
        const what = `power cut before ${point}, ${damageName(damage)}`;
        const index = await expectWhole(image, given, { reached, what });
        found.set(index, (found.get(index) ?? 0) + 1);
      }
    }
    const isEither = (found.get(oldIndex) ?? 0) > 100 && (found.get(newIndex) ?? 0) > 20;
    if (share.isWhole) ok(isEither, `${[...found]}`);
    given.source.release();
    await given.giver.close();
  }),
);

Deno.test(
  "any operation of receiving and installing that fails once leaves one tree or the other, whole",
  withShare({ few: 15, sweep: Infinity }, async (share) => {
    const given = await setting();
    const operationCount = await operationCountOf(given);
    let installedCount = 0;
    let failedCount = 0;
    for (const point of share.of(numbersTo(operationCount))) {
      const scheduler = new Scheduler();
      const clock = new SimClock(scheduler);
      const code = point % 2 === 0 ? "io" : "disk_full";
      const faults = new FaultPlan([{ skipCount: point - 1, times: 1, code }]);
      const disk = new SimDisk(given.start.fork(), { clock, faults });
      const reached: Reached = { isInstalled: false, failures: [] };
      await scheduler.until(run(given, { disk, clock }, reached));
      equal(disk.openFileCount, 0, `operation ${point} fails`);
      if (reached.isInstalled) installedCount++;
      if (reached.failures.length > 0) failedCount++;
      for (const damage of [processKill, damages[1]]) {
        const image = crashed(disk.image, { damage, random: new SeededRandom(point) });
        const what = `operation ${point} fails, ${damageName(damage)}`;
        await expectWhole(image, given, { reached, what });
      }
    }
    if (share.isWhole) {
      ok(installedCount > operationCount / 2, `${installedCount} were installed all the same`);
      ok(failedCount > 20, `${failedCount} failed`);
    }
    given.source.release();
    await given.giver.close();
  }),
);

Deno.test("isIncomingName() takes names of parts only", () => {
  equal(incomingName(7), "incoming-000007.part");
  deepEqual(
    ["incoming-000007.part", "incoming-7.part", "000007.sst", "incoming-000007.part.tmp"]
      .map(isIncomingName),
    [true, false, false, false],
  );
});

function partOn(disk: SimDisk) {
  const clock = new SystemClock();
  const meta = tableOf(3, "ka-kb", { sizeBytes: 100 });
  const part = new IncomingPart(
    { disk, clock, logger: silentLogger },
    { meta, path: `${directory}/${incomingName(1)}` },
  );
  return part;
}

const isWanted = () => true;

Deno.test("IncomingPart.write() counts written bytes, and syncs a complete part", async () => {
  const faults = new FaultPlan();
  const disk = new SimDisk(new DiskImage(), { faults, keepTrace: true });
  disk.createDirectory(directory);
  const part = partOn(disk);
  await part.write(new Uint8Array(40).fill(1), isWanted);
  deepEqual([part.receivedBytes, part.isComplete], [40, false]);
  faults.add({ kinds: ["write"] });
  await rejects(part.write(new Uint8Array(20).fill(9), isWanted), { code: "io" });
  equal(part.receivedBytes, 40);
  await rejects(part.write(new Uint8Array(20).fill(9), () => false), { code: "closed" });
  equal(part.receivedBytes, 40);
  await rejects(part.write(new Uint8Array(61), isWanted), { code: "corruption" });
  equal(disk.trace.some((line) => line.includes(" sync ")), false);
  await part.write(new Uint8Array(60).fill(2), isWanted);
  equal(part.isComplete, true);
  equal(disk.trace.filter((line) => line.includes(" sync ")).length, 1);
  equal(disk.openFileCount, 0);
  const bytes = new Uint8Array(100);
  const file = disk.open(part.path, "read");
  equal(file.readSync(bytes, 0), 100);
  file.close();
  deepEqual([bytes[39], bytes[40], bytes[99]], [1, 2, 2]);
});

Deno.test("IncomingPart.check() takes a part away that is no table", async () => {
  const disk = new SimDisk(new DiskImage());
  disk.createDirectory(directory);
  const part = partOn(disk);
  await part.write(new Uint8Array(100), isWanted);
  await rejects(part.check(), { code: "corruption" });
  equal(part.receivedBytes, 0);
  deepEqual(namesEnding(disk, ".part"), []);
  equal(disk.openFileCount, 0);
  part.remove();
});

Deno.test("IncomingPart is removed where its sync finds no room", async () => {
  const faults = new FaultPlan([{ kinds: ["sync"], code: "disk_full" }]);
  const disk = new SimDisk(new DiskImage(), { faults });
  disk.createDirectory(directory);
  const part = partOn(disk);
  await rejects(part.write(new Uint8Array(100), isWanted), { code: "disk_full" });
  equal(part.receivedBytes, 0);
  deepEqual(namesEnding(disk, ".part"), []);
  equal(disk.openFileCount, 0);
});

Deno.test("IncomingPart is not complete after a failed sync", async () => {
  const faults = new FaultPlan([{ kinds: ["sync"] }]);
  const disk = new SimDisk(new DiskImage(), { faults });
  disk.createDirectory(directory);
  const part = partOn(disk);
  await rejects(part.write(new Uint8Array(100), isWanted), { code: "sync_failed" });
  equal(part.isComplete, false);
  equal(disk.openFileCount, 0);
});

Deno.test("IncomingPart.write() syncs in pieces, and starts again if one finds the disk full", async () => {
  const faults = new FaultPlan([{ kinds: ["sync"], skipCount: 1, code: "disk_full" }]);
  const disk = new SimDisk(new DiskImage(), { faults });
  disk.createDirectory(directory);
  const part = new IncomingPart(
    { disk, clock: new SystemClock(), logger: silentLogger },
    { meta: tableOf(3, "ka-kb", { sizeBytes: 900_000 }), path: `${directory}/${incomingName(1)}` },
  );
  const bytes = new Uint8Array(300_000);
  await part.write(bytes, isWanted);
  await rejects(part.write(bytes, isWanted), { code: "disk_full" });
  deepEqual([part.receivedBytes, disk.exists(part.path), disk.openFileCount], [0, false, 0]);
});
