import { deepEqual, equal } from "node:assert/strict";
import {
  arrivalBudgetMs,
  budgetMs,
  LoopBudget,
} from "../../../../server/requests/admission/loop_budget.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

function loop() {
  const clock = new ManualClock();
  const deferred: (() => void)[] = [];
  clock.defer = (run) => void deferred.push(run);
  return { clock, deferred, iterate: () => deferred.splice(0).forEach((run) => run()) };
}

Deno.test("LoopBudget stops arrivals until the next iteration", () => {
  const { clock, iterate } = loop();
  const budget = new LoopBudget(clock, () => false);
  deepEqual([0, arrivalBudgetMs - 1, arrivalBudgetMs, 100].map((ms) => budget.allows(ms, 8)), [
    true,
    true,
    false,
    false,
  ]);
  iterate();
  equal(budget.allows(100, 8), true);
});

Deno.test("LoopBudget measures only every eighth of sparse small requests", () => {
  const { clock, deferred } = loop();
  const budget = new LoopBudget(clock, () => false);
  for (let at = 0; at < 7; at++) equal(budget.allows(100 * at, 1), true);
  equal(deferred.length, 0);
  deepEqual([budget.allows(700, 1), budget.allows(800, 1)], [true, false]);
});

Deno.test("LoopBudget spreads queued work over iterations, and then rests", () => {
  const { clock, deferred, iterate } = loop();
  let left = 100;
  new LoopBudget(clock, () => {
    if (left === 0) return false;
    left--;
    clock.advance(1);
    return true;
  }).drain();
  let longestMs = 0;
  while (deferred.length > 0) {
    const startMs = clock.monotonicMs();
    iterate();
    longestMs = Math.max(longestMs, clock.monotonicMs() - startMs);
  }
  deepEqual([left, longestMs], [0, budgetMs]);
});
