import { deepEqual, equal } from "node:assert/strict";
import { KeyTree } from "../../../storage/memtable/key_tree.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("KeyTree finds exactly the added keys, and links its leaves in order", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 0, max: 9_999 }), { maxLength: 3_000, size: "max" }),
      (numbers) => {
        const tree = new KeyTree();
        const wanted = new Map<string, number>();
        for (const [index, number] of numbers.entries()) {
          const key = String(number).padStart(4, "0");
          equal(tree.find(key), wanted.has(key));
          if (wanted.has(key)) equal(tree.foundLeaf.heads[tree.foundSlot], wanted.get(key));
          else {
            tree.insertFound(key, index);
            wanted.set(key, index);
          }
        }
        const keys: string[] = [];
        for (let leaf: typeof tree.firstLeaf | undefined = tree.firstLeaf; leaf; leaf = leaf.next) {
          keys.push(...leaf.keys);
          if (leaf.next === undefined) equal(leaf, tree.lastLeaf);
          else equal(leaf.next.previous, leaf);
        }
        deepEqual(keys, [...wanted.keys()].sort());
        equal(tree.changeCount, wanted.size);
      },
    ),
    { numRuns: 30 },
  );
});

Deno.test("KeyTree.findInSeries() agrees with find(), whatever is added around the series", async () => {
  const step = fc.tuple(fc.constantFrom("a", "c", "c", "c", "k"), fc.integer({ min: -2, max: 9 }));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 2_000, size: "max" }), (steps) => {
      const tree = new KeyTree();
      let last = 10_000;
      for (const [index, [space, distance]] of steps.entries()) {
        const key = space + (space === "c" ? last += distance : index * 7_919 % 1_000);
        const place = (isThere: boolean) => [isThere, tree.foundLeaf.keys[0], tree.foundSlot];
        const wanted = place(tree.find(key));
        if (space === "c") deepEqual(place(tree.findInSeries(key)), wanted);
        if (!wanted[0]) tree.insertFound(key, index);
      }
    }),
    { numRuns: 30 },
  );
});
