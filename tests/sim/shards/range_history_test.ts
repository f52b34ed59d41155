import { deepEqual } from "node:assert/strict";
import { type CheckedCommit, type KnownWrite, rangeAnomalies } from "./range_history.ts";

const commit = (listedAt: number, version: number, expiries: number[] = []): CheckedCommit => ({
  prefix: "r/",
  listedAt,
  version,
  expiries,
});

function kindsOf(commits: CheckedCommit[], written: Record<string, number>): string[] {
  const writes = Object.entries(written).map(([key, version]): KnownWrite => ({ key, version }));
  return rangeAnomalies({ commits, writes }).map((text) => text.split(":")[0]);
}

Deno.test("rangeAnomalies() accepts writes that were listed, later, outside or its own", () => {
  const written = { "r/a": 10, "s/a": 15, "r/own": 20, "r/b": 21 };
  deepEqual(kindsOf([commit(10, 20, [21])], written), []);
});

Deno.test("rangeAnomalies() finds a write or an expiry between list and commit", () => {
  deepEqual(kindsOf([commit(10, 20)], { "r/a": 11 }), ["Phantom"]);
  deepEqual(kindsOf([commit(10, 20, [20])], {}), ["Phantom"]);
});

Deno.test("rangeAnomalies() finds two inserts that have missed each other", () => {
  deepEqual(kindsOf([commit(10, 20), commit(10, 21)], { "r/a": 20, "r/b": 21 }), ["Write skew"]);
});
