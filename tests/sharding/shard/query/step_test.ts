import { deepEqual, equal } from "node:assert/strict";
import type { QueryStep } from "../../../../sharding/shard/query/step.ts";
import { jsonEntry, laneOver } from "./lanes.ts";

const step: QueryStep = {
  ...{ query: { where: [], order: [] }, range: {}, at: 1, after: undefined },
  ...{ isReverse: false, isKeysOnly: false, limit: 9 },
  ...{ examinedCountMax: 9, examinedSizeBytesMax: Infinity },
};
const large = [..."abcd"].map((key) => jsonEntry(key, "x".repeat(20_000)));

Deno.test("walkStep() ends at each of its bounds, and says if the range has more", async () => {
  const bounds = [{ limit: 1 }, { examinedCountMax: 2 }, { examinedSizeBytesMax: 50_000 }, {
    limit: 4,
  }];
  const results = await Promise.all(bounds.map((bound) => laneOver(large)({ ...step, ...bound })));
  deepEqual(results.map(({ reached }) => reached), ["a", "b", "c", undefined]);
  // A view would keep more in memory.
  for (const { entry: { bytes } } of results[3].found) equal(bytes.buffer.byteLength, bytes.length);
});

Deno.test("walkStep() lets others run after each large value that took long", async () => {
  let [nowMs, yieldCount] = [0, 0];
  const clock = { monotonicMs: () => nowMs += 2, yield: () => Promise.resolve(void yieldCount++) };
  await laneOver(large, clock)(step);
  equal(yieldCount, large.length);
});
