import { deepEqual } from "node:assert/strict";
import { type OpenLoopOptions, type OpenLoopResult, runOpenLoop } from "./open_loop.ts";

/** Runs five requests that are due 10 ms apart. `respond` gives the time and result of each response. */
function simulate(
  respond: (index: number, nowMs: number) => readonly [atMs: number, result: boolean | Error],
  options: Partial<OpenLoopOptions> & { stepMs?(nowMs: number): number } = {},
): Promise<OpenLoopResult> {
  let nowMs = 0;
  const pending = new Map<() => void, number>();
  const tick = async (): Promise<void> => {
    nowMs += options.stepMs?.(nowMs) ?? 1;
    for (const [settle, atMs] of pending) if (atMs <= nowMs && pending.delete(settle)) settle();
    await Promise.resolve();
  };
  return runOpenLoop({
    ...{ requestCount: 5, perSecond: 100, inFlightCountMax: 5, drainMs: 100, ...options },
    clock: { nowMs: () => nowMs, tick },
    send: (index) =>
      new Promise((resolve, reject) => {
        const [atMs, result] = respond(index, nowMs);
        pending.set(() => result instanceof Error ? reject(result) : resolve(result), atMs);
      }),
  });
}

Deno.test("runOpenLoop() keeps its schedule while the server stalls", async () => {
  const { latenciesMs, sendDelaysMs } = await simulate(() => [60, true]);
  deepEqual([...latenciesMs], [60, 50, 40, 30, 20]);
  deepEqual([...sendDelaysMs], [0, 0, 0, 0, 0]);
});

Deno.test("runOpenLoop() counts latency from the due time if the generator stalls", async () => {
  const stepMs = (nowMs: number): number => nowMs === 5 ? 20 : 1;
  const result = await simulate((_, nowMs) => [nowMs + 2, true], { stepMs });
  deepEqual([...result.latenciesMs], [2, 17, 7, 2, 2]);
  deepEqual([...result.sendDelaysMs], [0, 15, 5, 0, 0]);
});

Deno.test("runOpenLoop() marks refused, broken and unanswered requests as failed", async () => {
  const results = [true, false, new Error("reset"), true, true];
  const { latenciesMs } = await simulate((index, nowMs) => [
    index === 3 ? Infinity : nowMs + 2,
    results[index],
  ]);
  deepEqual([...latenciesMs], [2, NaN, NaN, NaN, 2]);
});

Deno.test("runOpenLoop() fails requests beyond the limit instead of delaying them", async () => {
  const { latenciesMs } = await simulate(() => [60, true], { inFlightCountMax: 2 });
  deepEqual([...latenciesMs], [60, 50, NaN, NaN, NaN]);
});
