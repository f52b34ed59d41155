import { deepEqual, equal } from "node:assert/strict";
import type { Database } from "../../../../server/node/mod.ts";
import { partitionsOf } from "../../../../sharding/shard/maintenance/local_partitions.ts";
import { localPartitionOf, type Partitioning, partitionUnits } from "../../../../storage/mod.ts";
import * as fc from "../../../support/fast_check.ts";

/** Walks the partitions of some keys under `e/`, and counts the keys that it gets. */
async function walk(unit: Partitioning["unit"], rests: readonly string[]) {
  const keys = [...new Set(["d", "f/2026-11-01T00/", ...rests.map((rest) => `e/${rest}`)])].sort();
  let readCount = 0;
  const scan: Database["scan"] = ({ start = "", end = "\u0100" }, { limit }) => {
    const found = keys.filter((key) => key >= start && key < end).slice(0, limit);
    readCount += found.length;
    const value = { bytes: new Uint8Array(0), contentType: "", version: 1, expiresAt: undefined };
    const entries = found.map((key) => ({ key, ...value }));
    return Promise.resolve({ entries, hasMore: false, version: 1 });
  };
  const rule = { prefix: "e/", unit, keepMicros: 0 };
  const found = await Array.fromAsync(partitionsOf({ scan }, rule, { deadlineMs: Infinity }));
  const wanted = new Set(keys.flatMap((key) => localPartitionOf(rule, key)?.name ?? []));
  deepEqual(found.map(({ name }) => name), [...wanted]);
  return readCount;
}

Deno.test("partitionsOf() finds each partition that has a key, among other keys", () => {
  const start = fc.constantFrom(
    ...["", "0000-01-01T00", "2026", "2026-", "2026-02-28", "2026-02-30", "2026-03-", "2026-03-01"],
    ...["2026-03-01T07", "2026-03-01T24", "9999-12-31T23", "20260", "a", "\xff"],
  );
  const rest = fc.tuple(start, fc.constantFrom("", "/", "/a", "T", "1", "\xff"))
    .map((parts) => parts.join(""));
  return fc.assert(
    fc.property(fc.constantFrom(...partitionUnits), fc.array(rest), async (unit, rests) => {
      await walk(unit, rests);
    }),
  );
});

Deno.test("partitionsOf() seeks past the keys of a partition, and past those that are no dates", async () => {
  const many = (start: string) => Array.from({ length: 200 }, (_, at) => `${start}${at}`);
  equal(await walk("segment", [...many("a/"), ...many("b/")]), 2);
  const rests = ["-", "2026-11-01/", "2026-11-x", "2026-12-01/", "x"].flatMap(many);
  equal(await walk("day", rests), 5);
});
