import { deepEqual, equal } from "node:assert/strict";
import { Slices } from "../../../storage/env/slices.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

Deno.test("Slices.next() pauses after two milliseconds, for long enough to keep to its share", async () => {
  const clock = new SimClock(new Scheduler());
  let nowMs = 0;
  clock.monotonicMs = () => nowMs;
  const events: string[] = [];
  clock.yield = () => Promise.resolve(void events.push("yield"));
  clock.sleep = (delayMs) => Promise.resolve(void events.push(`sleep ${delayMs}`));
  for (const threadShare of [1, 0.25]) {
    const slices = new Slices(clock, { threadShare });
    for (let step = 0; step < 5; step++) {
      nowMs++;
      await slices.next();
    }
    // The machine stood still.
    nowMs += 3_600_000;
    await slices.next();
  }
  deepEqual(events, ["yield", "yield", "yield", "sleep 6", "sleep 6", "sleep 150"]);
});

Deno.test("Slices.isOver follows the slice's length, without the time spent waiting", async () => {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, yield: () => Promise.resolve() };
  const slices = new Slices(clock, { sliceMs: 10 });
  nowMs += 9;
  await slices.idle(Promise.resolve().then(() => nowMs += 100));
  equal(slices.isOver, false);
  nowMs += 1;
  equal(slices.isOver, true);
  await slices.pause();
  equal(slices.isOver, false);
});
