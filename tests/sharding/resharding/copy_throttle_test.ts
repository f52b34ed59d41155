import { deepEqual, equal, ok } from "node:assert/strict";
import { CopyThrottle } from "../../../sharding/resharding/copy_throttle.ts";
import type { ThrottledWrite } from "../../../sharding/shard/replica/write_throttle.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

/** A throttle without credit, whose writes take a millisecond and cost 1 KiB. */
async function exhausted() {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const progress = { writtenBytes: 0, copiedBytes: 0, copiedVersion: 0, hasCeded: false };
  const throttle = new CopyThrottle({ clock, burstBytes: 0, progress: () => ({ ...progress }) });
  const seen: string[] = [];
  const write = (key: string, given: Partial<ThrottledWrite> = {}, timeoutMs = 3_000) =>
    void Promise.resolve(
      throttle.acquire({ touched: { writes: [key] }, ...given }, clock.monotonicMs() + timeoutMs),
    ).then(
      async (permit) => {
        seen.push(key);
        await clock.sleep(1);
        progress.writtenBytes += 1_024;
        permit.release();
      },
    ).catch(({ code }) => seen.push(code));
  progress.copiedBytes = 2;
  write("first");
  await scheduler.run(10);
  deepEqual(seen.splice(0), ["first"]);
  return { scheduler, progress, throttle, seen, write };
}

Deno.test("CopyThrottle admits half as many bytes as are copied, in order", async () => {
  const { scheduler, progress, throttle, seen, write } = await exhausted();
  const keys = Array.from({ length: 100 }, (_, at) => String(at));
  for (const key of keys) write(key);
  progress.copiedBytes += 40 * 1_024;
  await scheduler.run(500);
  deepEqual(seen, keys.slice(0, 20));
  throttle.close();
  await scheduler.run(10);
  deepEqual(seen, keys);
});

Deno.test("CopyThrottle admits overdue writes", async () => {
  const { scheduler, seen, write } = await exhausted();
  write("one");
  write("prepare", { isStep: true });
  write("hurried", {}, 30);
  await scheduler.run(1_100);
  deepEqual(seen, ["hurried", "prepare", "one"]);
});

Deno.test("CopyThrottle holds a write with a long timeout until it has credit", async () => {
  const { scheduler, progress, seen, write } = await exhausted();
  write("patient", {}, 25_000);
  await scheduler.run(4_000);
  deepEqual(seen, []);
  progress.copiedBytes += 8 * 1_024;
  await scheduler.run(10);
  deepEqual(seen, ["patient"]);
});

Deno.test("CopyThrottle ends when the copier stops or a source cedes", async () => {
  for (const hasCeded of [false, true]) {
    const { scheduler, progress, seen, write } = await exhausted();
    progress.hasCeded = hasCeded;
    if (!hasCeded) await scheduler.run(5_000);
    write("a");
    await Promise.resolve();
    deepEqual(seen, ["a"]);
  }
});

Deno.test("CopyThrottle rejects overdue writes only after several rounds that do not shrink", async () => {
  const { scheduler, progress, seen, write } = await exhausted();
  for (let round = 1; round <= 4; round++) {
    ok(!seen.includes("overloaded"));
    progress.copiedBytes += 1_024;
    progress.copiedVersion = round;
    write("a");
    await scheduler.run(1_100);
  }
  equal(seen.at(-1), "overloaded");
});
