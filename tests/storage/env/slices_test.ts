import { deepEqual, equal } from "node:assert/strict";
import { Slices } from "../../../storage/env/slices.ts";
import { noteRequest } from "../../../storage/env/thread_activity.ts";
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
  await slices.idle(Promise.resolve().then(() => nowMs += 50));
  equal(slices.isOver, false);
  nowMs += 1;
  equal(slices.isOver, true);
  await slices.pause();
  equal(slices.isOver, false);
});

Deno.test("Slices with a guaranteed share grow with the turns of the event loop, and shrink again", async () => {
  let nowMs = 0;
  let turnMs = 0;
  const sleep = (delayMs = 0) => Promise.resolve(void (nowMs += Math.max(delayMs, turnMs)));
  const clock = { monotonicMs: () => nowMs, yield: sleep, sleep };
  const sliceLengths = async (isShareGuaranteed: boolean) => {
    const slices = new Slices(clock, { threadShare: 0.5, isShareGuaranteed });
    const work = () => {
      const startMs = nowMs;
      while (!slices.isOver) nowMs++;
      return nowMs - startMs;
    };
    const lengths = [work()];
    for (turnMs of [20, 20, 0, 3_600_000, 0]) {
      await slices.pause();
      lengths.push(work());
    }
    await slices.idle(Promise.resolve().then(() => nowMs += 10));
    return [...lengths, work()];
  };
  deepEqual(await sliceLengths(true), [2, 20, 20, 2, 27, 2, 10]);
  deepEqual(await sliceLengths(false), [2, 2, 2, 2, 2, 2, 0]);
});

Deno.test("Slices of many jobs share one guarantee", async () => {
  let nowMs = 0;
  const sleepers: (() => void)[] = [];
  const sleep = () => new Promise<void>((resolve) => sleepers.push(resolve));
  const clock = { monotonicMs: () => nowMs, yield: sleep, sleep };
  const options = { threadShare: 0.5, isShareGuaranteed: true };
  const jobs = Array.from({ length: 16 }, () => new Slices(clock, options));
  const pauses = jobs.map((job) => job.pause());
  for (let turn = 0; turn < 5; turn++) {
    const startMs = nowMs += 20;
    for (const [at, job] of jobs.entries()) {
      sleepers.shift()?.();
      await pauses[at];
      while (!job.isOver) nowMs++;
      pauses[at] = job.pause();
    }
    equal(nowMs - startMs, 20 + 2 * jobs.length);
  }
});

Deno.test("Slices with a guaranteed share still end once they may take the whole thread", async () => {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, yield: () => Promise.resolve() };
  const slices = new Slices(clock, { threadShare: 0.5, isShareGuaranteed: true });
  slices.makeHaste();
  await slices.idle(Promise.resolve());
  nowMs += 2;
  equal(slices.isOver, true);
});

Deno.test("Slices that are unlimited on a quiet thread keep to their share for 50 ms after a request", async () => {
  let nowMs = 0;
  const sleep = (delayMs = 0) => Promise.resolve(void (nowMs += delayMs));
  const clock = { monotonicMs: () => nowMs, yield: sleep, sleep };
  const restMs = async (isUnlimitedWhenQuiet: boolean): Promise<number> => {
    const slices = new Slices(clock, { threadShare: 0.25, isUnlimitedWhenQuiet });
    const pausedMs = nowMs += 2;
    await slices.pause();
    return nowMs - pausedMs;
  };
  deepEqual([await restMs(true), await restMs(false)], [0, 6]);
  noteRequest(clock);
  deepEqual([await restMs(true), await restMs(true)], [6, 6]);
  nowMs += 50;
  equal(await restMs(true), 0);
});
