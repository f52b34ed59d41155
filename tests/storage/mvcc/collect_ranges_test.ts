import { equal } from "node:assert/strict";
import { EntryKind, noHorizons } from "../../../storage/mod.ts";
import { Collector } from "../../../storage/mvcc/collect.ts";
import { combinations } from "../../support/share.ts";

const keys = [..."abcdefghijklm"].map((letter) => `k${letter}`);
/** Six bounds allow every arrangement of three ranges, with a key in each gap. */
const bounds = keys.filter((_, at) => at % 2 === 1);
const ranges = combinations({ smallestKey: bounds, largestKey: bounds })
  .filter(({ smallestKey, largestKey }) => smallestKey <= largestKey);

// Guarantee: CON-1
Deno.test("a merge keeps exactly the deletions above a deeper table, in every arrangement of three tables", () => {
  const horizons = { ...noHorizons, userVersion: 50 };
  const deletions = [[EntryKind.tombstone, Infinity], [EntryKind.value, 45]] as const;
  // With sparse keys, the merge passes several tables in one step.
  const inputs = [keys, keys.filter((_, at) => at % 5 === 1)];
  for (const tables of combinations({ first: ranges, second: ranges, third: ranges })) {
    const deeperRanges = Object.values(tables);
    const arrangement = JSON.stringify(deeperRanges);
    for (const input of inputs) {
      const covered = input.filter((key) =>
        deeperRanges.some(({ smallestKey, largestKey }) => smallestKey <= key && key <= largestKey)
      );
      for (const [kind, expiry] of deletions) {
        const collector = new Collector({ horizons, deeperRanges });
        const kept = input.filter((key) => !collector.drops(key, 40, kind, expiry));
        equal(kept.join(), covered.join(), arrangement);
      }
    }
  }
});
