import { equal } from "node:assert/strict";
import { pause } from "../../../../sharding/shard/model/pause.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

Deno.test("pause() waits for its time, or until the work is to stop", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const aborter = new AbortController();
  const waiting = { clock, signal: aborter.signal };
  await scheduler.until(pause(1_000, waiting));
  equal(scheduler.nowMs, 1_000);
  clock.setTimer(10, () => aborter.abort());
  await scheduler.until(pause(1_000, waiting));
  equal(scheduler.nowMs, 1_010);
  await pause(1_000, waiting);
});
