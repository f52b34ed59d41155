import { deepEqual } from "node:assert/strict";
import { memoryTrim } from "../../../server/admission/memory_trim.ts";

Deno.test("memoryTrim() trims after growth near the limit, and ever more rarely without it", () => {
  let second = 0;
  const trimmedAt: number[] = [];
  const usage = () => ({
    rss: second < 2 ? 700 : second < 20 ? 800 : 900,
    heapUsed: 0,
    external: 0,
  });
  const check = memoryTrim({ monotonicMs: () => 1_000 * second }, 1_000, {
    heap: { usage, startCollection() {} },
    trim: () => void trimmedAt.push(second),
  });
  for (; second <= 20; second++) check();
  deepEqual(trimmedAt, [2, 3, 5, 9, 17, 20]);
});
