import { equal, ok, rejects, throws } from "node:assert/strict";
import { admitWriter, type StallState, writeStallMs } from "../../../storage/lsm/admission.ts";
import { WorkLane } from "../../../storage/reads/background.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { openTree } from "../../../storage/lsm/tree.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { MemoryBudget } from "../../../storage/memtable/memory_budget.ts";
import {
  applyEntry,
  configOf,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";

/** A tree whose backlog a test makes by hand, with a lane whose jobs fail while `failure` is set. */
async function gate({ isMerging = false, freeBytes = undefined as number | undefined } = {}) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const options = treeOptions({ ...tinyOptions, frozenMemtableCountMax: 2, slowdownMsMax: 7 });
  const tree = await openTree(configOf({ disk: memoryDisk(), clock, options }));
  const around = { failure: undefined as StorageError | undefined, stepCount: 0 };
  const step = () => {
    around.stepCount++;
    return around.failure === undefined ? Promise.resolve(false) : Promise.reject(around.failure);
  };
  const lane = new WorkLane({ name: "test", step }, tree);
  const idle = new WorkLane({ name: "idle", step: () => Promise.resolve(false) }, tree);
  const lanes = isMerging
    ? { flushLane: idle, compactionLane: lane }
    : { flushLane: lane, compactionLane: idle };
  const enter = (freesRoom = false, isCommitted = false) =>
    admitWriter(tree, lanes, { freesRoom, isCommitted });
  tree.disk.freeSpaceBytes = () => freeBytes;
  /** With two frozen memtables writes stop. */
  const stop = () => {
    tree.memtables.freeze();
    tree.memtables.freeze();
  };
  return { ...tree, scheduler, around, lane, enter, stop };
}

Deno.test("admitWriter() lets writers through at once while nothing presses", async () => {
  const { enter, counters } = await gate();
  equal(enter(), undefined);
  equal(counters.stallCount, 0);
});

Deno.test("admitWriter() pauses a writer, and counts it", async () => {
  const { enter, memtables, scheduler, counters } = await gate();
  memtables.freeze();
  memtables.write("k", 1, EntryKind.value, new Uint8Array(9_000), 0, 9_000);
  const wait = enter();
  ok(wait !== undefined);
  await scheduler.until(wait);
  equal(scheduler.nowMs, 7);
  equal(counters.stallCount, 1);
  equal(counters.stallMs, 7);
});

Deno.test("admitWriter() holds a stopped writer until there is progress enough", async () => {
  const { enter, stop, memtables, scheduler, lifecycle } = await gate();
  stop();
  const wait = enter();
  ok(wait !== undefined);
  let isThrough = false;
  const through = wait.then(() => {
    isThrough = true;
  });
  lifecycle.notify();
  await scheduler.run(10);
  equal(isThrough, false);
  memtables.dropOldest();
  lifecycle.notify();
  await scheduler.until(through);
  ok(isThrough);
});

for (const event of ["flushes", "closes", "finds the disk full"]) {
  Deno.test(`admitWriter() frees the writer of an idle tree when the tree that fills the budget ${event}`, async () => {
    const scheduler = new Scheduler();
    const clock = new SimClock(scheduler);
    const memory = new MemoryBudget(4_096);
    const headroom = {
      shortage: undefined as StorageError | undefined,
      isFlushDue: false,
      admit() {},
    };
    const disk = new SimDisk(new DiskImage(), { clock });
    const open = (directory: string) =>
      scheduler.until(openEngine({ disk, clock, memory, headroom, directory }));
    const [idle, busy] = [await open("idle"), await open("busy")];
    // No job of the idle tree is left to wake its writer.
    await scheduler.run(100);
    applyEntry(busy, [{ key: "k", value: "v".repeat(2 * memory.capacityBytes) }]);
    let isThrough = false;
    const wait = idle.admission({ isCommitted: true })?.then(() => isThrough = true);
    ok(wait !== undefined);
    if (event === "closes") await scheduler.until(busy.close());
    if (event === "finds the disk full") {
      disk.capacityBytes = disk.usedBytes();
      headroom.shortage = new StorageError("disk_full", "planned");
    }
    await scheduler.run(100);
    equal(memory.frozenBytes > 0, event === "finds the disk full");
    ok(isThrough);
    await scheduler.until(Promise.all([idle.close(), busy.close()]));
  });
}

Deno.test("admitWriter() refuses for a full disk and has the work tried again", async () => {
  const { enter, around, scheduler, lane } = await gate();
  around.failure = new StorageError("disk_full", "planned");
  lane.wake();
  await scheduler.run(1);
  throws(() => enter(), { code: "disk_full" });
  equal(around.stepCount, 1, "it failed a moment ago");
  await scheduler.run(10_000);
  const before = around.stepCount;
  await scheduler.run(150);
  around.failure = undefined;
  throws(() => enter(), { code: "disk_full" });
  await scheduler.run(1);
  equal(around.stepCount, before + 1);
  equal(enter(), undefined);
  await scheduler.until(lane.stop());
});

Deno.test("admitWriter() lets writers through while a merge has no room, until they have to stop", async () => {
  const { enter, stop, around, scheduler, lane } = await gate({ isMerging: true });
  around.failure = new StorageError("disk_full", "planned");
  lane.wake();
  await scheduler.run(1);
  equal(enter(), undefined);
  stop();
  const wait = enter();
  ok(wait !== undefined);
  await rejects(scheduler.until(wait), { code: "disk_full" });
  await scheduler.until(lane.stop());
});

for (const code of ["io", "corruption"] as const) {
  Deno.test(`admitWriter() lets a writer wait for a flush after a compaction has failed with ${code}`, async () => {
    const { enter, stop, around, scheduler, lane, memtables, lifecycle } = await gate({
      isMerging: true,
    });
    around.failure = new StorageError(code, "planned");
    lane.wake();
    await scheduler.run(1);
    stop();
    const outcome = enter()?.then(() => "admitted", (error) => error.code);
    ok(outcome !== undefined);
    await scheduler.run(1_000);
    memtables.dropOldest();
    lifecycle.notify();
    equal(await scheduler.until(outcome), "admitted");
    await scheduler.until(lane.stop());
  });
}

Deno.test("admitWriter() rejects a writer that waits for a compaction that has failed", async () => {
  const { enter, around, scheduler, lane, files, options } = await gate({ isMerging: true });
  around.failure = new StorageError("io", "planned");
  lane.wake();
  await scheduler.run(1);
  Object.defineProperty(files, "current", {
    value: { levels: [Array(options.level0FileCountStop)] },
  });
  const wait = enter();
  ok(wait !== undefined);
  await rejects(scheduler.until(wait), { code: "io" });
  await scheduler.until(lane.stop());
});

Deno.test("admitWriter() does not wait for another tree after a compaction has failed", async () => {
  const { enter, around, scheduler, lane, memory } = await gate({ isMerging: true });
  around.failure = new StorageError("io", "planned");
  lane.wake();
  await scheduler.run(1);
  memory.join(() => {}).report(0, 3 * memory.capacityBytes);
  const wait = enter();
  ok(wait !== undefined);
  await rejects(scheduler.until(wait), { code: "io" });
  await scheduler.until(lane.stop());
});

Deno.test("admitWriter() keeps the last room of a full disk for deletes", async () => {
  for (const freeBytes of [1_000, 1_000_000_000]) {
    const { enter, around, scheduler, lane } = await gate({ isMerging: true, freeBytes });
    equal(enter(), undefined);
    around.failure = new StorageError("disk_full", "planned");
    lane.wake();
    await scheduler.run(1);
    if (freeBytes === 1_000) throws(() => enter(), { code: "disk_full" });
    else equal(enter(), undefined);
    equal(enter(true), undefined);
    await scheduler.until(lane.stop());
  }
});

Deno.test("admitWriter() takes deletes and replays the log while no flush fits, in bounded memory", async () => {
  const { enter, stop, around, scheduler, lane, memory } = await gate({ freeBytes: 0 });
  stop();
  // This one is already waiting when the flush fails.
  const replayed = enter(false, true);
  ok(replayed !== undefined);
  around.failure = new StorageError("disk_full", "planned");
  lane.wake();
  await scheduler.until(replayed);
  throws(() => enter(), { code: "disk_full" });
  equal(enter(true), undefined);
  const others = memory.join(() => {});
  others.report(0, 3 * memory.capacityBytes);
  throws(() => enter(true), { code: "disk_full" });
  equal(enter(false, true), undefined);
  others.report(0, 4 * memory.capacityBytes);
  throws(() => enter(false, true), { code: "disk_full" });
  await scheduler.until(lane.stop());
});

Deno.test("admitWriter() rejects a stopped writer where the work cannot get on", async () => {
  const { enter, stop, around, scheduler, lane } = await gate();
  around.failure = new StorageError("corruption", "planned");
  lane.wake();
  await scheduler.run(1);
  equal(enter(), undefined, "there is room for more");
  stop();
  const wait = enter();
  ok(wait !== undefined);
  await rejects(scheduler.until(wait), { code: "corruption" });
});

Deno.test("admitWriter() refuses, and rejects those that wait, once the engine is closed", async () => {
  const { enter, stop, scheduler, lifecycle } = await gate();
  stop();
  const wait = enter();
  ok(wait !== undefined);
  const refused = rejects(scheduler.until(wait), { code: "closed" });
  lifecycle.close();
  await refused;
  throws(() => enter(), { code: "closed" });
});

const options = treeOptions({
  level0FileCountCompact: 4,
  level0FileCountSlow: 8,
  level0FileCountStop: 12,
  frozenMemtableCountMax: 3,
  slowdownMsMax: 10,
});

function stallMs(given: Partial<StallState>): number {
  return writeStallMs({
    level0FileCount: 0,
    frozenMemtableCount: 0,
    memtableFillFraction: 0,
    budgetFraction: 0,
    isBudgetFlushing: false,
    ...given,
  }, options);
}

const cases: { name: string; state: Partial<StallState>; want: number }[] = [
  { name: "nothing while all is calm", state: {}, want: 0 },
  { name: "nothing just below the slow mark", state: { level0FileCount: 7 }, want: 0 },
  { name: "a stop at the stop mark", state: { level0FileCount: 12 }, want: Infinity },
  { name: "nothing with room for a memtable", state: { frozenMemtableCount: 1 }, want: 0 },
  { name: "a stop with too many frozen", state: { frozenMemtableCount: 3 }, want: Infinity },
  {
    name: "nothing for the last memtable while it is half empty",
    state: { frozenMemtableCount: 2, memtableFillFraction: 0.5 },
    want: 0,
  },
  {
    name: "the longest pause for the last memtable when it is full",
    state: { frozenMemtableCount: 2, memtableFillFraction: 1.2 },
    want: 10,
  },
  {
    name: "nothing for a budget that no flush relieves",
    state: { budgetFraction: 3 },
    want: 0,
  },
  {
    name: "a stop at twice the budget",
    state: { budgetFraction: 2, isBudgetFlushing: true },
    want: Infinity,
  },
];
for (const { name, state, want } of cases) {
  Deno.test(`writeStallMs() asks for ${name}`, () => equal(stallMs(state), want));
}

Deno.test("writeStallMs() slows before it stops, and the more the nearer", () => {
  const pauses = [8, 9, 10, 11].map((level0FileCount) => stallMs({ level0FileCount }));
  for (const [slot, pause] of pauses.entries()) {
    ok(pause > 0 && pause <= 10, `${pause} ms`);
    if (slot > 0) ok(pause > pauses[slot - 1]);
  }
  const budget = [1.3, 1.6, 1.9]
    .map((budgetFraction) => stallMs({ budgetFraction, isBudgetFlushing: true }));
  ok(budget[0] > 0 && budget[0] < budget[1] && budget[1] < budget[2]);
});
