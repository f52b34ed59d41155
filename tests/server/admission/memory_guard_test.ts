import { deepEqual, equal } from "node:assert/strict";
import { MemoryGuard } from "../../../server/admission/memory_guard.ts";

Deno.test("MemoryGuard throttles by bytes near the limit, and only there", () => {
  let resident = 700;
  const guard = new MemoryGuard(1_000, () => resident);
  const transfer = (nowMs: number) => guard.allows(nowMs) && (guard.count(10), true);
  deepEqual([0, 1, 2].map(transfer), [true, true, true]);
  resident = 810;
  deepEqual([3, 4, 50, 110, 111].map(transfer), [true, false, false, true, false]);
  equal(guard.status().memoryPressure, true);
  resident = 700;
  deepEqual([220, 221].map(transfer), [true, true]);
});

Deno.test("MemoryGuard drops connections again only if memory grows again", () => {
  let resident = 0;
  const guard = new MemoryGuard(1_000, () => resident);
  const dropsAt = [890, 910, 910, 912, 920, 920, 500, 901]
    .filter((bytes) => (resident = bytes, guard.mustDropConnections()));
  deepEqual(dropsAt, [910, 920, 901]);
});
