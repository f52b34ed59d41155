import { deepEqual, equal } from "node:assert/strict";
import {
  type Load,
  loadColumns,
  LoadSeries,
  slowestOfHundred,
} from "../../../server/telemetry/load_series.ts";
import { ManualClock } from "../../support/manual_clock.ts";

Deno.test("LoadSeries has a rate for each step, keeps so many, and ends its timer", () => {
  const clock = new ManualClock();
  let count = 0;
  const counts = () => ({
    readCount: count,
    writeCount: 0,
    readTimes: [count],
    writeTimes: [0],
    cpuMs: count,
    failures: { serverErrors: count, rejections: 0, clientErrors: 0 },
  });
  const series = new LoadSeries({ clock, stepMs: 2_000, stepCount: 3, counts });
  clock.advance(2_000 - clock.wallMicros() / 1_000 % 2_000);
  for (const grown of [10, 20, 30]) {
    count += grown;
    clock.advance(2_000);
  }
  deepEqual(series.steps.map(({ getsPerSecond }) => getsPerSecond), [5, 10, 15]);
  deepEqual(series.steps.map(({ failures }) => failures?.serverErrors), [10, 20, 30]);
  const [first, , last] = series.steps;
  equal(last.step - first.step, 2);
  deepEqual([last.putsPerSecond, last.putP99Ms, last.cpuRatio], [0, null, 0.015]);
  series.close();
  equal(clock.timerCount, 0);
});

Deno.test("LoadSeries keeps every failure, however late its timer is and wherever the clock is set", () => {
  for (const shiftMs of [900, 1_100, 3_100, -700, -2_000, -9_100]) {
    const clock = new ManualClock();
    const wallMicros = clock.wallMicros.bind(clock);
    let offsetMs = 0;
    clock.wallMicros = () => wallMicros() + offsetMs * 1_000;
    let serverErrors = 0;
    const counts = () => ({
      ...{ readCount: 0, writeCount: 0, readTimes: [], writeTimes: [], cpuMs: 0 },
      failures: { serverErrors, rejections: 0, clientErrors: 0 },
    });
    const series = new LoadSeries({ clock, stepMs: 2_000, stepCount: 150, counts });
    for (let tick = 1; tick <= 200; tick++) {
      if (tick % 47 === 0) offsetMs += shiftMs;
      serverErrors++;
      clock.advance(100);
    }
    clock.advance(6_000);
    series.close();
    const { columns } = loadColumns(series.steps, [], { stepCount: 150, stepNow: 0 });
    equal(
      columns.serverErrors.reduce((sum, count) => (sum ?? 0) + (count ?? 0)),
      200,
      `${shiftMs}`,
    );
  }
});

const load = (step: number, getsPerSecond: number, getP99Ms: number | null = null): Load => ({
  step,
  getsPerSecond,
  putsPerSecond: 1,
  getP99Ms,
  putP99Ms: null,
  cpuRatio: 0,
});

Deno.test("loadColumns() adds up rates, takes the longest time, and waits for a node that is late", () => {
  const own = [load(7, 1, 5), load(8, 2), load(9, 4)];
  const options = { stepCount: 3, stepNow: 9 };
  const all = loadColumns(own, [[load(8, 10, 3), load(9, 20)]], options);
  deepEqual(all.columns.getsPerSecond, [1, 12, 24]);
  deepEqual(all.columns.getP99Ms, [5, 3, null]);
  const early = loadColumns(own, [[load(7, 5, 9), load(8, 10)]], options);
  deepEqual([early.lastStep, early.columns.getsPerSecond], [8, [null, 6, 12]]);
  deepEqual(early.columns.getP99Ms, [null, 9, null]);
  const none = loadColumns([], [], options);
  deepEqual([none.lastStep, none.columns.putsPerSecond], [9, [null, null, null]]);
});

Deno.test("loadColumns() adds up failures, without the nodes of older releases", () => {
  const failures = { serverErrors: 2, rejections: 1, clientErrors: 0 };
  const steps = [load(8, 1), { ...load(9, 1), failures }];
  const { columns } = loadColumns(steps, [steps, [load(9, 1)]], { stepCount: 2, stepNow: 9 });
  deepEqual([columns.serverErrors, columns.rejections], [[null, 4], [null, 2]]);
});

Deno.test("loadColumns() shows the failures of a node whose clock is ahead", () => {
  const ahead = { ...load(500, 7), failures: { serverErrors: 2, rejections: 0, clientErrors: 0 } };
  const { columns } = loadColumns([load(9, 1)], [[ahead]], { stepCount: 2, stepNow: 9 });
  deepEqual([columns.serverErrors, columns.getsPerSecond], [[null, 2], [null, 1]]);
});

Deno.test("slowestOfHundred() estimates within the bucket, and knows nothing without requests", () => {
  equal(slowestOfHundred([0, 0, 0]), null);
  // All between 0.1 and 0.25 ms.
  equal(slowestOfHundred([0, 100]), 0.25);
  equal(slowestOfHundred([99, 1]), 0.1);
  equal(slowestOfHundred([90, 0, 0, 10]), 0.95);
});
