import { deepEqual } from "node:assert/strict";
import { SharedListener } from "../../../../server/transport/http_listener/shared_listener.ts";

/** Drains one listener for each time at which a thread's downloads end, and returns when each has closed. */
async function closingTimes(downloadEndsMs: number[]) {
  let nowMs = 0;
  const closings = new Int32Array(1);
  const closedAtMs: number[] = [];
  const listeners = downloadEndsMs.map((endMs, at) =>
    new SharedListener({
      ...{ hostname: "127.0.0.1", port: 0, tls: {}, directory: "", closings },
      reserve: { fill: () => true, release: () => true },
      handle: () => new Response(),
      logger: () => undefined,
      clock: { monotonicMs: () => nowMs },
      limits: { drainMsMin: 10_000, quietMs: 2_000 },
      hasDownloads: () => nowMs <= endMs,
      onClosed: () => closedAtMs[at] = nowMs,
    })
  );
  for (const listener of listeners) listener.accept();
  for (; nowMs < 60_000; nowMs += 500) for (const listener of listeners) listener.drain(true);
  await Promise.all(listeners.map((listener) => listener.shutdown()));
  return closedAtMs;
}

Deno.test("a draining listener stays open for the time of a drain after a download", async () => {
  deepEqual(await closingTimes([30_000]), [40_000]);
});

Deno.test("no listener closes while the clients of another reconnect", async () => {
  deepEqual(await closingTimes([0, 0, 0]), [10_000, 12_500, 15_000]);
  deepEqual(await closingTimes([500, 0]), [13_000, 10_000]);
});

Deno.test("a listener with a long download does not keep the others open", async () => {
  deepEqual(await closingTimes([30_000, 0]), [40_000, 10_000]);
});
