/**
 * The slow reads of `failure_cases.json`. Each node delays all its responses, also to probes, and null is a frozen node.
 *
 * @module
 */
import { equal, ok, rejects } from "node:assert/strict";
import { host, type Timer } from "../../../client/core/host.ts";
import { connect } from "../../../client/mod.ts";
import { sleep } from "../../../client/core/time.ts";
import cases from "../failure_cases.json" with { type: "json" };
import { inVirtualWorld } from "../virtual_world.ts";

/** Runs the ticks of liveness probes in virtual time. */
function virtualIntervals(): Disposable {
  const { setInterval, clearInterval } = host;
  const running = new Set<Timer>();
  host.setInterval = (fire, periodMs) => {
    const tick = (): void => {
      if (!running.has(timer)) return;
      host.setTimeout(tick, periodMs);
      fire();
    };
    const timer = host.setTimeout(tick, periodMs);
    running.add(timer);
    return timer;
  };
  host.clearInterval = (timer) => void running.delete(timer);
  return { [Symbol.dispose]: () => void Object.assign(host, { setInterval, clearInterval }) };
}

for (const { name, delaysMs, withinMs } of cases.slowReads) {
  Deno.test(`a read ${name}, and leaves no request open`, () =>
    inVirtualWorld(async ({ store }) => {
      using _ = virtualIntervals();
      let openCount = 0;
      const fetch: typeof globalThis.fetch = async (url, init) => {
        const delayMs = delaysMs[Number(new URL(`${url}`).port) - 1] ?? Infinity;
        openCount++;
        await sleep(delayMs, (init as RequestInit).signal ?? undefined).finally(() => openCount--);
        return await store(url, init);
      };
      for (const method of ["get", "count"] as const) {
        const urls = delaysMs.map((_, at) => `http://node:${at + 1}`);
        await using db = connect(urls, { fetch, routing: false });
        const startMs = performance.now();
        const read = method === "get" ? db.get("k") : db.count({});
        if (withinMs === null) await rejects(read, { code: "unavailable" });
        else ok(await read.then(() => performance.now() - startMs <= withinMs));
        await sleep(100);
        equal(openCount, 0);
      }
    }));
}
