import { deepEqual, equal, ok } from "node:assert/strict";
import type { Sample } from "../../../../sharding/shard/statistics/sample.ts";
import { countSample, summarize } from "../../../../sharding/shard/statistics/summary.ts";
import { Slices, SystemClock } from "../../../../storage/env/mod.ts";

const slices = new Slices(new SystemClock());

function sampleOf(objects: readonly object[], given: Partial<Sample> = {}): Sample {
  const entries = objects.map((object, n) => (
    { key: `p/${n}`, document: { json: "", object }, sizeBytes: 10 }
  ));
  return { entries, weight: 1, ageMs: 0, changed: 0, ...given };
}

async function summaryOf(samples: readonly Sample[], countMax = Infinity) {
  const all = await Promise.all(samples.map((one) => countSample(one, { countMax, slices })));
  const { fields, ...rest } = await summarize(all, slices);
  return { ...rest, fields: Object.fromEntries(fields.map((one) => [one.field, one])) };
}

function many(length: number, objectOf: (n: number) => object): object[] {
  return Array.from({ length }, (_, n) => objectOf(n));
}

Deno.test("summarize() names fields as conditions do, and counts an array by its elements", async () => {
  const { fields } = await summaryOf([sampleOf([
    { tags: ["a", "a", "b"], address: { "zip code": 1 }, none: null },
    { tags: ["a"], address: [{ "zip code": "1" }] },
    { tags: [] },
    { tags: true },
  ])]);
  const shown = Object.values(fields)
    .map(({ field, types, present, distinctCount }) => [field, `${types}`, present, distinctCount]);
  deepEqual(shown, [
    ["/1", "text", 1, 1],
    ["/2", "text", 1, 4],
    ["address", "object,array", 0.5, 0],
    ['address."zip code"', "number,text", 0.5, 2],
    ["tags", "boolean,text,array", 0.75, 3],
  ]);
  deepEqual(fields.tags.common, [["a", 0.5]]);
});

Deno.test("summarize() adds up shards by their weights", async () => {
  const { fields, ...figures } = await summaryOf([
    sampleOf(many(10, () => ({ n: 1, rare: 1 })), { ageMs: 7, changed: 1 }),
    sampleOf(many(10, () => ({ n: 2 })), { weight: 3, ageMs: 5 }),
    sampleOf([]),
  ]);
  deepEqual(figures, { entryCount: 40, sizeBytes: 400, sampledCount: 20, ageMs: 7, changed: 0.25 });
  deepEqual([fields.n.common, fields.rare.present], [[[2, 0.75], [1, 0.25]], 0.25]);
  deepEqual(fields.n.quantiles, [1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2]);
});

Deno.test("summarize() scales up the distinct values of a field without repeats, and no others", async () => {
  const sample = sampleOf(many(200, (n) => ({ id: n, kind: n % 3 })), { weight: 50 });
  const { fields, sampledCount } = await summaryOf([sample], 100);
  deepEqual([sampledCount, fields.id.distinctCount, fields.kind.distinctCount], [100, 10_000, 3]);
  deepEqual(fields.id.quantiles, [0, 20, 40, 60, 80, 100, 120, 140, 160, 180, 198]);
});

Deno.test("summarize() shows the 100 fields that most entries have", async () => {
  const { fields } = await summaryOf([sampleOf(many(300, (n) => ({ [`a${n}`]: 1, z: 1 })))]);
  equal(Object.keys(fields).length, 100);
  ok("z" in fields);
});
