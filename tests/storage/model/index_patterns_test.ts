import { deepEqual, equal, ok } from "node:assert/strict";
import { entriesOf } from "../../../sharding/shard/indexes/entries.ts";
import { emptyCatalog } from "../../../storage/model/catalog.ts";
import { coversAnyOf, coversKey, entriesUnder } from "../../../storage/model/index_patterns.ts";
import { seekInstance } from "../../../storage/model/prefix_pattern.ts";
import { mayLieOver } from "../../../storage/mvcc/drops.ts";
import { endOfPrefix, noHorizons } from "../../../storage/mvcc/retention.ts";

const state = { fields: "v", isUnique: false, arrayFields: 0, wholeVersion: 1, position: "" };
const indexes = [undefined, "", "a", "a/"].map((tail) => (
  { version: 1, prefix: "ka/", tail, ...state }
));

/** Returns all tree keys with up to so many bytes of a small alphabet. */
function keysUpTo(length: number): string[] {
  if (length === 0) return ["k"];
  return ["k", ...keysUpTo(length - 1).flatMap((key) => [..."\0/a"].map((byte) => key + byte))];
}

Deno.test("entriesUnder() has the entries of all keys with a prefix, and is undefined without any", () => {
  const keys = keysUpTo(6);
  for (const index of indexes) {
    for (const prefix of keysUpTo(4)) {
      const covered = keys.filter((key) => key.startsWith(prefix) && coversKey(index, key));
      const start = entriesUnder(index, prefix);
      const rests = ["", "/", "a/a/", "/a/", "a/"];
      const isCovered = covered.length > 0 ||
        keys.some((key) =>
          key.startsWith(prefix) && rests.some((rest) => coversKey(index, key + rest))
        );
      deepEqual([coversAnyOf(index, prefix), start !== undefined], [isCovered, isCovered], prefix);
      for (const key of covered) {
        ok(start && entriesOf(index, key.slice(1), undefined).keys[0].startsWith(start), key);
      }
    }
  }
});

Deno.test("seekInstance() advances, and passes no key of an instance", () => {
  const keys = keysUpTo(6).filter((key) => key.startsWith("ka/"));
  for (const index of indexes.slice(1)) {
    for (const key of keys.filter((key) => !coversKey(index, key))) {
      const next = seekInstance({ head: index.prefix, tail: index.tail ?? "" }, key);
      ok(next > key);
      deepEqual(keys.filter((one) => key <= one && one < next && coversKey(index, one)), []);
    }
  }
});

Deno.test("the drop of a tenant lies only over its own entries of an index on a pattern", () => {
  const horizons = { ...noHorizons, catalog: { ...emptyCatalog, indexes: [indexes[1]] } };
  const [start] = entriesOf(indexes[1], "a/north/1", undefined).keys;
  const dropped = { "ka/": true, "ka/north/": true, "ka/north/2": true, "ka/south/": false };
  for (const [prefix, expected] of Object.entries(dropped)) {
    const range = { start, end: endOfPrefix(start) };
    equal(mayLieOver({ prefix, version: 2 }, range, horizons), expected, prefix);
  }
});
