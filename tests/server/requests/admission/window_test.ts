import { equal, ok } from "node:assert/strict";
import { AdmissionWindow, windowInitial } from "../../../../server/requests/admission/window.ts";

/** Keeps a window full for some rounds. Returns the requests and the latency of the last. */
function saturate(
  window: AdmissionWindow,
  cost: number,
  latencyOf: (count: number, round: number) => number,
) {
  let [nowMs, count, latencyMs] = [0, 0, 0];
  for (let round = 0; round < 200; round++) {
    for (count = 0; window.cost < window.limit; count++) window.start(cost, nowMs);
    latencyMs = latencyOf(count, round);
    nowMs += latencyMs;
    for (let at = 0; at < count; at++) window.end(cost, nowMs, latencyMs);
  }
  return { count, latencyMs, nowMs };
}

Deno.test("AdmissionWindow settles at a short queue, whatever a request costs", () => {
  for (const [cost, serviceMs] of [[1, 0.03], [1, 10], [8, 5], [128, 30]]) {
    const { latencyMs } = saturate(
      new AdmissionWindow(cost > 1),
      cost,
      (count) => 2 + count * serviceMs,
    );
    ok(latencyMs > 50 && latencyMs < 400, `${latencyMs} ms at ${serviceMs} ms a request`);
  }
});

Deno.test("AdmissionWindow does not take a slower disk for a queue", () => {
  const small = saturate(new AdmissionWindow(false), 1, (_, round) => round < 50 ? 2 : 300);
  ok(small.count > 4_000, `${small.count}`);
  const large = saturate(new AdmissionWindow(true), 128, (_, round) => round < 50 ? 2 : 1_500);
  ok(large.count >= 4, `${large.count}`);
});

Deno.test("AdmissionWindow starts small again after a pause", () => {
  const window = new AdmissionWindow(false);
  const { nowMs } = saturate(window, 1, () => 5);
  ok(window.limit > 4_000);
  window.start(1, nowMs + 10_000);
  equal(window.limit, windowInitial);
});

Deno.test("AdmissionWindow only probes while every request times out", () => {
  const window = new AdmissionWindow(false);
  const startedAt: number[] = [];
  for (let nowMs = 0; nowMs < 30_000; nowMs += 50) {
    while (startedAt[0] <= nowMs - 2_000) startedAt.shift(), window.fail(1, nowMs);
    window.widenIfStalled(nowMs);
    while (window.cost < window.limit) startedAt.push(nowMs), window.start(1, nowMs);
  }
  ok(window.cost > 0 && window.cost <= 200, `${window.cost}`);
});

Deno.test("AdmissionWindow stays open beside a few slow requests, unless they near their deadline", () => {
  for (const isLate of [false, true]) {
    const window = new AdmissionWindow(false);
    for (let nowMs = 0; nowMs < 10_000; nowMs += 100) {
      let count = 0;
      for (; window.cost < window.limit; count++) window.start(1, nowMs);
      if (isLate) window.noteLate(nowMs, 3_000);
      while (count-- > 0) window.end(1, nowMs + 100, count % 10 === 0 ? 3_000 : 2);
    }
    ok(isLate ? window.limit < 200 : window.limit > 4_000, `${window.limit}`);
  }
});

Deno.test("AdmissionWindow does not grow on the few requests that overtake a queue", () => {
  const window = new AdmissionWindow(false);
  // 300 requests complete per second, each at once. All others wait.
  for (let nowMs = 0; nowMs < 1_000; nowMs += 10) {
    while (window.cost < window.limit) window.start(1, nowMs);
    for (let count = 0; count < 3; count++) window.end(1, nowMs + 10, 10);
  }
  ok(window.limit > 2 * windowInitial && window.limit <= 310, `${window.limit}`);
});

Deno.test("AdmissionWindow keeps up with the available shards while one has no leader", () => {
  for (const cost of [1, 16]) {
    const window = new AdmissionWindow(cost > 1);
    const blockedAt: number[] = [];
    let [startedCount, delayedMs] = [0, 0];
    // A request arrives every 10 ms. Every second one waits for its timeout, and the others take 5 ms.
    for (let nowMs = 0; nowMs < 30_000; nowMs += 10) {
      while (blockedAt[0] <= nowMs - 5_000) blockedAt.shift(), window.fail(cost, nowMs);
      let availableCount = 0;
      for (; startedCount <= nowMs / 10 && window.cost < window.limit; startedCount++) {
        window.start(cost, nowMs);
        if (startedCount % 2 === 0) blockedAt.push(nowMs);
        else availableCount++;
      }
      while (availableCount-- > 0) window.end(cost, nowMs + 5, 5);
      if (startedCount > nowMs / 10) continue;
      delayedMs += 10;
      window.widenIfStalled(nowMs + 5);
    }
    ok(delayedMs < 3_000, `Requests of cost ${cost} were held up for ${delayedMs} ms`);
  }
});
