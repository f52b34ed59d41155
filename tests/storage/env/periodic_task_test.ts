import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { PeriodicTask, type PeriodicTaskConfig } from "../../../storage/env/periodic_task.ts";
import { ManualClock } from "../../support/manual_clock.ts";

interface Fixture {
  readonly clock: ManualClock;
  readonly task: PeriodicTask;
  /** The start of each run, in milliseconds since the task was created. */
  readonly times: number[];
}

function create(config: Partial<PeriodicTaskConfig> = {}): Fixture {
  const clock = new ManualClock();
  const originMs = clock.monotonicMs();
  const times: number[] = [];
  const run = () => {
    times.push(clock.monotonicMs() - originMs);
    return config.run?.();
  };
  return { clock, times, task: new PeriodicTask({ clock, periodMs: 100, ...config, run }) };
}

Deno.test("PeriodicTask first runs one period after start(), and ignores further starts", () => {
  const { clock, task, times } = create();
  clock.advance(500);
  task.start();
  clock.advance(50);
  task.start();
  clock.advance(250);
  deepEqual(times, [600, 700, 800]);
});

Deno.test("PeriodicTask measures the period from the end of a run, and never overlaps runs", async () => {
  const work = Promise.withResolvers<void>();
  const { clock, task, times } = create({ run: () => work.promise });
  task.start();
  clock.advance(100);
  task.start();
  task.startNow();
  clock.advance(450);
  work.resolve();
  await task.running;
  equal(task.running, undefined);
  clock.advance(100);
  deepEqual(times, [100, 650]);
});

Deno.test("PeriodicTask computes a variable period after each run", () => {
  let periodMs = 10;
  const { clock, task, times } = create({
    periodMs: () => periodMs,
    run: () => void (periodMs *= 2),
  });
  task.start();
  clock.advance(100);
  deepEqual(times, [10, 30, 70]);
});

Deno.test("PeriodicTask.startNow() replaces the scheduled run, outside the caller's stack", () => {
  const { clock, task, times } = create();
  task.start();
  clock.advance(30);
  task.startNow();
  equal(times.length, 0);
  clock.advance(100);
  deepEqual(times, [30, 130]);
});

Deno.test("PeriodicTask idles until it is started, and keeps a start() made during the run", async () => {
  const { clock, task, times } = create({ run: () => Promise.resolve("idle") });
  task.start();
  clock.advance(100);
  task.start();
  await task.running;
  clock.advance(100);
  await task.running;
  clock.advance(500);
  task.start();
  clock.advance(100);
  deepEqual(times, [100, 200, 800]);
});

Deno.test("PeriodicTask.stop() is permanent before, between and inside runs", () => {
  const [before, between] = [create(), create()];
  const inside: Fixture = create({ run: () => inside.task.stop() });
  for (const { task, clock } of [between, inside]) {
    task.start();
    clock.advance(100);
  }
  before.task.stop();
  between.task.stop();
  for (const { task, clock } of [before, between, inside]) {
    task.start();
    task.startNow();
    deepEqual([task.isStopped, clock.timerCount], [true, 0]);
  }
});

Deno.test("PeriodicTask.running drains a run that outlasts stop()", async () => {
  const work = Promise.withResolvers<void>();
  const { clock, task } = create({ run: () => work.promise });
  task.start();
  clock.advance(100);
  task.stop();
  equal(await Promise.race([task.running, "pending"]), "pending");
  work.resolve();
  await task.running;
  equal(clock.timerCount, 0);
});

Deno.test("PeriodicTask stops when its signal is or was aborted", () => {
  const aborter = new AbortController();
  for (const timerCount of [1, 0]) {
    const { clock, task } = create({ signal: aborter.signal });
    task.start();
    equal(clock.timerCount, timerCount);
    aborter.abort();
    deepEqual([task.isStopped, clock.timerCount], [true, 0]);
  }
});

Deno.test("PeriodicTask propagates errors, and continues only if configured to", async () => {
  const bug = new Error("bug");
  const fail = () => {
    throw bug;
  };
  for (const continuesAfterError of [false, true]) {
    const throwing = create({ run: fail, continuesAfterError });
    throwing.task.start();
    throws(() => throwing.clock.advance(100), bug);
    const rejecting = create({ run: () => Promise.reject(bug), continuesAfterError });
    rejecting.task.start();
    rejecting.clock.advance(100);
    await rejects(async () => await rejecting.task.running, bug);
    for (const { clock } of [throwing, rejecting]) {
      equal(clock.timerCount, continuesAfterError ? 1 : 0);
    }
  }
});
