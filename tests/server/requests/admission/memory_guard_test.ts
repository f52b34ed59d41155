import { deepEqual, equal } from "node:assert/strict";
import { MemoryGuard } from "../../../../server/requests/admission/memory_guard.ts";

const unit = 8 * 2 ** 20;

Deno.test("MemoryGuard throttles by bytes near the limit, and only there", () => {
  let resident = 700;
  const guard = new MemoryGuard(1_000 * unit, () => resident * unit);
  const transfer = (nowMs: number) => guard.allows(nowMs) && (guard.count(10 * unit), true);
  deepEqual([0, 1, 2].map(transfer), [true, true, true]);
  resident = 810;
  deepEqual([3, 4, 110, 210, 211].map(transfer), [true, false, false, true, false]);
  equal(guard.status(211).memoryPressure, true);
  resident = 700;
  deepEqual([320, 321, 322].map(transfer), [true, true, true]);
});

Deno.test("MemoryGuard drops connections only after refusing requests has freed nothing", () => {
  let resident = 940;
  const guard = new MemoryGuard(1_000 * unit, () => resident * unit);
  const stateAt = (nowMs: number): string => {
    if (guard.mustDropConnections(nowMs)) return "drops";
    return guard.allows(nowMs) ? "allows" : guard.refuses(nowMs) ? "refuses" : "waits";
  };
  guard.count(100 * unit);
  deepEqual([0, 20_000].map(stateAt), ["allows", "allows"]);
  resident = 960;
  deepEqual([30_000, 32_000, 44_000].map(stateAt), ["waits", "refuses", "refuses"]);
  deepEqual([45_000, 46_000, 90_000].map(stateAt), ["drops", "allows", "allows"]);
  // No client has caused this growth.
  resident = 990;
  deepEqual([100_000, 102_000, 115_000].map(stateAt), ["waits", "refuses", "allows"]);
});

Deno.test("MemoryGuard relaxes once memory has stopped growing, except at the very limit", () => {
  for (const [resident, isCritical] of [[920, false], [960, true]] as const) {
    const guard = new MemoryGuard(1_000 * unit, () => resident * unit);
    equal(guard.status(0).memoryPressure, true);
    equal(guard.status(11_000).memoryPressure, isCritical);
  }
});

Deno.test("MemoryGuard lets a large request begin only once the process can hold it", async () => {
  const mebibyte = 2 ** 20;
  const outcomeOf = async (reserved: number, residentAt: (ms: number) => number) => {
    let nowMs = 0;
    const guard = new MemoryGuard(512 * mebibyte, () => residentAt(nowMs) * mebibyte);
    const clock = { sleep: (delayMs: number) => Promise.resolve(void (nowMs += delayMs)) };
    return `${await guard.prepareFor(reserved * mebibyte, clock)} after ${nowMs}`;
  };
  equal(await outcomeOf(128, () => 430), "true after 0");
  equal(await outcomeOf(128, (ms) => ms < 300 ? 480 : 420), "true after 300");
  equal(await outcomeOf(128, () => 480), "false after 2000");
  equal(await outcomeOf(64, () => 480), "true after 0");
  equal(await outcomeOf(16, () => 600), "true after 0");
});
