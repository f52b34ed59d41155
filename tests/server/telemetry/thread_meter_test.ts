import { deepEqual, equal } from "node:assert/strict";
import { ThreadMeter } from "../../../server/telemetry/thread_meter.ts";
import { ManualClock } from "../../support/manual_clock.ts";

Deno.test("ThreadMeter tells of the last 5 to 10 seconds, and its CPU time never falls", () => {
  const clock = new ManualClock();
  const cpu = { thread: 7, process: 7 };
  const meter = new ThreadMeter(clock, () => cpu);
  Object.assign(cpu, { thread: 10, process: 13 });
  clock.advance(6_000);
  deepEqual([meter.load().busyRatio, meter.busyCores()], [0.5, 1]);
  clock.advance(4_000);
  cpu.thread = 0;
  deepEqual(meter.load(), { cpuSeconds: 10, requestCount: 0, busyRatio: 0, delayMs: 0 });
  meter.close();
  equal(clock.timerCount, 0);
});

Deno.test("ThreadMeter keeps the longest delay for a while, however often it is asked", () => {
  const clock = new ManualClock();
  const now = clock.monotonicMs.bind(clock);
  const meter = new ThreadMeter(clock, () => ({ thread: 0, process: 0 }));
  clock.monotonicMs = () => now() + 300;
  clock.advance(6_000);
  deepEqual([meter.load().delayMs, meter.load().delayMs], [300, 300]);
  clock.advance(6_000);
  equal(meter.load().delayMs, 0);
});
