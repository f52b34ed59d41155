import { equal } from "node:assert/strict";
import { ReadLimiter } from "../../../server/etcd/read_limiter.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { SimClock } from "../../sim/sim_clock.ts";

const mebibyte = 1_048_576;

Deno.test("ReadLimiter runs few reads at once, and pauses after large ones only near the limit", async () => {
  const scheduler = new Scheduler();
  let [rss, collectionCount, startedCount] = [200 * mebibyte, 0, 0];
  const limiter = new ReadLimiter(
    new SimClock(scheduler),
    { memoryLimitBytes: 512 * mebibyte, valueSizeBytesMax: mebibyte },
    { usage: () => ({ rss, heapUsed: 0, external: 0 }), startCollection: () => collectionCount++ },
  );
  limiter.count(8 * mebibyte);
  rss = 400 * mebibyte;
  for (let at = 0; at < 10_000; at++) limiter.count(1_000);
  equal(limiter.isPaused, false);

  limiter.count(8 * mebibyte);
  equal(collectionCount, 1);
  const { promise, resolve } = Promise.withResolvers<void>();
  const reads = Array.from({ length: 10 }, () => limiter.run(() => (startedCount++, promise)));
  await scheduler.run(10);
  equal(startedCount, 0);
  await scheduler.run(1_000);
  equal(startedCount, 4);
  resolve();
  await Promise.all(reads);
  equal(startedCount, 10);

  equal(limiter.allowsGrowth(10 * mebibyte), true);
  rss = 440 * mebibyte;
  equal(limiter.allowsGrowth(10 * mebibyte), false);
  equal(limiter.allowsGrowth(2 * mebibyte), true);
});
