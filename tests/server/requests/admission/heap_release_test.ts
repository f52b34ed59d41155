import { deepEqual, equal, ok } from "node:assert/strict";
import { heapRelease } from "../../../../server/requests/admission/heap_release.ts";
import { memoryPlan } from "../../../../server/config/memory_plan.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

const mebibyte = 1_048_576;

/** A worker in a process of 512 MiB. Sizes are in MiB. */
function worker() {
  const clock = new ManualClock();
  const state = { rss: 300, reserved: 0, live: 0, garbage: 30, pausedMs: 0 };
  const release = heapRelease(clock, {
    memory: { plan: memoryPlan(512 * mebibyte) },
    work: {
      get usedBytes() {
        return state.reserved * mebibyte;
      },
    },
  }, {
    usage: () => ({
      rss: state.rss * mebibyte,
      heapTotal: 20 * mebibyte,
      external: (state.live + state.garbage) * mebibyte,
    }),
    shrink() {
      state.garbage = 0;
      state.pausedMs += 50;
      clock.advance(50);
    },
  });
  /** Returns the time for which the worker has paused. */
  const run = (durationMs: number, { isServing } = { isServing: false }): number => {
    state.pausedMs = 0;
    for (const endMs = clock.monotonicMs() + durationMs; clock.monotonicMs() < endMs;) {
      clock.advance(100);
      release(isServing);
    }
    return state.pausedMs;
  };
  return { state, run };
}

Deno.test("a worker that is idle frees its garbage once another thread needs the memory", () => {
  const { state, run } = worker();
  equal(state.garbage, 0);
  state.garbage = 60;
  deepEqual([run(1_000, { isServing: true }), run(60_000), state.garbage], [0, 0, 60]);
  state.rss = 400;
  state.reserved = 100;
  deepEqual([run(60_000), state.garbage], [50, 0]);
});

Deno.test("a worker frees buffers that were still in use at its last pause", () => {
  const { state, run } = worker();
  Object.assign(state, { rss: 480, live: 60 });
  equal(run(100, { isServing: true }), 50);
  Object.assign(state, { live: 0, garbage: 60 });
  deepEqual([run(60_000), state.garbage], [50, 0]);
});

Deno.test("a worker whose memory is in use pauses rarely, and not at all while it is idle", () => {
  const { state, run } = worker();
  Object.assign(state, { rss: 480, live: 60 });
  ok(run(60_000, { isServing: true }) <= 60_000 / 8);
  run(5_000);
  equal(run(60_000), 0);
});
