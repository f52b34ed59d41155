import { equal } from "node:assert/strict";
import { SharedListener } from "../../../../server/transport/http_listener/shared_listener.ts";

Deno.test("a draining listener stays open for the time of a drain after a download", async () => {
  let nowMs = 0;
  let closedAtMs: number | undefined;
  const listener = new SharedListener({
    ...{ hostname: "127.0.0.1", port: 0, tls: {}, directory: "" },
    reserve: { fill: () => true, release: () => true },
    handle: () => new Response(),
    logger: () => undefined,
    clock: { monotonicMs: () => nowMs },
    limits: { drainMsMin: 10_000, quietMs: 2_000 },
    hasDownloads: () => nowMs <= 30_000,
    onClosed: () => closedAtMs = nowMs,
  });
  listener.accept();
  for (; nowMs < 60_000; nowMs += 500) listener.drain(true);
  await listener.shutdown();
  equal(closedAtMs, 40_000);
});
