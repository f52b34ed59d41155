import { deepEqual, equal, ok } from "node:assert/strict";
import type { KeyRange } from "../../../../sharding/shard/model/key_codec.ts";
import { RangeTree } from "../../../../sharding/shard/watch/range_tree.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { isInRange } from "./in_range.ts";

const keyOf = (number: number) => String(number).padStart(5, "0");
/** The bound of an AVL tree. */
const heightMax = (count: number) => 1.45 * Math.log2(count + 2);

Deno.test("RangeTree.find() finds what a comparison with every range would, while ranges come and go", () => {
  const random = new SeededRandom(1);
  const draw = () => random.below(20) === 0 ? undefined : keyOf(random.below(15));
  const tree = new RangeTree<string>();
  const all = new Map<string, KeyRange>();
  for (let step = 0; step < 2_000; step++) {
    const range = { start: draw(), end: draw() };
    const name = `${range.start} ${range.end}`;
    equal(tree.get(range), all.has(name) ? name : undefined);
    if (all.delete(name)) {
      tree.delete(range);
    } else {
      all.set(name, range);
      tree.add(range, name);
    }
    const key = draw() ?? "\xff\xff";
    const found: string[] = [];
    tree.find(key, found);
    const expected = [...all].filter(([, range]) => isInRange(key, range)).map(([name]) => name);
    deepEqual(found.sort(), expected.sort());
    ok(tree.height <= heightMax(all.size));
  }
});

Deno.test("RangeTree stays flat if ranges come in order, or from both ends", () => {
  const count = 2_000;
  const orders = [
    (n: number) => n,
    (n: number) => count - n,
    (n: number) => n % 2 ? 2 * count - n : n,
  ];
  for (const placeOf of orders) {
    const tree = new RangeTree<number>();
    for (let n = 0; n < count; n++) tree.add({ start: keyOf(placeOf(n)) }, n);
    ok(tree.height <= heightMax(count), `height ${tree.height}`);
  }
});
