import { deepEqual, equal, ok } from "node:assert/strict";
import { type DeadRange, DeadRangeSet } from "../../../storage/mvcc/dead_ranges.ts";
import { keysUnder } from "../../support/storage/drop_fixture.ts";

function range(start: string, end: string, rest: Partial<DeadRange> = {}): DeadRange {
  return { start, end, version: 1, expiryVersion: 1, keyCount: 100, ...rest };
}

function found(set: DeadRangeSet, key: string): unknown[] | undefined {
  const one = set.find(key);
  return one && [one.start, one.end, one.version, one.expiryVersion];
}

Deno.test("DeadRangeSet merges touching ranges at their latest versions and splits at a write", () => {
  const set = new DeadRangeSet(4_096);
  set.add(range("a", "c", { version: 5, expiryVersion: 5 }));
  set.add(range("e", "g", { expiryVersion: 9 }));
  equal(found(set, "c"), undefined);
  set.add(range("c", "e"));
  set.add(range("a", "b", { version: 20, expiryVersion: 20 }));
  deepEqual(found(set, "c"), ["a", "g", 5, 9]);
  set.exclude("d");
  deepEqual(
    ["c", "d", "d\0"].map((key) => found(set, key)),
    [["a", "d", 5, 9], undefined, ["d\0", "g", 5, 9]],
  );
});

Deno.test("DeadRangeSet stays bounded, and evicts short and unused ranges first", () => {
  const set = new DeadRangeSet(4_096);
  set.add(range("a", "b", { keyCount: 300_000 }));
  set.add(range("c", "d", { keyCount: 200 }));
  set.add(range("e", "f", { keyCount: 200 }));
  const keys = keysUnder("k", 1_000);
  for (const key of keys) {
    set.add(range(key, `${key}z`));
    ok(set.find("c"));
  }
  ok(set.find("a"));
  equal(set.find("e"), undefined);
  ok(keys.filter((key) => set.find(key)).length <= 32);
});

Deno.test("DeadRangeSet keeps the long parts of a range that is split at two hot spots", () => {
  const set = new DeadRangeSet(4_096);
  set.add(range("k0", "k9", { keyCount: 300_000 }));
  for (const suffix of keysUnder("/", 1_000)) {
    for (const spot of ["k3", "k6"]) set.exclude(spot + suffix);
  }
  for (const key of ["k1", "k4", "k8"]) ok(set.find(key), key);
});
