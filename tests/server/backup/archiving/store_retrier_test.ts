import { deepEqual, equal, rejects } from "node:assert/strict";
import { StoreRetrier } from "../../../../server/backup/archiving/store_retrier.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { SimClock } from "../../../sim/sim_clock.ts";
import { target, TestStore } from "../archive_fixture.ts";

function patient(failed = () => Promise.resolve()) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const told: string[] = [];
  const store = new StoreRetrier({
    target,
    clock,
    random: new SeededRandom(1),
    reportEvent: ({ kind, reason }) => told.push(`${kind} ${reason}`),
    failed,
    pause: (delayMs) => clock.sleep(delayMs),
  });
  return { store, scheduler, told };
}

Deno.test("StoreRetrier repeats a call until it is answered, and tells of a long silence once", async () => {
  const inner = new TestStore();
  const { store, scheduler, told } = patient();
  const read = () => store.call(() => inner.get("a"));
  equal(await scheduler.until(read()), undefined);
  inner.isAway = true;
  const reading = read();
  await scheduler.run(5_000);
  deepEqual([store.isUnavailable, told], [true, []]);
  await scheduler.run(95_000);
  equal(store.outageMs, 100_000);
  deepEqual(told, ["archive_late s3://backup: Nobody can reach the store"]);
  inner.isAway = false;
  await scheduler.until(reading);
  equal(store.isUnavailable, false);
  equal(told.length, 2);
});

Deno.test("StoreRetrier gives up a call that nobody answers, and makes it again", async () => {
  const inner = new TestStore();
  const { store, scheduler } = patient();
  inner.isStalled = true;
  const reading = store.call(() => inner.get("a"));
  await scheduler.run(110_000);
  inner.isStalled = false;
  await scheduler.until(reading);
  equal(store.failedCount, 1);
});

Deno.test("StoreRetrier ends where the backlog has become too much", async () => {
  const inner = new TestStore();
  inner.isAway = true;
  const tooMuch = new Error("too much");
  let failures = 0;
  const failed = () => ++failures < 3 ? Promise.resolve() : Promise.reject(tooMuch);
  const { store, scheduler } = patient(failed);
  await rejects(scheduler.until(store.call(() => inner.get("a"))), tooMuch);
});
