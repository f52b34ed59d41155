/**
 * Tests of the clock of a simulated member.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { Scheduler } from "../time/scheduler.ts";
import { MemberClock } from "./member_clock.ts";

Deno.test("MemberClock: timers fall due while the process is paused, and not while its machine is suspended", async () => {
  for (const isSuspended of [false, true]) {
    const scheduler = new Scheduler();
    const clock = new MemberClock(scheduler, { rate: 1, jumpMicros: 0 });
    const fired: number[] = [];
    clock.setTimer(100, () => fired.push(scheduler.nowMs));
    await scheduler.run(60);
    const wallMicros = clock.wallMicros();
    if (isSuspended) clock.suspend();
    else clock.pause();
    await scheduler.run(1_000);
    clock.resume();
    equal(clock.monotonicMs(), isSuspended ? 60 : 1_060);
    equal(clock.wallMicros() - wallMicros, 1_000_000);
    await scheduler.run(100);
    deepEqual(fired, [isSuspended ? 1_100 : 1_060]);
  }
});

Deno.test("MemberClock: who waits for a deadline gets past it, however little is left", async () => {
  const scheduler = new Scheduler();
  await scheduler.run(14_556.541050181626);
  const clock = new MemberClock(scheduler, { rate: 1, jumpMicros: 0 });
  await scheduler.run(14_556.541050181626);
  const now = clock.monotonicMs();
  await scheduler.until(clock.sleep(1e-13));
  equal(clock.monotonicMs() > now, true);
});
