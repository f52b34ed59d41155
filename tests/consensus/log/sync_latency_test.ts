import { deepEqual, equal } from "node:assert/strict";
import { SyncLatency } from "../../../consensus/log/sync_latency.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { PausableClock } from "../cluster_fixture.ts";

function open() {
  const scheduler = new Scheduler();
  const clock = new PausableClock(scheduler);
  const latency = new SyncLatency(clock);
  const sync = async (durationMs: number) => {
    latency.started();
    await scheduler.run(durationMs);
    latency.finished();
    return latency.sustainedMs;
  };
  return { scheduler, clock, latency, sync };
}

Deno.test("SyncLatency reports three slow syncs in a row, until one is fast", async () => {
  const { sync } = open();
  deepEqual([await sync(300), await sync(400), await sync(500), await sync(2)], [0, 0, 300, 2]);
});

Deno.test("SyncLatency reports a sync that is still pending, and forgets an old one", async () => {
  const { scheduler, latency } = open();
  latency.started();
  await scheduler.run(2_060);
  deepEqual([latency.lastMs, latency.sustainedMs], [0, 2_000]);
  latency.finished();
  await scheduler.run(31_000);
  equal(latency.sustainedMs, 0);
});

Deno.test("SyncLatency does not mistake a stalled event loop for a slow disk", async () => {
  const { clock, latency, sync } = open();
  clock.pause();
  await sync(5_000);
  equal(latency.currentMs, 50);
});
