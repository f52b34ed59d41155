import { deepEqual, equal } from "node:assert/strict";
import {
  findSpans,
  joinPages,
  lookAt,
  nextMark,
  stampAt,
} from "../../../../../server/api/dashboard/core/past.js";
import { versionstampText } from "../../../../../server/formats/times.ts";

const startMs = Date.UTC(2026, 0, 1);
const time = (second: number) => new Date(startMs + second * 1_000).toISOString();
const set = (second: number, value: string) => ({ op: "set", time: time(second), value });
const history = {
  oldestTime: time(10),
  versions: [{ op: "delete", time: time(40) }, set(30, "b"), set(5, "a")],
};
const now = startMs + 60_000;

Deno.test("lookAt() finds the version of a moment, and the last value of a deleted key", () => {
  const seen = (second: number | null) => {
    const at = second === null ? null : startMs + second * 1_000;
    const { index, lastValue } = lookAt(history, at, { now });
    return [index, lastValue?.value];
  };
  deepEqual([null, 40.5, 35, 30.001, 20, 1].map(seen), [
    [0, "b"],
    [0, "b"],
    [1, "b"],
    [1, "b"],
    [2, "a"],
    [-1, undefined],
  ]);
});

Deno.test("lookAt() shows the chosen one of the versions of one millisecond", () => {
  const versions = ["c", "b", "a"].map((name) => ({ ...set(30, name), versionstamp: name }));
  const seen = (chosen: string) =>
    lookAt({ ...history, versions }, startMs + 30_001, { chosen, now }).version.value;
  deepEqual(["", "b", "a"].map(seen), ["c", "b", "a"]);
});

Deno.test("findSpans() has the times with a value, cut where the kept past begins", () => {
  const spans = findSpans(lookAt(history, null, { now })) as { from: number; to: number }[];
  deepEqual(
    spans.map(({ from, to }) => [from, to].map((ms) => Math.floor((ms - startMs) / 1_000))),
    [
      [30, 40],
      [10, 30],
    ],
  );
});

Deno.test("nextMark() goes from mark to mark, and ends at the last one", () => {
  const marks = [40, 10, 30].map((time) => ({ time }));
  equal(nextMark(marks, 30, -1), 10);
  equal(nextMark(marks, 30, 1), 40);
  equal(nextMark(marks, 40, 1), undefined);
});

Deno.test("stampAt() names a commit time as a versionstamp, which no clock step moves", () => {
  equal(stampAt(startMs + 7), versionstampText((startMs + 7) * 1_000));
  deepEqual([stampAt(null), stampAt(NaN)], [undefined, undefined]);
});

Deno.test("joinPages() keeps older pages when new versions arrive, but leaves no gap", () => {
  const page = (stamps: string, cursor: string | null) => ({
    versions: [...stamps].map((versionstamp) => ({ versionstamp })),
    cursor,
  });
  const earlier = page("6543", "3");
  deepEqual(joinPages(page("76", "6"), earlier), page("76543", "3"));
  deepEqual(joinPages(page("98", "8"), earlier), page("98", "8"));
  deepEqual(joinPages(page("76", null), earlier), page("76", null));
});
