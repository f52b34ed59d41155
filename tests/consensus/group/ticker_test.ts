import { deepEqual, equal, ok } from "node:assert/strict";
import { GroupTicker } from "../../../consensus/group/ticker.ts";
import { TestCluster } from "../cluster_fixture.ts";
import type { ManualClock } from "../../support/manual_clock.ts";
import { clockAtZero } from "../log_fixture.ts";

function tickedEvery(periodMs: number, clock: ManualClock) {
  const ticks: number[] = [];
  return {
    ticks,
    nextTickMs: clock.monotonicMs() + periodMs,
    periodMs,
    tick(nowMs: number) {
      ticks.push(nowMs);
      this.nextTickMs = nowMs + this.periodMs;
    },
  };
}

Deno.test("GroupTicker ticks everything that is due with one timer", () => {
  const clock = clockAtZero();
  const ticker = new GroupTicker(clock, { electionTimeoutMs: 400 });
  const slow = tickedEvery(50, clock);
  const fast = tickedEvery(20, clock);
  ticker.changed(slow);
  ticker.changed(fast);
  equal(clock.timerCount, 1);
  for (let round = 0; round < 10; round++) clock.jump(10);
  deepEqual([slow.ticks, fast.ticks], [[50, 100], [20, 40, 60, 80, 100]]);
  equal(clock.timerCount, 1);
  ticker.remove(slow);
  ticker.remove(fast);
  equal(clock.timerCount, 0);
});

Deno.test("GroupTicker leaves what sleeps alone, and takes it up again", () => {
  const clock = clockAtZero();
  const ticker = new GroupTicker(clock, { electionTimeoutMs: 400 });
  const group = tickedEvery(10, clock);
  ticker.changed(group);
  group.periodMs = Infinity;
  clock.jump(10);
  deepEqual([group.ticks, ticker.awakeCount, clock.timerCount], [[10], 0, 0]);
  clock.jump(1_000);
  group.nextTickMs = clock.monotonicMs() + 5;
  ticker.changed(group);
  equal(ticker.awakeCount, 1);
  clock.jump(5);
  deepEqual(group.ticks, [10, 1_015]);
});

Deno.test("GroupTicker keeps ticks a few milliseconds apart", () => {
  const clock = clockAtZero();
  const ticker = new GroupTicker(clock, { electionTimeoutMs: 400 });
  const busy = tickedEvery(0, clock);
  ticker.changed(busy);
  for (let round = 0; round < 20; round++) clock.jump(1);
  equal(busy.ticks.length, 4);
  ticker.remove(busy);
});

Deno.test("members whose event loops were stalled neither campaign nor step down", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const before = cluster.running.flatMap(({ roles }) => roles);
    for (const { running } of cluster.running) running?.clock.pause();
    await cluster.pass(2_000);
    for (const { running } of cluster.running) running?.clock.resume();
    await cluster.pass(1_000);
    deepEqual(cluster.running.flatMap(({ roles }) => roles), before);
  }));

Deno.test("a leader sends heartbeats while requests keep its timers from firing", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    await cluster.settled();
    const before = cluster.running.flatMap(({ roles }) => roles);
    leader.running?.clock.pause();
    for (let count = 0; count < 200; count++) {
      await cluster.pass(10);
      const hasLease = leader.group.holdsLease();
      if (count >= 10) equal(hasLease, false, "these heartbeats extend no lease");
    }
    leader.running?.clock.resume();
    await cluster.pass(1_000);
    deepEqual(cluster.running.flatMap(({ roles }) => roles), before);
  }));

Deno.test("GroupTicker lets timeouts expire on a loop that stalls at every other tick", () => {
  const clock = clockAtZero();
  const ticker = new GroupTicker(clock, { electionTimeoutMs: 400 });
  let discountedMs = 0;
  const busy = { ...tickedEvery(10, clock), stalled: (stallMs: number) => discountedMs += stallMs };
  ticker.changed(busy);
  for (let round = 0; round < 100; round++) clock.jump(round % 2 === 0 ? 10 : 40);
  // The loop ran for 1,000 ms and was stalled for 1,500 ms.
  ok(discountedMs >= 1_000 && discountedMs <= 1_300, `${discountedMs} of 2,500 ms are discounted`);
  ticker.remove(busy);
});

Deno.test("GroupTicker discounts a single stall in full, but lets a timeout expire under recurring ones", () => {
  for (const stallMs of [30, 150, 400, 60_000]) {
    for (const runCount of [0, 1, 3]) {
      const clock = clockAtZero();
      const ticker = new GroupTicker(clock, { electionTimeoutMs: 400 });
      const discounts: number[] = [];
      const busy = { ...tickedEvery(5, clock), stalled: (one: number) => discounts.push(one) };
      ticker.changed(busy);
      const countedMs = (): number => discounts.reduce((ms, one) => ms - one, clock.monotonicMs());
      while (countedMs() < 400) {
        clock.jump(5 + stallMs);
        for (let count = 0; count < runCount; count++) clock.jump(5);
      }
      const label = `stalls of ${stallMs} ms, with ${runCount} ticks between them`;
      ok(discounts[0] >= stallMs && discounts.length > 4, label);
      ok(clock.monotonicMs() <= 2 * 400 + 5 * (5 + stallMs), label);
      ticker.remove(busy);
    }
  }
});
