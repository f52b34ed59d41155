import { deepEqual, equal, ok } from "node:assert/strict";
import { mergedRates } from "../../../server/node/mod.ts";
import { HotKeys } from "../../../server/telemetry/hot_keys.ts";
import { RequestUsage } from "../../../server/telemetry/request_usage.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";

function seeded(): HotKeys {
  const random = new SeededRandom(1);
  return new HotKeys(() => random.below(1_000) / 1_000);
}

const names = (rates: readonly (readonly [string, number])[]) => rates.map(([name]) => name);

Deno.test("HotKeys finds what is asked for most, though requests take turns", () => {
  const hot = seeded();
  // 1,000 requests a second, for 30 s.
  for (let at = 0; at < 30_000; at++) {
    hot.saw(at % 2 === 0 ? "user/1" : at % 10 === 1 ? "user/2" : `rare/${at}`, at);
  }
  const { keys, prefixes } = hot.top(30_000);
  deepEqual(names(keys), ["user/1", "user/2"]);
  deepEqual(names(prefixes), ["user/", "rare/"]);
  const [[, first], [, second]] = keys;
  ok(first > 400 && first < 600, `500 a second: ${first}`);
  ok(second > 50 && second < 150, `100 a second: ${second}`);
});

Deno.test("HotKeys forgets what was half a minute ago", () => {
  const hot = seeded();
  for (let at = 0; at < 1_000; at++) hot.saw("a/b", at);
  equal(hot.top(1_000).keys.length, 1);
  deepEqual(hot.top(31_000), { keys: [], prefixes: [], failedChecks: [] });
});

Deno.test("HotKeys notes the keys of a transaction, each once, and has a bound", () => {
  const hot = seeded();
  const mutations = ["a", "b/1", "b/2"].map((key) => ({ op: "add", key, operand: 1 }) as const);
  const many = Array.from({ length: 100 }, (_, at) => `c${at}`);
  for (let at = 0; at < 1_000; at++) {
    hot.saw({ kind: "transaction", checks: [], mutations, reads: ["a", ...many] }, at);
  }
  const { keys, prefixes } = hot.top(1_000);
  deepEqual(names(keys).slice(0, 3), ["a", "b/1", "b/2"]);
  equal(keys.length, 8);
  deepEqual(prefixes, [["b/", keys[0][1]]]);
});

Deno.test("mergedRates() adds up what nodes have seen, most first", () => {
  const merged = mergedRates([[["a", 5], ["b", 4]], [["b", 3], ["c", 1]]]);
  deepEqual(merged, [["b", 7], ["a", 5], ["c", 1]]);
});

Deno.test("HotKeys.hotRatio() is the part of the busiest key, once there are enough requests", () => {
  const hot = new HotKeys(() => 0);
  for (let count = 0; count < 19; count++) hot.saw("a", 0);
  deepEqual(hot.hotRatio(0), 0.1);
  for (let count = 0; count < 190; count++) hot.saw(count < 140 ? "a" : `b${count}`, 0);
  deepEqual([hot.hotRatio(0), hot.hotRatio(30_000)], [0.75, 0]);
});

Deno.test("HotKeys.weightOf() samples cheap requests without bias, and keeps every costly one", () => {
  const hot = seeded();
  const sums = [0, 0, 0];
  let recordedCount = 0;
  for (let at = 0; at < 90_000; at++) {
    const usage = new RequestUsage();
    if (at % 3 === 1) usage.isSampled = hot.saw("a", 0);
    if (at % 3 === 2) usage.scanned(5_000);
    const weight = hot.weightOf(usage, 0);
    sums[at % 3] += weight;
    if (weight > 0 && at % 3 < 2) recordedCount++;
  }
  ok(sums.every((sum) => Math.abs(sum - 30_000) < 1_500), String(sums));
  equal(sums[2], 30_000);
  ok(recordedCount < 7_000, String(recordedCount));
  equal(hot.weightOf(new RequestUsage(), 1_000), 1);
});
