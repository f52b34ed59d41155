import { deepEqual, equal } from "node:assert/strict";
import { compareLines, foldUnchanged } from "../../../../../server/api/dashboard/core/diff.js";
import * as fc from "../../../../support/fast_check.ts";

interface Line {
  readonly text: string;
  readonly change: string;
}

const without = (lines: Line[], left: string): string[] =>
  lines.filter(({ change }) => change !== left).map(({ text }) => text);

/** Returns the number of changed lines, after checking that the comparison has both lists. */
function changeCount(before: string[], after: string[]): number {
  const lines: Line[] = compareLines(before, after);
  deepEqual([without(lines, "added"), without(lines, "removed")], [before, after]);
  return without(lines, "same").length;
}

function commonLength(before: string[], after: string[]): number {
  let row: number[] = Array(after.length + 1).fill(0);
  for (const line of before) {
    const next = [0];
    for (const [at, other] of after.entries()) {
      next.push(line === other ? row[at] + 1 : Math.max(row[at + 1], next[at]));
    }
    row = next;
  }
  return row[after.length];
}

Deno.test("compareLines() marks as few lines as possible", async () => {
  const lines = fc.array(fc.constantFrom("a", "b", "c", "d", "e", ""), { maxLength: 15 });
  await fc.assert(
    fc.property(lines, lines, (before, after) => {
      const fewest = before.length + after.length - 2 * commonLength(before, after);
      equal(changeCount(before, after), fewest);
    }),
    { numRuns: 500 },
  );
});

Deno.test("compareLines() finds the changes of a long value", () => {
  const long = Array.from({ length: 20_000 }, (_, index) => String(index % 5_000));
  equal(changeCount(long, long.with(3, "9").with(19_000, "x")), 4);
  equal(changeCount(long, long.map((line, index) => index % 4 ? line : "x")), 10_000);
  equal(changeCount(long, long.map((line, index) => index % 16 ? line : "1")), 2_500);
});

Deno.test("foldUnchanged() keeps the lines around each change", () => {
  const lines: Line[] = compareLines([..."abcdefgh"], [..."abcdXfgh"]);
  const folded: (Line & { count?: number })[] = foldUnchanged(lines, 1);
  deepEqual(folded.map(({ text, count }) => count ?? text), [3, "d", "e", "X", "f", 2]);
});
