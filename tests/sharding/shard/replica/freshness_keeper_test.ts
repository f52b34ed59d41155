import { deepEqual, equal } from "node:assert/strict";
import { FreshnessKeeper } from "../../../../sharding/shard/replica/freshness_keeper.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

/** Lets time pass in small steps, so that what is answered is taken in. */
async function pass(clock: ManualClock, ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 10) {
    clock.advance(Math.min(left, 10));
    for (let turn = 0; turn < 5; turn++) await Promise.resolve();
  }
}

function open(work: () => Promise<void> = () => Promise.resolve()) {
  const clock = new ManualClock();
  const asked: number[] = [];
  const startMs = clock.monotonicMs();
  let freshAtMs = startMs;
  const keeper = new FreshnessKeeper({
    clock,
    freshAtMs: () => freshAtMs,
    refresh: async () => {
      const nowMs = clock.monotonicMs();
      asked.push(nowMs - startMs);
      await work();
      freshAtMs = nowMs;
    },
  });
  return { clock, asked, keeper, startMs };
}

Deno.test("FreshnessKeeper asks at half of the bound, and ends some time after the last read", async () => {
  const { clock, asked, keeper, startMs } = open();
  keeper.wanted(1_000, startMs);
  // A wider bound wants nothing more.
  keeper.wanted(60_000, startMs);
  await pass(clock, 1_600);
  deepEqual(asked, [500, 1_000, 1_500]);
  await pass(clock, 20_000);
  deepEqual([asked.at(-1), clock.timerCount], [9_500, 0]);
  keeper.wanted(60_000, clock.monotonicMs());
  equal(clock.timerCount, 1);
  keeper.stop();
  equal(clock.timerCount, 0);
});

Deno.test("FreshnessKeeper waits after a failure, and asks one question at a time", async () => {
  const failed = open(() => Promise.reject(new Error("nobody leads")));
  failed.keeper.wanted(1_000, failed.startMs);
  await pass(failed.clock, 1_100);
  deepEqual(failed.asked, [500, 750, 1_000]);
  failed.keeper.stop();
  const slow = open(() => Promise.withResolvers<void>().promise);
  slow.keeper.wanted(1_000, slow.startMs);
  await pass(slow.clock, 5_000);
  slow.keeper.wanted(500, slow.clock.monotonicMs());
  await pass(slow.clock, 5_000);
  deepEqual(slow.asked, [500]);
});

Deno.test("FreshnessKeeper leaves bounds alone that would cost more questions than reads", () => {
  const { clock, keeper, startMs } = open();
  keeper.wanted(50, startMs);
  equal(clock.timerCount, 0);
});
