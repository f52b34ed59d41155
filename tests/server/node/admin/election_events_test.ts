import { deepEqual } from "node:assert/strict";
import { ElectionEventLimit } from "../../../../server/node/admin/election_events.ts";

Deno.test("ElectionEventLimit allows 64 events per minute", () => {
  const limit = new ElectionEventLimit();
  const taken = (nowMs: number) => Array(1_024).fill(nowMs).filter((ms) => limit.take(ms)).length;
  deepEqual([0, 59_999, 60_000].map(taken), [64, 0, 64]);
});
