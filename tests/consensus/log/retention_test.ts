import { deepEqual, equal } from "node:assert/strict";
import { DiskError } from "../../../storage/env/mod.ts";
import type { NodeLog } from "../../../consensus/log/node_log.ts";
import { copyOf, entryOf, FaultDisk, openLog, settle, smallLog, textsOf } from "../log_fixture.ts";

const hardState = { term: 1, vote: 1, commit: 0 };

async function fill(log: NodeLog, from: number, through: number): Promise<void> {
  for (let index = from; index <= through; index++) {
    await log.append([entryOf(index, "x".repeat(200))]);
  }
  await settle();
}

Deno.test("segments go once all of their entries are truncated, and not one sooner", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await fill(log, 1, 9);
  const countBefore = log.statistics().segmentCount;
  // Four entries of 200 bytes fill a segment.
  log.truncate(2, 3);
  await settle();
  equal(log.statistics().segmentCount, countBefore);
  log.truncate(2, 4);
  await settle();
  equal(log.statistics().segmentCount, countBefore - 1);
  equal(log.storedLog(2).base.index, 4);
  await log.close();
  const again = await openLog(disk);
  deepEqual([again.log.storedLog(2).base.index, textsOf(again.log).length], [4, 5]);
  await again.log.close();
});

Deno.test("the hard state of a group is written anew before its segment goes", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([{ kind: "hardState", groupId: 2, hardState }]);
  await log.append([{ kind: "hardState", groupId: 9, hardState: { ...hardState, commit: 7 } }]);
  await fill(log, 1, 9);
  log.truncate(2, 6);
  await settle();
  equal(disk.exists("log/0000000000000001.log"), false);
  await log.close();
  const again = await openLog(disk);
  // What was durable elsewhere was committed.
  deepEqual(again.log.storedLog(2).hardState, { ...hardState, commit: 6 });
  deepEqual(again.log.storedLog(9).hardState, { ...hardState, commit: 7 });
  await again.log.close();
});

Deno.test("the group that pins the oldest segment is asked to flush once the log is too large", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk, { ...smallLog, logSizeBytesMax: 4_096 });
  await log.append([entryOf(1, "idle", 3)]);
  let askCount = 0;
  log.onPinned(3, async () => {
    askCount++;
    await settle();
    log.truncate(3, 1);
  });
  await fill(log, 1, 9);
  log.truncate(2, 9);
  await settle();
  deepEqual([askCount, disk.exists("log/0000000000000001.log")], [0, true]);
  await fill(log, 10, 15);
  log.truncate(2, 15);
  await settle();
  deepEqual([askCount, disk.exists("log/0000000000000001.log")], [1, false]);
  equal(log.statistics().sizeBytes <= 4_096, true);
  await log.close();
});

Deno.test("the group that pins the oldest segment is asked to flush once another lacks headroom", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk, smallLog);
  await log.append([entryOf(1, "idle", 3)]);
  log.onPinned(3, async () => {
    await settle();
    log.truncate(3, 1);
  });
  await fill(log, 1, 9);
  log.truncate(2, 8);
  await settle();
  equal(disk.exists("log/0000000000000001.log"), true);
  log.watchHeadroom(2, { shortage: new Error("full") });
  log.truncate(2, 9);
  await settle();
  await settle();
  equal(disk.exists("log/0000000000000001.log"), false);
  await log.close();
});

Deno.test("a pinning group that cannot flush is asked again later", async () => {
  const { log } = await openLog(new FaultDisk(), { ...smallLog, logSizeBytesMax: 2_048 });
  await log.append([entryOf(1, "idle", 3)]);
  let askCount = 0;
  log.onPinned(3, () => {
    askCount++;
    return Promise.reject(new DiskError("disk_full", "Cannot flush"));
  });
  await fill(log, 1, 9);
  const askedBefore = askCount;
  equal(askedBefore > 0, true);
  await fill(log, 10, 18);
  equal(askCount > askedBefore, true);
  await log.close();
});

Deno.test("a log that stays too large asks again without further appends", async () => {
  const { log, clock } = await openLog(new FaultDisk(), { ...smallLog, logSizeBytesMax: 2_048 });
  let flushedIndex = 0;
  log.onPinned(2, () => Promise.resolve(log.truncate(2, flushedIndex)));
  await fill(log, 1, 30);
  flushedIndex = 30;
  equal(log.statistics().sizeBytes > 2_048, true);
  await clock.jump(1_000);
  await settle();
  equal(log.statistics().sizeBytes <= 2_048, true);
  await log.close();
});

Deno.test("a failed sync of the folder after a removal is fatal", async () => {
  const disk = new FaultDisk();
  const { log, fatal } = await openLog(disk);
  await fill(log, 1, 9);
  disk.onSync = (path) => {
    if (path === "log") throw new DiskError("io", "Cannot sync: EIO");
  };
  log.truncate(2, 9);
  await settle();
  equal(fatal.length, 1);
  await log.close();
});

const membership = { voters: [1, 2, 3], votersOutgoing: [], learners: [], witnesses: [] };

Deno.test("term and membership of the base outlive the segments of its entries", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([{ kind: "base", groupId: 2, index: 0, term: 0, membership }]);
  log.adoptBase(2, { index: 0, term: 0 });
  await fill(log, 1, 9);
  log.truncate(2, 6);
  await settle();
  await fill(log, 10, 15);
  log.truncate(2, 11);
  await settle();
  const wanted = { index: 11, term: 1, membership };
  deepEqual(log.storedLog(2).base, wanted);
  equal(disk.exists("log/0000000000000002.log"), false);
  await log.close();
  const again = await openLog(disk);
  deepEqual(again.log.adoptBase(2, { index: 13, term: 1 }), wanted);
  deepEqual(again.log.storedLog(2).memberships, [{ index: 11, membership }]);
  equal(textsOf(again.log).length, 4);
  await again.log.close();
});

Deno.test("a base that is pending keeps its segment, until it is decided on", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await fill(log, 1, 2);
  await log.append([{ kind: "base", groupId: 2, index: 40, term: 1, membership }]);
  await fill(log, 3, 12);
  log.truncate(2, 12);
  await settle();
  equal(disk.exists("log/0000000000000001.log"), true);
  // The raft snapshot was not installed.
  log.adoptBase(2, { index: 12, term: 1 });
  await settle();
  deepEqual([disk.exists("log/0000000000000001.log"), log.storedLog(2).lastIndex], [false, 12]);
  await log.close();
});

Deno.test("entries that were replaced pin no segment", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await fill(log, 1, 9);
  await log.append([{ ...entryOf(2, "other"), term: 2 }]);
  log.truncate(2, 1);
  await settle();
  deepEqual([disk.list("log")[0].name, textsOf(log)], ["0000000000000003.log", ["2:other"]]);
  await log.close();
  const again = await openLog(disk);
  equal(again.log.adoptBase(2, { index: 1, term: 1 }).index, 1);
  deepEqual(textsOf(again.log), ["2:other"]);
  await again.log.close();
});

Deno.test("a removed group pins no segment, does not come back, and may begin anew", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([{ kind: "hardState", groupId: 2, hardState }, entryOf(1, "gone")]);
  await log.append([{ kind: "base", groupId: 2, index: 9, term: 3, membership }]);
  await fill3(log, 1, 3);
  await log.removeGroup(2);
  equal(log.statistics().groupCount, 1);
  deepEqual([log.storedLog(2).hardState, log.storedLog(2).lastIndex], [undefined, 0]);
  const early = await openLog(copyOf(disk, "log"));
  deepEqual([early.log.storedLog(2).hardState, early.log.storedLog(2).lastIndex], [undefined, 0]);
  equal(early.log.storedLog(3).lastIndex, 3);
  await early.log.close();
  await fill3(log, 4, 9);
  log.truncate(3, 9);
  await settle();
  equal(disk.exists("log/0000000000000001.log"), false);
  await log.close();
  const again = await openLog(disk);
  deepEqual([again.log.storedLog(2).hardState, again.log.storedLog(2).lastIndex], [undefined, 0]);
  await again.log.append([entryOf(1, "anew")]);
  await again.log.close();
  const third = await openLog(disk);
  deepEqual(textsOf(third.log), ["1:anew"]);
  await third.log.close();
});

Deno.test("a group stays removed though its oldest segment goes while the removal is synced", async () => {
  const { log } = await openLog(new FaultDisk());
  await log.append([{ kind: "hardState", groupId: 2, hardState }, entryOf(1, "gone")]);
  await fill3(log, 1, 9);
  log.truncate(2, 1);
  await settle();
  const removing = log.removeGroup(2);
  log.truncate(3, 9);
  await removing;
  await settle();
  equal(log.statistics().groupCount, 1);
  await log.close();
});

/** Leaves group 2 with a dead entry in segment 1, two live ones in a newer segment, and no base. */
async function openWithoutBase(disk: FaultDisk, fate: "removed" | "replaced") {
  const opened = await openLog(disk);
  const { log } = opened;
  await log.append([entryOf(1, "dead")]);
  await fill3(log, 1, 5);
  if (fate === "removed") await log.removeGroup(2);
  await log.append([
    { kind: "hardState", groupId: 2, hardState: laterHardState },
    { ...entryOf(1, "one"), term: 2 },
    { ...entryOf(2, "two"), term: 2 },
  ]);
  await settle();
  return opened;
}

const laterHardState = { term: 2, vote: 3, commit: 1 };

for (const fate of ["removed", "replaced"] as const) {
  Deno.test(`a first truncation is recorded before a segment with ${fate} entries goes`, async () => {
    const disk = new FaultDisk();
    const { log, fatal } = await openWithoutBase(disk, fate);
    const crashed: FaultDisk[] = [];
    disk.onWrite = disk.onSync = () => void crashed.push(copyOf(disk, "log"));
    // The first call starts the append of retention, and the second one overtakes it.
    log.truncate(3, 5);
    log.truncate(2, 1);
    await settle();
    deepEqual([fatal, disk.exists("log/0000000000000001.log")], [[], false]);
    await log.close();
    for (const left of crashed) {
      const isKept = left.exists("log/0000000000000001.log");
      const { log: again } = await openLog(left);
      const { index } = again.adoptBase(2, { index: 1, term: 2 });
      if (!isKept) equal(index, 1);
      deepEqual(textsOf(again), ["1:one", "2:two"].slice(index));
      deepEqual(again.storedLog(2).hardState, laterHardState);
      await again.close();
    }
  });
}

Deno.test("a base that is taken from the machine while a segment goes is recorded", async () => {
  const disk = new FaultDisk();
  const { log, fatal } = await openWithoutBase(disk, "replaced");
  await log.removeGroup(2);
  log.truncate(3, 5);
  log.adoptBase(2, { index: 7, term: 2 });
  await settle();
  deepEqual([fatal, disk.exists("log/0000000000000001.log")], [[], false]);
  await log.close();
  const again = await openLog(disk);
  equal(again.log.adoptBase(2, { index: Infinity, term: 0 }).index, 7);
  await again.log.close();
});

Deno.test("a group stays removed though it got its first base while a segment goes", async () => {
  const disk = new FaultDisk();
  const { log, fatal } = await openWithoutBase(disk, "removed");
  log.truncate(3, 5);
  log.truncate(2, 1);
  await log.removeGroup(2);
  await settle();
  deepEqual([fatal, disk.exists("log/0000000000000001.log")], [[], false]);
  await log.close();
  const again = await openLog(disk);
  equal(again.log.statistics().groupCount, 1);
  await again.log.close();
});

async function fill3(log: NodeLog, from: number, through: number): Promise<void> {
  for (let index = from; index <= through; index++) {
    await log.append([entryOf(index, "y".repeat(200), 3)]);
  }
  await settle();
}
