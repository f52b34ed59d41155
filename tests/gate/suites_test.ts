import { deepEqual, ok } from "node:assert/strict";
import { testFiles } from "../support/together.ts";
import { measuredDurations } from "./durations.ts";
import { batchesOf, suiteFiles } from "./suites.ts";

Deno.test("every test file is in exactly one suite", () => {
  const suites = suiteFiles();
  deepEqual([...suites.default, ...suites.long].sort(), testFiles("tests"));
  ok(suites.long.includes("tests/deploy/docker_test.ts"));
  ok(suites.default.includes("tests/storage/env/invariant_test.ts"));
});

Deno.test("batchesOf() groups neighbors, and starts with the slowest group", () => {
  const batches = batchesOf(["10", "20", "400", "140", "155", "9"], Number);
  deepEqual(batches, [["400"], ["140", "155"], ["10", "20"], ["9"]]);
});

Deno.test("measuredDurations() extrapolates samples, and leaves out steps and ignored files", () => {
  const test = { path: "a", line: 1, outcome: "passed", isStep: false, seconds: 2 } as const;
  const counts = { drawnCount: 2, sweepCount: 10, totalCount: 100, failedCase: 0 };
  const durations = measuredDurations({
    results: [
      { ...test, name: "plain" },
      { ...test, name: "plain > step", isStep: true },
      { ...test, name: "sampled" },
      { ...test, name: "needs a program", path: "b", outcome: "ignored" },
    ],
    samples: [{ path: "a", name: "sampled", ...counts }],
  });
  deepEqual([...durations], [["a", { long: 4, sweep: 12, whole: 102 }]]);
});
