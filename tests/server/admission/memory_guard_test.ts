import { deepEqual, equal } from "node:assert/strict";
import { MemoryGuard } from "../../../server/admission/memory_guard.ts";

Deno.test("MemoryGuard throttles by bytes near the limit, and only there", () => {
  let resident = 700;
  const guard = new MemoryGuard(1_000, () => resident);
  const transfer = (nowMs: number) => guard.allows(nowMs) && (guard.count(10), true);
  deepEqual([0, 1, 2].map(transfer), [true, true, true]);
  resident = 810;
  deepEqual([3, 4, 110, 210, 211].map(transfer), [true, false, false, true, false]);
  equal(guard.status(211).memoryPressure, true);
  resident = 700;
  deepEqual([320, 321, 322].map(transfer), [true, true, true]);
});

Deno.test("MemoryGuard drops connections again only if memory grows again", () => {
  let resident = 0;
  const guard = new MemoryGuard(1_000, () => resident);
  const dropsAt = [890, 910, 910, 912, 920, 920, 500, 901]
    .filter((bytes) => (resident = bytes, guard.mustDropConnections()));
  deepEqual(dropsAt, [910, 920, 901]);
});

Deno.test("MemoryGuard relaxes once memory has stopped growing, except at the very limit", () => {
  for (const [resident, isCritical] of [[920, false], [960, true]] as const) {
    const guard = new MemoryGuard(1_000, () => resident);
    deepEqual([guard.status(0).memoryPressure, guard.mustDropConnections()], [true, true]);
    equal(guard.mustDropConnections(), false);
    guard.count(100);
    equal(guard.status(11_000).memoryPressure, isCritical);
    equal(guard.mustDropConnections(), isCritical);
  }
});
