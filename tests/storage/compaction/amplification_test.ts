import { equal, ok } from "node:assert/strict";
import { compactionDebtBytes, pickCompaction } from "../../../storage/merge/picker.ts";
import { leveledPolicy } from "./leveled_policy.ts";
import { TreeModel } from "./tree_model.ts";

const load = { sizeBytes: 4e9, keysPerFlush: 60 };
const writesMax = [["random", 3.8], ["sequential", 1.1], ["reload", 3]] as const;

for (const [order, writeAmplificationMax] of writesMax) {
  Deno.test(`compaction bounds writes, space and merge size under a ${order} load`, () => {
    const tree = new TreeModel();
    const result = tree.load(pickCompaction, { ...load, order });
    const shown = JSON.stringify(result);
    ok(result.writeAmplification <= writeAmplificationMax, shown);
    ok(result.spaceAmplification <= 2.5, shown);
    ok(result.mergeBytesMax <= 12 * 2 ** 25, shown);
    ok(result.rateMin > 0.99, shown);
    equal(compactionDebtBytes(tree.state.levels, tree.state.options), 0);
    equal(tree.settle(leveledPolicy()), 0, "release ca9cb042 would rewrite nothing");
  });
}

Deno.test("compaction adopts a leveled tree without rewriting it", () => {
  for (const sizeBytes of [0.3e9, 1.6e9, 3e9]) {
    const tree = new TreeModel();
    tree.load(leveledPolicy(), { ...load, order: "random", sizeBytes });
    equal(tree.settle(pickCompaction), 0);
  }
});
