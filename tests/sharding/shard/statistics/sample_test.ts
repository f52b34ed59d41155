import { deepEqual, equal } from "node:assert/strict";
import { type KeyRange, prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { type Sample, Samples } from "../../../../sharding/shard/statistics/sample.ts";

function sampleOf(keys: string[], weight: number): Sample {
  const entries = keys.map((key) => ({ key, document: undefined, sizeBytes: 1 }));
  return { entries, weight, ageMs: 0, changed: 0 };
}

const samples = new Samples([
  ["b/", sampleOf(["b/1", "b/2", "b/3"], 2)],
  ["", sampleOf(["a", "b/2", "c"], 100)],
]);

const cases: [name: string, range: KeyRange, keys: string[], weight: number][] = [
  ["takes the longest prefix", prefixRange("b/"), ["b/1", "b/2", "b/3"], 2],
  ["cuts to the range", { start: "b/2", end: "b/3" }, ["b/2"], 2],
  ["passes over a prefix that ends too early", { start: "b/2" }, ["b/2", "c"], 100],
  ["passes over a prefix that begins too late", { start: "b", end: "b/3" }, ["b/2"], 100],
];
for (const [name, range, keys, weight] of cases) {
  Deno.test(`Samples.within() ${name}`, () => {
    const found = samples.within(range);
    deepEqual([found?.entries.map(({ key }) => key), found?.weight], [keys, weight]);
  });
}

Deno.test("Samples.within() has none for a range that no prefix covers", () => {
  equal(new Samples([["b/", sampleOf([], 1)]]).within({}), undefined);
});
