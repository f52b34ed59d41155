import { deepEqual, equal, throws } from "node:assert/strict";
import { VersionClock, windowMicros } from "../../../storage/mvcc/version_clock.ts";
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";
import { expectedInvariant } from "../../support/invariants.ts";

/** A clock with its wall time set by the test. */
class HandClock extends SystemClock implements Clock {
  nowMicros: number;

  constructor(nowMicros: number) {
    super();
    this.nowMicros = nowMicros;
  }

  override wallMicros(): number {
    return this.nowMicros;
  }
}

Deno.test("VersionClock.take() follows the wall clock", () => {
  const hand = new HandClock(5_000);
  const versions = new VersionClock(hand);
  deepEqual(versions.take(1), { base: 5_000, windowEnd: 5_000 + windowMicros });
  hand.nowMicros = 6_000;
  equal(versions.take(1).base, 6_000);
});

Deno.test("VersionClock.take() returns a run, and the next run follows its last version", () => {
  const versions = new VersionClock(new HandClock(100));
  equal(versions.take(10).base, 100);
  deepEqual(versions.take(2), { base: 110, windowEnd: 100 + windowMicros });
  equal(versions.take(1).base, 112);
});

Deno.test("VersionClock moves no time ahead, however often the leader changes", () => {
  const hand = new HandClock(1_000_000);
  let aheadMicros = 0;
  const versions = new VersionClock({
    wallMicros: () => hand.nowMicros + aheadMicros,
    reached: (micros) => aheadMicros = Math.max(aheadMicros, micros - hand.nowMicros),
  });
  for (let count = 0; count < 20; count++) {
    versions.startAbove(versions.take(1).windowEnd);
    hand.nowMicros += count < 10 ? 2 * windowMicros : windowMicros / 10;
  }
  equal(aheadMicros, 0);
});

Deno.test("VersionClock.take() rises by one while the wall clock is behind", () => {
  const hand = new HandClock(1_000_000);
  const versions = new VersionClock(hand);
  versions.take(1);
  hand.nowMicros = 10;
  equal(versions.take(1).base, 1_000_001);
  equal(versions.take(1).base, 1_000_002);
  hand.nowMicros = 2_000_000;
  equal(versions.take(1).base, 2_000_000);
});

Deno.test("VersionClock.startAbove() continues above the window after a restart", () => {
  const hand = new HandClock(1_000);
  const before = new VersionClock(hand).take(3);
  const restarted = new VersionClock(hand);
  restarted.startAbove(before.windowEnd);
  equal(restarted.take(1).base, before.windowEnd + 1);
});

Deno.test("VersionClock.startAbove() never lowers the next version", () => {
  const versions = new VersionClock(new HandClock(1_000));
  versions.take(1);
  versions.startAbove(5);
  equal(versions.take(1).base, 1_001);
});

Deno.test("VersionClock refuses empty runs and versions beyond a safe integer", () => {
  const versions = new VersionClock(new HandClock(1));
  throws(() => versions.take(0), expectedInvariant());
  throws(() => versions.take(1.5), expectedInvariant());
  throws(() => versions.startAbove(-1), expectedInvariant());
  throws(() => new VersionClock(new HandClock(2 ** 53 - 2)).take(1), expectedInvariant());
});

Deno.test("VersionClock.now() is the wall clock's time, or the last version where that is behind", () => {
  const hand = new HandClock(1_000);
  const versions = new VersionClock(hand);
  equal(versions.now(), 1_000);
  equal(versions.take(3).base, 1_000);
  equal(versions.now(), 1_002);
  hand.nowMicros = 2_000;
  equal(versions.now(), 2_000);
});

Deno.test("VersionClock.close() closes up to now or its limit, and runs begin above", () => {
  const hand = new HandClock(1_000);
  const versions = new VersionClock(hand);
  equal(versions.close(5_000), 1_000);
  equal(versions.take(1).base, 1_001);
  hand.nowMicros = 9_000;
  equal(versions.close(5_000), 5_000);
  hand.nowMicros = 3_000;
  equal(versions.take(1).base, 5_001);
});

Deno.test("VersionClock.close() never falls, and stays at or above the last version", () => {
  const hand = new HandClock(1_000);
  const versions = new VersionClock(hand);
  equal(versions.close(900), 900);
  equal(versions.close(800), 900);
  hand.nowMicros = 10;
  equal(versions.close(2_000), 900);
  versions.take(5);
  equal(versions.close(0), 905);
  throws(() => versions.close(NaN), expectedInvariant());
});

Deno.test("VersionClock rises strictly and keeps its windows while the clock jumps", async () => {
  const step = fc.record({
    jump: fc.integer({ min: -1_000_000, max: 1_000_000 }),
    count: fc.integer({ min: 1, max: 50 }),
    isClosing: fc.boolean(),
    restart: fc.boolean(),
  });
  await fc.assert(fc.property(fc.array(step), (steps) => {
    const hand = new HandClock(10_000_000);
    let versions = new VersionClock(hand);
    let last = 0;
    let windowEnd = 0;
    for (const { jump, count, isClosing, restart } of steps) {
      hand.nowMicros = Math.max(0, hand.nowMicros + jump);
      if (restart) {
        versions = new VersionClock(hand);
        versions.startAbove(windowEnd);
        last = windowEnd;
      }
      if (isClosing) {
        const closed = versions.close(windowEnd);
        equal(closed >= last && closed <= Math.max(windowEnd, last), true);
        last = closed;
      }
      const run = versions.take(count);
      equal(run.base > last, true);
      last = run.base + count - 1;
      equal(run.windowEnd >= windowEnd, true);
      equal(run.windowEnd >= last && run.windowEnd - last <= windowMicros, true);
      windowEnd = run.windowEnd;
    }
  }));
});
