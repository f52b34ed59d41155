import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { drawConfiguration, drawSubset } from "./configuration.ts";
import { KeyRange } from "../workloads/key_range.ts";

function sources(): SeededRandom[] {
  return Array.from({ length: 200 }, (_, seed) => new SeededRandom(seed));
}

Deno.test("drawConfiguration() reaches both limits of a dimension, and they change no other", () => {
  const counts = sources().map((random) => {
    const limited = drawConfiguration(random, { shardCount: { min: 2, max: 4 } });
    deepEqual(limited, { ...drawConfiguration(random), shardCount: limited.shardCount });
    return limited.shardCount;
  });
  deepEqual(new Set(counts), new Set([2, 3, 4]));
  throws(() => drawConfiguration(new SeededRandom(1), { nodeCount: { min: 99 } }), RangeError);
});

Deno.test("drawSubset() draws every size from its minimum to all", () => {
  const sizes = sources().map((random) => drawSubset(random, [..."abcde"], { countMin: 2 }).length);
  deepEqual(new Set(sizes), new Set([2, 3, 4, 5]));
});

Deno.test("KeyRange mostly stays in a narrow window, and reaches every key", () => {
  const range = new KeyRange(new SeededRandom(1), { keyCount: 100, keyWindowFraction: 0.05 });
  const keys = Array.from({ length: 20_000 }, () => range.next());
  equal(new Set(keys).size, 100);
  ok(keys.filter((key, at) => Math.abs(key - keys[at - 1]) < 5).length > 18_000);
});
