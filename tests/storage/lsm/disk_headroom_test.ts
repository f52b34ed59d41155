import { equal, match } from "node:assert/strict";
import { DiskHeadroom } from "../../../storage/lsm/disk_headroom.ts";

function open(threadCount: number) {
  const state = {
    freeBytes: 0 as number | undefined,
    usedBytes: 10,
    tableBytes: 9_000,
    nowMs: 0,
    callCount: 0,
  };
  const headroom = new DiskHeadroom({
    disk: { freeSpaceBytes: () => (state.callCount++, state.freeBytes) },
    clock: { monotonicMs: () => state.nowMs },
    directory: "data",
    memory: state,
    tableSizeBytes: () => state.tableBytes,
    memtableSizeBytesMax: 100,
    segmentSizeBytes: 200,
    threadCount,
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

Deno.test("DiskHeadroom asks the disk again after a burst of writes, and not for each write", () => {
  const { state, headroom } = open(1);
  state.freeBytes = undefined;
  for (; state.usedBytes < 100; state.usedBytes++) equal(headroom.shortage?.code, undefined);
  equal(state.callCount, 1);
  Object.assign(state, { freeBytes: 1_000_000, usedBytes: 2_000_000 });
  equal(headroom.shortage?.code, "disk_full");
});

Deno.test("DiskHeadroom asks for a flush before large memtables cause a shortage", () => {
  const cases = [[10e6, 60e6, true], [10e6, 1e9, false], [10e6, 5e6, false], [1e6, 6e6, false], [
    10e6,
    undefined,
    false,
  ]] as const;
  for (const [usedBytes, freeBytes, isDue] of cases) {
    const { state, headroom } = open(1);
    Object.assign(state, { usedBytes, freeBytes });
    equal(headroom.isFlushDue, isDue, `${usedBytes} used, ${freeBytes} free`);
  }
});
