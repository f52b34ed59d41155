/**
 * Stand-ins for the network and the time, for tests of the client.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { SeededRandom } from "../../storage/env/mod.ts";

/** A busy machine may need longer than a program would wait. */
export const patient = { timeout: "2m" } as const;

/**
 * Returns a `fetch` that writes down what is asked, before `inner` answers.
 *
 * A client looks for the leader once it is a second old, as on a busy machine. That is left out, unless it is wanted.
 */
export function recorded(inner: typeof fetch = memory(), { withSearch = false } = {}) {
  const asked: { url: string; body: string; headers: Headers }[] = [];
  const send: typeof fetch = (input, init) => {
    if (!withSearch && String(input).endsWith("/v1/shards/map")) {
      return Promise.resolve(new Response(null, { status: 404 }));
    }
    const headers = new Headers(init?.headers);
    asked.push({ url: String(input), body: String(init?.body ?? ""), headers });
    return inner(input, init);
  };
  return { asked, fetch: send };
}

/** Lets a millisecond pass with each look at the time, so that a busy machine ends no call before its first try. */
export function steppedTime(): Disposable {
  const { now } = performance;
  let nowMs = 0;
  performance.now = () => nowMs++;
  return { [Symbol.dispose]: () => void (performance.now = now) };
}

/** Replaces timers, `performance.now` and `Math.random`. Time passes only within `run`, from timer to timer. */
export function virtualTime() {
  const { setTimeout, clearTimeout } = globalThis;
  const [{ now }, { random }] = [performance, Math];
  const timers = new Map<number, { atMs: number; callback: () => void }>();
  const seeded = new SeededRandom(1);
  let [nowMs, lastId] = [0, 0];
  performance.now = () => nowMs;
  Math.random = () => seeded.below(2 ** 30) / 2 ** 30;
  Object.assign(globalThis, {
    setTimeout(callback: () => void, delayMs = 0) {
      ok(delayMs >= 0, "a negative delay");
      timers.set(++lastId, { atMs: nowMs + delayMs, callback });
      return lastId;
    },
    clearTimeout: (id: number) => timers.delete(id),
  });
  return {
    async run<Result>(work: Promise<Result>): Promise<Result> {
      let isDone = false;
      work.then(() => isDone = true, () => isDone = true);
      for (;;) {
        await new Promise((resolve) => setImmediate(resolve));
        if (isDone) return work;
        const next = [...timers].sort(([, a], [, b]) => a.atMs - b.atMs).at(0);
        if (next === undefined) continue;
        timers.delete(next[0]);
        nowMs = next[1].atMs;
        next[1].callback();
      }
    },
    [Symbol.dispose]() {
      Object.assign(globalThis, { setTimeout, clearTimeout });
      performance.now = now;
      Math.random = random;
    },
  };
}
