import { deepEqual } from "node:assert/strict";
import { atDeadline } from "../../../../sharding/shard/model/deadline_timers.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

Deno.test("atDeadline() fires on time, whichever deadlines beside it are cancelled", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const fired: number[] = [];
  const at = (ms: number) => atDeadline(clock, ms, () => fired.push(clock.monotonicMs()));
  at(105).cancel();
  const [early, , late] = [110, 120, 180].map(at);
  early.cancel();
  await scheduler.run(150);
  late.cancel();
  at(190);
  await scheduler.run(1_000);
  deepEqual(fired, [120, 190]);
});
