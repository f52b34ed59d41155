import { equal, ok } from "node:assert/strict";
import { ReadPolicy } from "../../../storage/mod.ts";

/** Returns a function that serves 50,000 requests, each with one read and 0.05 ms of other work. */
function server() {
  let nowMs = 0;
  const policy = new ReadPolicy({ monotonicMs: () => nowMs, yield: () => Promise.resolve() });
  return (readMs: (request: number) => number) => {
    const fromMs = nowMs;
    let [asyncCount, blockedMs] = [0, 0];
    for (let request = 0; request < 50_000; request++) {
      const startMs = nowMs += 0.05;
      if (policy.mayBlock()) {
        nowMs += readMs(request);
        blockedMs += nowMs - startMs;
        policy.observe(startMs, 4_096);
      } else asyncCount++;
    }
    return { asyncCount, blockedShare: blockedMs / (nowMs - fromMs), isSlow: policy.isSlow };
  };
}

Deno.test("ReadPolicy keeps reads from the page cache synchronous, despite preemption", () => {
  const { asyncCount, isSlow } = server()((request) => request % 1_000 === 500 ? 8 : 0.01);
  equal(asyncCount, 0);
  equal(isSlow, false);
});

Deno.test("ReadPolicy bounds the time blocked by a slow disk or a slow tail, then recovers", () => {
  for (const readMs of [() => 1, (request: number) => request % 100 === 0 ? 10 : 0]) {
    const serve = server();
    const { blockedShare, isSlow } = serve(readMs);
    ok(isSlow && blockedShare < 0.06, `${blockedShare}`);
    equal(serve(() => 0.01).isSlow, false);
  }
});

Deno.test("ReadPolicy rarely probes a disk that stays slow, and notices within 200 ms that it has recovered", () => {
  for (const [readMs, blockedShareMax] of [[0.2, 0.01], [1, 0.01], [5, 0.03]]) {
    const serve = server();
    const { blockedShare, isSlow } = serve(() => readMs);
    ok(isSlow && blockedShare > 0 && blockedShare < blockedShareMax, `${readMs}: ${blockedShare}`);
    const { asyncCount } = serve(() => 0.01);
    ok(asyncCount <= 200 / 0.05, `${readMs}: ${asyncCount}`);
  }
});

Deno.test("ReadPolicy keeps a short run of slow reads within its burst synchronous", () => {
  equal(server()((request) => request % 5_000 < 4 ? 0.2 : 0.01).asyncCount, 0);
});
