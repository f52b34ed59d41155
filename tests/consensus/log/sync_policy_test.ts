import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { SyncPolicy } from "../../../consensus/log/sync_policy.ts";
import { DiskError, type DiskFile, MeteredDisk, type OpenMode } from "../../../storage/env/mod.ts";
import { clockAtZero, entryOf, FaultDisk, openLog } from "../log_fixture.ts";

const lone = { gapMs: 0.25, syncMs: 0.25, beforeCount: 1, duringCount: 0, sizeBytes: 512 };

/** Returns a function that runs syncs, and counts those that block. */
function open({ isAllowed = true } = {}): (count: number, given?: Partial<typeof lone>) => number {
  let [nowMs, arrivalCount, unseenCount] = [0, 0, 0];
  const policy = new SyncPolicy({ monotonicMs: () => nowMs });
  if (isAllowed) policy.countArrivals = () => arrivalCount - unseenCount;
  return (count, given) => {
    const { gapMs, syncMs, beforeCount, duringCount, sizeBytes } = { ...lone, ...given };
    let blockedCount = 0;
    for (let at = 0; at < count; at++) {
      nowMs += gapMs;
      arrivalCount += beforeCount;
      const isBlocking = policy.start(sizeBytes);
      nowMs += syncMs;
      arrivalCount += duringCount;
      if (isBlocking) unseenCount = duringCount;
      policy.finish();
      unseenCount = 0;
      blockedCount += Number(isBlocking);
    }
    return blockedCount;
  };
}

Deno.test("SyncPolicy blocks after a run of fast syncs for one writer, except in probes", () => {
  const run = open();
  deepEqual([run(17), run(320)], [0, 310]);
  equal(open({ isAllowed: false })(100), 0);
});

Deno.test("SyncPolicy stops blocking at once for other work, and then needs a new run", () => {
  const cases = [{ beforeCount: 2 }, { beforeCount: 0 }, { gapMs: 3 }, { sizeBytes: 20_000 }];
  for (const other of cases) {
    const run = open();
    deepEqual([run(20), run(100, other), run(16), run(1)], [3, 0, 0, 1], JSON.stringify(other));
  }
});

Deno.test("SyncPolicy finds a second writer whose requests arrive during blocking syncs", () => {
  const run = open();
  run(40);
  run(1, { duringCount: 1 });
  const inTurns = { beforeCount: 0, duringCount: 1 };
  ok(run(32, inTurns) > 0);
  equal(run(1_000, inTurns), 0);
});

Deno.test("SyncPolicy blocks once on a disk that turns slow, and backs off after a stall", () => {
  const run = open();
  deepEqual([run(20), run(100, { syncMs: 2 }), run(17)], [3, 1, 1]);
  deepEqual([run(1, { syncMs: 50 }), run(2_000)], [1, 0]);
  ok(run(20) > 0);
});

/** Opens a log whose next sync blocks, and calls `onBlock` in it. */
async function openBlocking(onBlock: () => void) {
  const disk = new class extends FaultDisk {
    override open(path: string, mode: OpenMode): DiskFile {
      const file = super.open(path, mode);
      const sync = async (mayBlock = false): Promise<void> => {
        if (mayBlock) onBlock();
        await file.sync();
      };
      return { ...file, sync };
    }
  }();
  const opened = await openLog(new MeteredDisk(disk, clockAtZero()), { segmentSizeBytes: 16_384 });
  let index = 0;
  opened.log.syncPolicy.countArrivals = () => index;
  const append = (): Promise<void> => opened.log.append([entryOf(++index, "a")]);
  while (index < 17) await append();
  return { ...opened, append };
}

Deno.test("NodeLog reports a stall in a blocking sync as a slow disk", async () => {
  let stall = (): void => {};
  const { log, clock, append } = await openBlocking(() => stall());
  stall = () => clock.jump(3_000);
  await append();
  equal(log.syncLatency.sustainedMs, 3_000);
  await log.close();
});

Deno.test("NodeLog ends after a failed blocking sync", async () => {
  const { log, fatal, append } = await openBlocking(() => {
    throw new DiskError("io", "Cannot sync");
  });
  await rejects(append(), { code: "outcome_unknown" });
  await rejects(append(), { code: "stopped" });
  equal(fatal.length, 1);
  await log.close();
});
