import { equal } from "node:assert/strict";
import { judgeOverload } from "./chaos_progress.ts";

Deno.test("judgeOverload() accepts shed requests, but no collapse and no flood of errors", () => {
  const cases: [number, number, Record<number, number>, boolean][] = [
    [100, 60, { 200: 600, 429: 9_000, 504: 20 }, true],
    [100, 14, { 200: 140, 429: 9_000 }, false],
    [100, 60, { 200: 600, 504: 500, 0: 500 }, false],
    [0, 0, { 429: 9_000 }, false],
  ];
  for (const [before, commitsPerSecond, statuses, expected] of cases) {
    const { isMade, text } = judgeOverload(
      { commitsPerSecond: before, statuses: {} },
      { commitsPerSecond, statuses },
    );
    equal(isMade, expected, text);
  }
});
