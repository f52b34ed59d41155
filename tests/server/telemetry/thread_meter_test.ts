import { deepEqual, equal, match, ok } from "node:assert/strict";
import { adviceOf } from "../../../server/telemetry/advice.ts";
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
  deepEqual(meter.load(), {
    cpuSeconds: 10,
    requestCount: 0,
    busyRatio: 0,
    waitRatio: 0,
    delayMs: 0,
  });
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

Deno.test("ThreadMeter tells a throttled thread from one with long tasks", () => {
  for (const isThrottled of [true, false]) {
    const clock = new ManualClock();
    let cpuMs = 0;
    // In each 100 ms it runs for 30. Timers are held back during the other 70, or during those 30.
    const [heldStartMs, heldEndMs] = isThrottled ? [30, 100] : [0, 30];
    const startMs = clock.monotonicMs();
    const setTimer = clock.setTimer.bind(clock);
    clock.setTimer = (delayMs, run) => {
      const phaseMs = (clock.monotonicMs() - startMs + delayMs) % 100;
      const isHeld = phaseMs >= heldStartMs && phaseMs < heldEndMs;
      return setTimer(delayMs + (isHeld ? heldEndMs - phaseMs : 0), run);
    };
    const meter = new ThreadMeter(
      clock,
      () => ({ thread: Math.floor(cpuMs / 10) / 100, process: 0 }),
    );
    for (let ms = 0; ms < 12_000; ms++) {
      if (ms % 100 < 30) cpuMs++;
      clock.advance(1);
    }
    const threads = [{ name: "main", kind: "data", ...meter.load() } as const];
    const advice = adviceOf({
      threads,
      cores: { count: 8, busy: 0.3 },
      holdsData: true,
      hotRatio: 0,
    });
    if (isThrottled) match(advice ?? "", /waits to run 7\d% .*CPU limit/);
    else ok(advice === undefined && Number(threads[0].waitRatio) <= 0.1, JSON.stringify(threads));
    clock.advance(3_000);
    equal(clock.timerCount, 1, "an idle thread is not sampled");
    meter.close();
  }
});
