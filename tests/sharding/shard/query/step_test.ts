import { deepEqual, equal, ok } from "node:assert/strict";
import { parseCondition } from "../../../../server/node/mod.ts";
import type { QueryStep } from "../../../../sharding/shard/query/step_messages.ts";
import { jsonEntry, laneOver } from "./lanes.ts";

const step: QueryStep = {
  ...{ query: { where: [], order: [] }, range: {}, at: 1, after: undefined },
  ...{ isReverse: false, isKeysOnly: false, limit: 9 },
  ...{ examinedCountMax: 9, examinedSizeBytesMax: Infinity },
};
const large = [..."abcd"].map((key) => jsonEntry(key, "x".repeat(20_000)));

Deno.test("walkStep() ends at each of its bounds, and says if the range has more", async () => {
  const bounds = [
    { limit: 1 },
    { examinedCountMax: 2 },
    { examinedSizeBytesMax: 50_000 },
    { limit: 4 },
  ];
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

Deno.test("walkStep() pauses within one large value, and finds the same as in a small one", async () => {
  let [nowMs, yieldCount] = [0, 0];
  const clock = { monotonicMs: () => nowMs += 5, yield: () => Promise.resolve(void yieldCount++) };
  const a = Array.from({ length: 640 }, (_, at) => ({ b: at % 5, c: 1 }));
  const field = ["a", "b"];
  const queries = [
    ...["a.b=4", "a.b!=4"].map((text) => ({ where: [parseCondition(text)] })),
    ...[{ order: [{ field, isFalling: true }] }, { group: field }, { select: [field] }],
  ];
  for (const query of queries) {
    const run = (padding: string) =>
      laneOver([jsonEntry("k", { a, padding })], clock)({
        ...step,
        isKeysOnly: true,
        query: { ...step.query, ...query },
      });
    const wanted = await run("");
    yieldCount = 0;
    const examinedBytes = Number(wanted.examinedBytes) + 40_000;
    deepEqual(await run("x".repeat(40_000)), { ...wanted, examinedBytes });
    ok(yieldCount >= 10, `${yieldCount} pauses`);
  }
});
