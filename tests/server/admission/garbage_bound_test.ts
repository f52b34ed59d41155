import { deepEqual } from "node:assert/strict";
import { garbageBound } from "../../../server/admission/garbage_bound.ts";
import { ManualClock } from "../manual_clock.ts";

Deno.test("garbageBound() collects after growth, and rests in proportion to the pause", () => {
  const clock = new ManualClock();
  let megabytes = 0;
  const bound = garbageBound(clock, {
    sizeBytes: () => megabytes * 1e6,
    collect: () => (megabytes = 30, clock.advance(50)),
  });
  const sizes = [[0, 60], [1_000, 60], [500, 60], [5_000, 40]].map(([passedMs, size]) => {
    clock.advance(passedMs);
    megabytes = size;
    bound();
    return megabytes;
  });
  deepEqual(sizes, [30, 60, 30, 40]);
});
