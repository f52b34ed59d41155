import { ok } from "node:assert/strict";
import { ReadDepth } from "../../../storage/env/read_depth.ts";

Deno.test("ReadDepth queues under 8 ms of reads ahead of a sync, and none on a slow disk", () => {
  const threadCount = 32;
  const depth = new ReadDepth();
  let nowMs = 0;
  for (const readsPerMs of [20, 0.1, 3, 0.75]) {
    for (const endMs = nowMs + 60; nowMs < endMs;) depth.completed(nowMs += 1 / readsPerMs);
    const waitMs = (depth.limit - threadCount) / readsPerMs;
    ok(readsPerMs < 1 ? waitMs < 0 : waitMs > 0 && waitMs < 8, `${waitMs} ms at ${readsPerMs}`);
  }
});
