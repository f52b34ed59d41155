import { equal, ok } from "node:assert/strict";
import { countDistinct, cutsOf, valuesIn } from "../../../../sharding/shard/statistics/distinct.ts";
import { Slices, SystemClock } from "../../../../storage/env/mod.ts";
import { indexOf, SampledTree } from "./sampled_tree.ts";

const clock = new SystemClock();
const index = indexOf("", "a,b");

function count(trees: readonly SampledTree[], endMs = Infinity): Promise<number> {
  const slices = new Slices(clock);
  return countDistinct({
    ...{ clock, endMs },
    cuts: () => cutsOf(trees[0].engine, index.version),
    values: (stretches) =>
      Promise.all(
        trees.map(({ engine }) => valuesIn(stretches, { store: engine, version: 100, slices })),
      ),
  });
}

function many(length: number, valueOf: (n: number) => unknown): object[] {
  return Array.from({ length }, (_, n) => ({ a: valueOf(n), b: n }));
}

Deno.test("countDistinct() counts each value once, in however many blocks and shards it is", async () => {
  await using first = await SampledTree.open();
  await using second = await SampledTree.open();
  const values = [true, false, -1, 0, 2.5, "", "a", "a\0", "a\0b", "a\0c", "a\x01", "a\x02", "é"];
  const uncounted = [null, {}, "long".repeat(100)];
  const all = [...values, ...uncounted];
  first.index(index, many(2_000, (n) => all[n % all.length]));
  first.index(index, many(50, (n) => `gone ${n}`));
  await first.engine.flush();
  first.index(index, many(50, (n) => `gone ${n}`), true);
  first.index(index, many(300, (n) => `rare ${n}`));
  second.index(index, many(400, (n) => [`rare ${n}`, "a"]));
  equal(await count([first, second]), values.length + 400);
});

Deno.test("countDistinct() scales up when its time is over, though one value has most entries", async () => {
  await using tree = await SampledTree.open();
  tree.index(index, many(10_000, (n) => n < 8_000 ? 1_000.5 : n % 2_000));
  await tree.engine.flush();
  const found = await count([tree], 0);
  ok(found !== 2_001 && Math.abs(found / 2_001 - 1) < 0.1, `${found}`);
});
