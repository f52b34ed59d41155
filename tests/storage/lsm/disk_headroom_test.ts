import { equal, match, ok, throws } from "node:assert/strict";
import { DiskHeadroom } from "../../../storage/lsm/disk_headroom.ts";
import type { RewriteKind } from "../../../storage/lsm/headroom_allowance.ts";

function open(threadCount: number, scale = 1) {
  const state = {
    freeBytes: 0 as number | undefined,
    usedBytes: 10,
    tableBytes: 9_000 * scale,
    nowMs: 0,
    callCount: 0,
    log: { isShort: false, growthBytes: 0 },
  };
  const headroom = new DiskHeadroom({
    disk: { freeSpaceBytes: () => (state.callCount++, state.freeBytes) },
    clock: { monotonicMs: () => state.nowMs },
    directory: "data",
    memory: state,
    tableSizeBytes: () => state.tableBytes,
    memtableSizeBytesMax: 100 * scale,
    segmentSizeBytes: 200 * scale,
    threadCount,
    log: state.log,
  });
  return { state, headroom };
}

Deno.test("DiskHeadroom keeps space for the memtables and logs of all threads, and less for little data", () => {
  for (
    const [threadCount, tableBytes, keptBytes] of [[1, 9_000, 610], [3, 9_000, 1_030], [3, 5, 75]]
  ) {
    const { state, headroom } = open(threadCount);
    Object.assign(state, { tableBytes, freeBytes: keptBytes - 1 });
    match(String(headroom.shortage), new RegExp(`${keptBytes} bytes are needed`));
    Object.assign(state, { nowMs: 100, freeBytes: keptBytes });
    equal(headroom.shortage, undefined);
  }
});

Deno.test("DiskHeadroom keeps space for the next log segment besides a copy of little data", () => {
  const { state, headroom } = open(1);
  Object.assign(state, { tableBytes: 5, freeBytes: 224 });
  equal(headroom.shortage, undefined);
  state.log.growthBytes = 200;
  state.nowMs = 100;
  match(String(headroom.shortage), /225 bytes are needed/);
});

Deno.test("DiskHeadroom asks the disk again after a burst of writes, and not for each write", () => {
  const { state, headroom } = open(1);
  state.freeBytes = undefined;
  for (; state.usedBytes < 100; state.usedBytes++) equal(headroom.shortage?.code, undefined);
  equal(state.callCount, 1);
  Object.assign(state, { freeBytes: 1_000_000, usedBytes: 2_000_000 });
  equal(headroom.shortage?.code, "disk_full");
});

Deno.test("DiskHeadroom asks for a flush before large memtables cause a shortage", () => {
  const cases = [
    [10e6, 60e6, true],
    [10e6, 1e9, false],
    [10e6, 5e6, false],
    [1e6, 6e6, false],
    [10e6, undefined, false],
  ] as const;
  for (const [usedBytes, freeBytes, isDue] of cases) {
    const { state, headroom } = open(1);
    Object.assign(state, { usedBytes, freeBytes });
    equal(headroom.isFlushDue, isDue, `${usedBytes} used, ${freeBytes} free`);
  }
});

/** A disk with 60 MB of working space and a log segment of 20 MB. Each rewrite takes 0.1 MB. */
function rewritten(freeBytes: number) {
  const { state, headroom } = open(1, 100_000);
  Object.assign(state, { freeBytes, usedBytes: 0 });
  /** Rewrites until it is refused, and returns the count. @param stepMs The time between two rewrites. */
  const exhaust = (kind: RewriteKind, stepMs = 1_000): number => {
    for (let count = 0; count < 1_000; count++) {
      state.nowMs += stepMs;
      try {
        headroom.admit({ kind, sizeBytes: 100_000 - 256 });
      } catch (error) {
        equal((error as { code?: string }).code, "disk_full");
        return count;
      }
      // Without a pause, nothing has been applied yet.
      if (stepMs > 0) state.usedBytes += 100_000;
    }
    return Infinity;
  };
  return { state, headroom, exhaust };
}

Deno.test("DiskHeadroom.admit() stops moves at half of the working space, and renewals later", () => {
  const { state, exhaust } = rewritten(59e6);
  // The space above the floor, and then an eighth or a sixteenth of a segment.
  equal(exhaust("move"), 290 + 25);
  equal(exhaust("renewal"), 125 + 12);
  state.usedBytes = 0;
  equal(exhaust("move"), 290 + 25, "after VACUUM");
});

Deno.test("DiskHeadroom.admit() keeps moves from giving the space of VACUUM to the next log segment", () => {
  const { state, exhaust } = rewritten(59e6);
  state.log.growthBytes = 20e6;
  equal(exhaust("move"), 90 + 25);
  // With little data, a copy of it must still fit.
  const small = rewritten(59e6);
  small.state.tableBytes = 40e6;
  small.state.log.growthBytes = 20e6;
  equal(small.exhaust("move"), 25);
});

Deno.test("DiskHeadroom.admit() counts rewrites that have not been applied yet", () => {
  equal(rewritten(59e6).exhaust("move", 0), 290 + 25);
});

Deno.test("DiskHeadroom.admit() renews the allowance of a disk without space only once it is reclaimed", () => {
  const { state, exhaust } = rewritten(0);
  equal(exhaust("move"), 25);
  equal(exhaust("move", 3_600_000), 0);
  for (const [leftBytes, count] of [[500_000, 25], [1_000_000, 0], [0, 25]]) {
    state.usedBytes = leftBytes;
    equal(exhaust("move"), count, `${leftBytes} bytes are left`);
  }
});

Deno.test("DiskHeadroom.admit() leaves most of a log that cannot grow to deletes", () => {
  const { state, exhaust } = rewritten(1e9);
  state.log.isShort = true;
  equal(exhaust("move") + exhaust("renewal"), 25 + 12);
  state.usedBytes = 0;
  equal(exhaust("move"), 0);
});

Deno.test("DiskHeadroom.admit() limits the rate of rewrites while only other nodes are full", () => {
  const { state, headroom, exhaust } = rewritten(1e9);
  equal(exhaust("move"), 150);
  throws(() => headroom.admit({ kind: "move", sizeBytes: 1 }), { code: "disk_full" });
  ok(exhaust("renewal") > 0);
  state.nowMs += 600_000;
  equal(exhaust("move"), 150);
});
