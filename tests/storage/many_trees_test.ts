import { deepEqual, equal, ok } from "node:assert/strict";
import { pickCompaction } from "../../storage/merge/picker.ts";
import { Semaphore } from "../../storage/env/mod.ts";
import { DeadRangeBudget, DeadRanges } from "../../storage/mvcc/dead_ranges.ts";
import { optionsForShare, type TreeOptions, treeOptions } from "../../storage/model/options.ts";
import { TreeModel } from "./compaction/tree_model.ts";

Deno.test("trees share one budget for dead ranges, and small caches keep theirs", () => {
  const budget = new DeadRangeBudget(20_000);
  const trees = Array.from({ length: 10 }, () => new DeadRanges(budget));
  for (const [place, { tiers }] of trees.entries()) {
    for (let count = 0; count <= 50 * place; count++) {
      const [start, end] = [`${count}a`, `${count}b`];
      tiers[0].add({ start, end, version: 1, expiryVersion: 1, keyCount: 40 });
      ok(budget.usedBytes > 0 && budget.usedBytes <= 20_000);
    }
  }
  ok(trees[0].tiers[0].find("0a"));
  for (const tree of trees) tree.clear();
  equal(budget.usedBytes, 0);
});

Deno.test("the small flushes of many trees do not rewrite a large level 1", () => {
  const options = treeOptions();
  const capacityBytes = 96 * 1_048_576;
  const amplification = (used: TreeOptions): number =>
    new TreeModel(used).load(pickCompaction, {
      order: "random",
      sizeBytes: 100e6,
      flushBytes: 170e3,
      keysPerFlush: 20,
      compactorBytesPerSecond: 1e12,
    }).writeAmplification;
  const shared = amplification(optionsForShare(options, { capacityBytes, treeCount: 1_024 }));
  ok(shared < amplification(options) / 5, `${shared}`);
  equal(optionsForShare(options, { capacityBytes, treeCount: 3 }), options);
});

Deno.test("Semaphore bounds concurrent tasks, and frees the slot of a failed one", async () => {
  const slots = new Semaphore(2);
  const runningCounts: number[] = [];
  let runningCount = 0;
  const task = async (): Promise<void> => {
    runningCounts.push(++runningCount);
    await undefined;
    runningCount--;
    throw new Error("failed");
  };
  await Promise.allSettled(Array.from({ length: 6 }, () => slots.run(task)));
  deepEqual([runningCounts.length, Math.max(...runningCounts)], [6, 2]);
});
