import { deepEqual, equal } from "node:assert/strict";
import { WorkLane } from "../../../storage/reads/background.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { InvariantError } from "../../../storage/env/invariant.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import { Lifecycle } from "../../../storage/model/lifecycle.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { runInSlices } from "../../../storage/reads/read_task.ts";

/** A lane whose jobs are what a test puts into `jobs`: undefined succeeds, an error is thrown. */
function laneOf(jobs: (unknown)[]) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const fatal: unknown[] = [];
  const startedAtMs: number[] = [];
  let progressCount = 0;
  const step = async () => {
    if (jobs.length === 0) return false;
    startedAtMs.push(Math.round(clock.monotonicMs()));
    const job = jobs.shift();
    await clock.sleep(10);
    if (job !== undefined) throw job;
    return true;
  };
  const lifecycle = new Lifecycle();
  lifecycle.onFailure = (error) => fatal.push(error);
  const notify = lifecycle.notify.bind(lifecycle);
  lifecycle.notify = () => {
    progressCount++;
    notify();
  };
  const lane = new WorkLane({ name: "test", step }, { clock, logger: silentLogger, lifecycle });
  return { scheduler, lane, fatal, startedAtMs, jobs, progressCount: () => progressCount };
}

function failure(code: "disk_full" | "io" | "corruption" | "sync_failed" | "closed"): StorageError {
  return new StorageError(code, "planned");
}

Deno.test("WorkLane does one job after the other until there is none, and starts again when woken", async () => {
  const { scheduler, lane, startedAtMs, jobs } = laneOf([undefined, undefined]);
  lane.wake();
  lane.wake();
  await scheduler.run(1_000);
  deepEqual(startedAtMs, [0, 10]);
  equal(lane.isBusy, false);
  jobs.push(undefined);
  lane.wake();
  await scheduler.run(1_000);
  deepEqual(startedAtMs, [0, 10, 1_000]);
});

Deno.test("WorkLane sees a job that comes while the last one ends", async () => {
  const { scheduler, lane, startedAtMs, jobs } = laneOf([undefined]);
  lane.wake();
  await scheduler.run(5);
  jobs.push(undefined);
  lane.wake();
  await scheduler.run(100);
  equal(startedAtMs.length, 2);
});

for (const code of ["disk_full", "io"] as const) {
  Deno.test(`WorkLane tries again after ${code}, with pauses that double`, async () => {
    const { scheduler, lane, startedAtMs } = laneOf([failure(code), failure(code), failure(code)]);
    lane.wake();
    await scheduler.run(50);
    equal(lane.failure?.code, code);
    await scheduler.run(2_000);
    deepEqual(startedAtMs, [0, 110, 320]);
    equal(lane.failure, undefined, "the fourth look found nothing to do");
  });
}

Deno.test("WorkLane.retry() does not wait for the timer, but lets a moment pass", async () => {
  const { scheduler, lane, startedAtMs } = laneOf([failure("io"), failure("io"), undefined]);
  lane.wake();
  await scheduler.run(150);
  equal(startedAtMs.length, 2);
  lane.retry();
  await scheduler.run(10);
  equal(startedAtMs.length, 2, "it failed a moment ago");
  await scheduler.run(90);
  lane.retry();
  await scheduler.run(20);
  equal(startedAtMs.length, 3);
  equal(lane.failure, undefined);
});

Deno.test("WorkLane stays halted after corruption, and the engine goes on", async () => {
  const { scheduler, lane, startedAtMs, fatal } = laneOf([failure("corruption"), undefined]);
  lane.wake();
  await scheduler.run(20_000);
  lane.wake();
  lane.retry();
  await scheduler.run(20_000);
  equal(startedAtMs.length, 1);
  equal(lane.failure?.code, "corruption");
  deepEqual(fatal, []);
});

for (const error of [failure("sync_failed"), new InvariantError("planned")]) {
  Deno.test(`WorkLane reports ${error.message} ${error.name} as fatal and does no more`, async () => {
    const { scheduler, lane, startedAtMs, fatal } = laneOf([error, undefined]);
    lane.wake();
    await scheduler.run(1_000);
    lane.wake();
    await scheduler.run(20_000);
    deepEqual(fatal, [error]);
    equal(startedAtMs.length, 1);
  });
}

Deno.test("WorkLane.stop() waits for the running job and leaves no timer", async () => {
  const { scheduler, lane, startedAtMs, progressCount } = laneOf([undefined, undefined]);
  lane.wake();
  await scheduler.run(5);
  await scheduler.until(lane.stop());
  equal(lane.isBusy, false);
  const count = progressCount();
  lane.wake();
  await scheduler.run(20_000);
  equal(startedAtMs.length, 1);
  equal(progressCount(), count);
});

Deno.test("WorkLane.pause() waits for the running job, and nothing begins until resume()", async () => {
  const { scheduler, lane, startedAtMs } = laneOf([undefined, undefined]);
  lane.wake();
  await scheduler.run(5);
  await scheduler.until(lane.pause());
  equal(lane.isBusy, false);
  lane.wake();
  await scheduler.run(1_000);
  deepEqual(startedAtMs, [0]);
  lane.resume({ isCleared: false });
  await scheduler.run(1_000);
  equal(startedAtMs.length, 2);
});

for (const code of ["io", "corruption"] as const) {
  Deno.test(`WorkLane.resume() takes a failure of ${code} back where it is cleared only`, async () => {
    const { scheduler, lane, jobs, startedAtMs } = laneOf([failure(code)]);
    lane.wake();
    await scheduler.run(50);
    jobs.push(undefined);
    await scheduler.until(lane.pause());
    lane.wake();
    await scheduler.run(10_000);
    equal(lane.failure?.code, code, "a paused lane tries nothing");
    equal(startedAtMs.length, 1);
    lane.resume({ isCleared: false });
    await scheduler.run(50);
    equal(lane.failure?.code, code === "corruption" ? code : undefined);
    await scheduler.until(lane.pause());
    lane.resume({ isCleared: true });
    equal(lane.failure, undefined);
    await scheduler.run(50);
    equal(startedAtMs.length, 2);
  });
}

Deno.test("runInSlices() pauses every two milliseconds and at the end, and tells before", async () => {
  const clock = new SimClock(new Scheduler());
  let nowMs = 0;
  clock.monotonicMs = () => ++nowMs;
  const events: string[] = [];
  clock.yield = () => Promise.resolve(void events.push("pause"));
  const steps = [1, 2, 3].values().map((step) => events.push(`step ${step}`));
  await runInSlices(() => steps, { clock, onPause: () => events.push("tell") });
  const pause = ["tell", "pause"];
  deepEqual(events, ["step 1", "step 2", ...pause, "step 3", ...pause]);
});
