import { deepEqual, equal, ok } from "node:assert/strict";
import { Slices } from "../../../storage/env/mod.ts";
import { TurnBudget } from "../../../storage/env/turn_budget.ts";

/** An event loop in which only work takes time. */
class Loop {
  nowMs = 0;
  readonly budget = new TurnBudget(this);
  /** The clock that jobs see. */
  readonly clock = {
    monotonicMs: (): number => this.nowMs,
    yield: (): Promise<void> => this.budget.pause(),
    isTurnSpent: (nowMs: number): boolean => this.budget.isSpent(nowMs),
  };
  #deferred: (() => void)[] = [];

  monotonicMs(): number {
    return this.nowMs;
  }

  defer(run: () => void): void {
    this.#deferred.push(run);
  }

  yield(): Promise<void> {
    return new Promise((resolve) => this.defer(resolve));
  }

  /** Runs the input and then the deferred calls. Returns the duration. */
  async turn(input: readonly (() => unknown)[] = []): Promise<number> {
    const startMs = this.nowMs;
    for (const run of [...input, ...this.#deferred.splice(0)]) {
      run();
      for (let count = 0; count < 20; count++) await Promise.resolve();
    }
    return this.nowMs - startMs;
  }

  /** Works in slices of 10 ms. */
  async work(stepCount: number, onStep = (): unknown => undefined): Promise<void> {
    const slices = new Slices(this.clock, { sliceMs: 10 });
    for (let left = stepCount; left > 0; left--) {
      this.nowMs += 0.5;
      onStep();
      if (slices.isOver) await slices.pause();
    }
  }
}

Deno.test("TurnBudget keeps a turn short however many jobs have slices, and serves them in order", async () => {
  const loop = new Loop();
  const stepCounts = Array<number>(50).fill(0);
  const turnsMs = [
    await loop.turn(stepCounts.map((_, at) => () => loop.work(100, () => stepCounts[at]++))),
  ];
  while (stepCounts.some((count) => count < 100)) {
    ok(turnsMs.push(await loop.turn()) < 1_000);
    ok(Math.max(...stepCounts) - Math.min(...stepCounts) <= 40, `${stepCounts}`);
  }
  ok(Math.max(...turnsMs) <= 60, `${turnsMs}`);
});

Deno.test("TurnBudget gives a paused job whole slices while new jobs use up every turn", async () => {
  const loop = new Loop();
  let stepCount = 0;
  await loop.turn([() => loop.work(1_000, () => stepCount++)]);
  for (let turn = 1; turn <= 5; turn++) {
    await loop.turn([() => loop.budget.isSpent(loop.nowMs), () => loop.nowMs += 100]);
  }
  ok(stepCount >= 60, `${stepCount}`);
  equal(stepCount % 20, 0);
});

Deno.test("TurnBudget does not count the time between turns", async () => {
  const loop = new Loop();
  const answers: boolean[] = [];
  for (let turn = 0; turn < 3; turn++) {
    answers.push(loop.budget.isSpent(loop.nowMs));
    await loop.turn();
    loop.nowMs += 1_000;
  }
  deepEqual(answers, [false, false, false]);
});
