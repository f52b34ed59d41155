import { deepEqual } from "node:assert/strict";
import { ElectionEventLimit } from "../../../../server/node/admin/events.ts";

Deno.test("ElectionEventLimit allows 64 events per minute", () => {
  const limit = new ElectionEventLimit();
  const taken = (nowMs: number) =>
    Array(1_024).fill(nowMs).filter((ms) => limit.take(ms, 3)).length;
  deepEqual([0, 59_999, 60_000].map(taken), [64, 0, 64]);
});

Deno.test("ElectionEventLimit shares 256 events among the members of a large cluster", () => {
  const taken = (memberCount: number) => {
    const limit = new ElectionEventLimit();
    return Array(1_024).fill(0).filter((ms) => limit.take(ms, memberCount)).length;
  };
  deepEqual([4, 8, 100, 1_000].map(taken), [64, 32, 3, 1]);
});
