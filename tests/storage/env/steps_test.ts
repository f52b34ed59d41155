import { deepEqual, equal, rejects } from "node:assert/strict";
import { mapInSteps, runSteps } from "../../../storage/env/steps.ts";

Deno.test("mapInSteps() yields by the number of items, and by their size", () => {
  const items = new Array(640).fill(0);
  equal([...mapInSteps(items, String)].length, 10);
  equal([...mapInSteps(items, String, () => 100_000)].length, 640);
});

Deno.test("runSteps() completes short work at once, and pauses long work after each slice", async () => {
  let nowMs = 0;
  const pausedAtMs: number[] = [];
  const clock = {
    monotonicMs: () => nowMs,
    yield: () => Promise.resolve(void pausedAtMs.push(nowMs)),
  };
  function* workUntil(endMs: number) {
    for (; nowMs < endMs; nowMs++) yield;
    if (endMs > 100) throw new Error("planned");
    return endMs;
  }
  equal(runSteps(workUntil(3), clock), 3);
  equal(await runSteps(workUntil(20), clock), 20);
  deepEqual(pausedAtMs, [8, 13, 18, 20]);
  await rejects(Promise.resolve(runSteps(workUntil(101), clock)), /planned/);
});

Deno.test("runSteps() yields twice after a first slice that overran", async () => {
  let [nowMs, pauseCount] = [0, 0];
  const clock = { monotonicMs: () => nowMs, yield: () => Promise.resolve(void pauseCount++) };
  function* work() {
    nowMs += 30;
    yield;
    return pauseCount;
  }
  equal(await runSteps(work(), clock), 2);
});
