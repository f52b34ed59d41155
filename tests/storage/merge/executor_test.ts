import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { CompactionJob, CompactionOutcome } from "../../../storage/merge/compaction.ts";
import { CompactionQueue, InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { diskWith, readTable, writeTable } from "../sstable/table_fixture.ts";
import { jobOf } from "../compaction/job_fixture.ts";

const done: CompactionOutcome = { outputs: [], droppedCount: 0, droppedBytes: 0, throttledMs: 0 };

/** A queue whose jobs end when a test says so; notes what happens to them. */
class TestQueue extends CompactionQueue {
  readonly events: string[] = [];
  readonly ends: PromiseWithResolvers<CompactionOutcome>[] = [];

  protected override start({ directory, ioBytesPerSecond }: CompactionJob) {
    if (directory === "") throw new Error("planned");
    this.events.push(`${directory} at ${ioBytesPerSecond}`);
    const end = Promise.withResolvers<CompactionOutcome>();
    this.ends.push(end);
    return end.promise;
  }

  protected override liftStarted(): void {
    this.events.push("lift");
  }

  protected override stop(): void {
    this.events.push("stop");
  }
}

/** Returns a job that is known by its folder. */
function named(directory: string, ioBytesPerSecond: number): CompactionJob {
  return jobOf([], { directory, ioBytesPerSecond });
}

async function turns(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
}

Deno.test("CompactionQueue.run() lifts a throttled job while an urgent one stands behind it", async () => {
  const queue = new TestQueue();
  const { events, ends } = queue;
  const all = [queue.run(named("slow", 1)), queue.run(named("slow too", 1))];
  await turns();
  deepEqual(events, ["slow at 1"]);
  all.push(queue.run(named("urgent", 0)), queue.run(named("slow again", 1)));
  deepEqual(events, ["slow at 1", "lift"]);
  for (let index = 0; index < 4; index++) {
    await turns();
    equal(ends.length, index + 1, "one runs at a time");
    ends[index].resolve(done);
  }
  await Promise.all(all);
  deepEqual(events, ["slow at 1", "lift", "slow too at 0", "urgent at 0", "slow again at 1"]);
});

Deno.test("CompactionQueue.lift() reaches a running job, and a waiting one together with the running one", async () => {
  const queue = new TestQueue();
  const { events, ends } = queue;
  const [first, second] = [named("first", 1), named("second", 1)];
  const all = [queue.run(first), queue.run(second)];
  await turns();
  queue.lift(second);
  deepEqual(events, ["first at 1", "lift"]);
  ends[0].resolve(done);
  await turns();
  deepEqual(events.slice(2), ["second at 0"]);
  ends[1].resolve(done);
  await Promise.all(all);
  queue.lift(first);
  equal(events.length, 3, "a job that is over is not lifted");
});

Deno.test("CompactionQueue goes on past a job that fails, or that fails to start", async () => {
  const queue = new TestQueue();
  const thrown = rejects(queue.run(named("", 0)), /planned/);
  const failed = rejects(queue.run(named("failing", 0)), /planned too/);
  const last = queue.run(named("last", 1));
  await turns();
  queue.ends[0].reject(new Error("planned too"));
  await turns();
  queue.ends[1].resolve(done);
  deepEqual(await last, done);
  await Promise.all([thrown, failed]);
});

const entries = Array.from({ length: 10_000 }, (_, index) => ({
  key: `k${String(index).padStart(6, "0")}`,
  version: 1,
  kind: EntryKind.value,
  value: "v",
}));

class CountingClock extends SystemClock {
  yieldCount = 0;

  override yield(): Promise<void> {
    this.yieldCount++;
    return super.yield();
  }
}

async function setUp(clock: Clock) {
  const disk = diskWith("d");
  const meta = await writeTable(disk, entries, { directory: "d", number: 1 });
  const job = (first: number, ioBytesPerSecond = 0): CompactionJob =>
    jobOf([[meta]], {
      tableNumbers: { first, count: 10 },
      tableSizeBytesTarget: 1_000_000_000,
      ioBytesPerSecond,
    });
  return { disk, job, executor: new InlineCompactionExecutor({ disk, clock }) };
}

Deno.test("InlineCompactionExecutor.run() merges and gives way while it does", async () => {
  const clock = new CountingClock();
  const { disk, job, executor } = await setUp(clock);
  const { outputs } = await executor.run(job(10));
  deepEqual(readTable(disk, outputs[0], "d"), entries);
  equal(clock.yieldCount, 3);
  executor.close();
});

Deno.test("InlineCompactionExecutor.run() takes one job after the other, past a failed one", async () => {
  const { disk, job, executor } = await setUp(new SystemClock());
  const order: number[] = [];
  const missing = { ...job(10), directory: "nowhere" };
  const first = rejects(executor.run(missing), { code: "corruption" }).then(() => order.push(1));
  const second = executor.run(job(20)).then(() => order.push(2));
  const third = executor.run(job(30)).then(() => order.push(3));
  await Promise.all([first, second, third]);
  deepEqual(order, [1, 2, 3]);
  equal(disk.openFileCount, 0);
  executor.close();
});

Deno.test("InlineCompactionExecutor.close() rejects running and waiting jobs with closed", async () => {
  const { disk, job, executor } = await setUp(new SystemClock());
  const running = rejects(executor.run(job(10)), { code: "closed" });
  const waiting = rejects(executor.run(job(20)), { code: "closed" });
  executor.close();
  await Promise.all([running, waiting]);
  await rejects(executor.run(job(30)), { code: "closed" });
  equal(disk.openFileCount, 0);
});

Deno.test("InlineCompactionExecutor.run() keeps to the limit of a job, on the clock it was given", async () => {
  const scheduler = new Scheduler();
  const { job, executor } = await setUp(new SimClock(scheduler));
  const moved = 10_000 * 22;
  const running = executor.run(job(10, moved / 10));
  const { outputs, throttledMs } = await scheduler.until(running);
  const [output] = outputs;
  // Ten seconds a time over the payload, read and written, in bytes of the file.
  const wanted = 2 * output.sizeBytes / (moved / 10) * 1_000;
  ok(Math.abs(throttledMs - wanted) < wanted / 20, `${throttledMs}, want ${wanted}`);
  equal(Math.round(scheduler.nowMs), Math.round(throttledMs));
});

Deno.test("InlineCompactionExecutor.lift() and close() end the pause of a throttled merge", async () => {
  const { disk, job, executor } = await setUp(new SystemClock());
  const slow = job(10, 1);
  const lifted = executor.run(slow);
  await new Promise((resolve) => setImmediate(resolve));
  executor.lift(slow);
  equal((await lifted).outputs.length, 1);
  const closed = rejects(executor.run(job(20, 1)), { code: "closed" });
  await new Promise((resolve) => setImmediate(resolve));
  executor.close();
  await closed;
  equal(disk.openFileCount, 0);
});

Deno.test("CompactionQueue.hurry() reaches the jobs ahead of a job, and none behind it", async () => {
  const events: string[] = [];
  const queue = new class extends TestQueue {
    protected override start(job: CompactionJob) {
      events.push(`${job.directory} ${job.isStallNear === true}`);
      return super.start(job);
    }
    protected override hurryStarted(): void {
      events.push("hurry");
    }
  }();
  const jobs = ["running", "ahead", "late", "behind"].map((name) => named(name, 0));
  const all = jobs.map((job) => queue.run(job));
  await turns();
  queue.hurry(jobs[2]);
  for (let index = 0; index < jobs.length; index++) {
    await turns();
    if (index === 3) queue.hurry(jobs[2]);
    queue.ends[index].resolve(done);
  }
  await Promise.all(all);
  deepEqual(events, ["running false", "hurry", "ahead true", "late true", "behind false"]);
});
