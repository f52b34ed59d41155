import { deepEqual } from "node:assert/strict";
import { garbageBound } from "../../../../server/requests/admission/garbage_bound.ts";
import { memoryPlan } from "../../../../server/config/memory_plan.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

Deno.test("garbageBound() collects when a large heap has grown by half", () => {
  const clock = new ManualClock();
  let heapUsed = 0;
  const collectedAt: number[] = [];
  const bound = garbageBound(clock, {
    residentBytesMin: 400e6,
    growthBytesMax: 40e6,
    memory: { plan: memoryPlan(Infinity) },
  }, {
    usage: () => ({ rss: 500e6, heapUsed, external: 0 }),
    startCollection: () => void collectedAt.push(heapUsed),
  });
  for (heapUsed of [300e6, 440e6, 460e6, 320e6, 470e6, 490e6]) {
    clock.advance(5_000);
    bound();
  }
  deepEqual(collectedAt, [460e6, 490e6]);
});

Deno.test("garbageBound() collects when a large process's buffers grow, and rests by heap size", () => {
  const clock = new ManualClock();
  let usage = { rss: 0, heapUsed: 0, external: 0 };
  const collectedAt: number[] = [];
  const bound = garbageBound(clock, {
    residentBytesMin: 400e6,
    growthBytesMax: 40e6,
    memory: { plan: memoryPlan(Infinity) },
  }, {
    usage: () => usage,
    startCollection: () => void collectedAt.push(usage.external / 1e6),
  });
  const steps = [
    [0, 200, 90], // small process
    [500, 500, 91],
    [100, 500, 30],
    [100, 500, 92], // resting
    [1_000, 500, 93],
    [1_000, 500, 120], // the buffers were live
    [1_000, 500, 140],
  ];
  for (const [passedMs, rss, external] of steps) {
    clock.advance(passedMs);
    usage = { rss: rss * 1e6, heapUsed: 100e6, external: external * 1e6 };
    bound();
  }
  deepEqual(collectedAt, [91, 93, 140]);
});

Deno.test("garbageBound() collects well below a small memory limit", () => {
  let [rss, collectedAt] = [0, 0];
  const clock = new ManualClock();
  const limits = {
    residentBytesMin: 480e6,
    growthBytesMax: 56e6,
    memory: { plan: memoryPlan(512e6) },
  };
  const bound = garbageBound(clock, limits, {
    usage: () => ({ rss, heapUsed: 0, external: 40e6 }),
    startCollection: () => void (collectedAt = rss),
  });
  for (rss of [200e6, 300e6]) {
    clock.advance(5_000);
    bound();
  }
  deepEqual(collectedAt, 300e6);
});

Deno.test("garbageBound() collects after half the growth shortly before collections would block", () => {
  for (const [rss, expected] of [[390, [40, 76]], [430, [40, 58, 76]]] as const) {
    let external = 0;
    const collectedAt: unknown[] = [];
    const clock = new ManualClock();
    const memory = { plan: memoryPlan(512 * 2 ** 20) };
    const bound = garbageBound(
      clock,
      { residentBytesMin: 0, growthBytesMax: Infinity, memory },
      {
        usage: () => ({ rss: rss * 2 ** 20, heapUsed: 0, external: external * 2 ** 20 }),
        startCollection: (isUrgent) => void collectedAt.push(isUrgent ? "blocking" : external),
      },
    );
    for (external of [40, 58, 76]) {
      clock.advance(5_000);
      bound();
    }
    deepEqual(collectedAt, expected);
  }
});

Deno.test("a small node blocks for a full collection only if the young generation frees too little", () => {
  for (const [survivingMebibytes, expectedCount] of [[2, 0], [18, 1]]) {
    let [external, fullCount] = [20 * 2 ** 20, 0];
    const limits = {
      residentBytesMin: 0,
      growthBytesMax: Infinity,
      memory: { plan: memoryPlan(2 ** 28) },
    };
    garbageBound({ monotonicMs: () => 0 }, limits, {
      usage: () => ({ rss: 220 * 2 ** 20, heapUsed: 0, external }),
      collectYoung: () => void (external = survivingMebibytes * 2 ** 20),
      startCollection: () => void fullCount++,
    })();
    deepEqual(fullCount, expectedCount);
  }
});

Deno.test("a collection blocks the thread only just below the limit", () => {
  const memory = { plan: memoryPlan(512 * 2 ** 20) };
  const urgencies = [320, 440, 470].map((mebibytes) => {
    let urgency: boolean | undefined;
    garbageBound(
      { monotonicMs: () => 0 },
      { residentBytesMin: 0, growthBytesMax: Infinity, memory },
      {
        usage: () => ({ rss: mebibytes * 2 ** 20, heapUsed: 0, external: 70 * 2 ** 20 }),
        startCollection: (isUrgent = false) => void (urgency = isUrgent),
      },
    )();
    return urgency;
  });
  deepEqual(urgencies, [false, false, true]);
});
