import { deepEqual, equal } from "node:assert/strict";
import { SharedProgress, sumOf } from "../../../server/node/figures.ts";

Deno.test("sumOf() adds numbers up place by place, and keeps the largest of those that have no sum", () => {
  const figures = [
    { flushCount: 1, term: 7, wait: { bucketCounts: [1, 2], longestMs: 5 }, isBusy: false },
    { flushCount: 2, term: 3, wait: { bucketCounts: [0, 4], longestMs: 9 }, isBusy: true },
  ];
  deepEqual(sumOf(figures), {
    flushCount: 3,
    term: 7,
    wait: { bucketCounts: [1, 6], longestMs: 9 },
    isBusy: true,
  });
});

Deno.test("sumOf() returns a single one as it is, and the first of what only some have", () => {
  const one = { count: 1 };
  equal(sumOf([one]), one);
  const failure = { code: "disk_full" };
  deepEqual(sumOf([{ failure: undefined }, { failure }]), { failure });
});

Deno.test("SharedProgress tells one tree after the other as one piece of work", () => {
  const progress = new SharedProgress([100, 300]);
  deepEqual(progress.at(0, [50, 100]), { doneBytes: 50, totalBytes: 400 });
  deepEqual(progress.at(0, [90, 90]), { doneBytes: 90, totalBytes: 390 });
  deepEqual(progress.at(1, [300, 300]), { doneBytes: 390, totalBytes: 390 });
});
