import { deepEqual } from "node:assert/strict";
import {
  garbageBound,
  garbageLimits,
  memoryTrim,
  withReserved,
} from "../../../../server/requests/admission/garbage_bound.ts";
import { memoryPlan } from "../../../../server/config/memory_plan.ts";

Deno.test("memoryTrim() trims after growth near the limit, and ever more rarely without it", () => {
  let second = 0;
  const trimmedAt: number[] = [];
  const usage = () => ({
    rss: (second < 2 ? 700 : second < 20 ? 800 : 900) * 1e7,
    heapUsed: 0,
    external: 0,
  });
  const check = memoryTrim(
    { monotonicMs: () => 1_000 * second },
    { plan: memoryPlan(1e10) },
    { heap: { usage, startCollection() {} }, trim: () => void trimmedAt.push(second) },
  );
  for (; second <= 20; second++) check();
  deepEqual(trimmedAt, [2, 3, 5, 9, 17, 20]);
});

Deno.test("memoryTrim() trims early under a low limit", () => {
  const trimmed: number[] = [];
  for (const mebibytes of [280, 340]) {
    const usage = () => ({ rss: mebibytes * 2 ** 20, heapUsed: 0, external: 0 });
    memoryTrim(
      { monotonicMs: () => 0 },
      { plan: memoryPlan(512 * 2 ** 20) },
      { heap: { usage, startCollection() {} }, trim: () => void trimmed.push(mebibytes) },
    )();
  }
  deepEqual(trimmed, [340]);
});

Deno.test("memoryTrim() collects and trims every second while no request may start", () => {
  const memory = { plan: memoryPlan(256 * 2 ** 20), isExhausted: false };
  let second = 0;
  const steps: string[] = [];
  const usage = () => ({ rss: memory.plan.resident.stop, heapUsed: 0, external: 0 });
  const check = memoryTrim({ monotonicMs: () => 1_000 * second }, memory, {
    heap: { usage, startCollection: () => void steps.push("collect") },
    trim: () => void steps.push("trim"),
  });
  for (; second < 70; second++) check();
  steps.length = 0;
  for (memory.isExhausted = true; second < 74; second++) check();
  deepEqual(steps, Array(4).fill(["collect", "trim"]).flat());
});

Deno.test("garbage is collected and trimmed as soon as a large request has reserved its memory", () => {
  const mebibyte = 2 ** 20;
  const memory = { plan: memoryPlan(512 * mebibyte) };
  const work = { usedBytes: 0 };
  const calls: string[] = [];
  let [nowMs, external] = [0, 0];
  const clock = { monotonicMs: () => nowMs };
  const heap = withReserved(work, {
    usage: () => ({ rss: 400 * mebibyte, heapUsed: 0, external }),
    startCollection: () => void calls.push("collect"),
  });
  const bound = garbageBound(clock, { ...garbageLimits.data, memory }, heap);
  const trim = memoryTrim(clock, memory, { heap, trim: () => void calls.push("trim") });
  const check = () => {
    calls.length = 0;
    bound();
    trim();
    return calls;
  };
  for (; nowMs < 9_000; nowMs += 1_000) check();
  external = 24 * mebibyte;
  deepEqual(check(), []);
  work.usedBytes = 128 * mebibyte;
  deepEqual(check(), ["collect", "trim"]);
});
