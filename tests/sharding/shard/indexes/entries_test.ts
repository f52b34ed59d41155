import { deepEqual, equal } from "node:assert/strict";
import {
  encodeFieldValue,
  entriesOf,
  entryCountMax,
  fieldValueAt,
  textSizeBytesMax,
} from "../../../../sharding/shard/indexes/entries.ts";
import { compareValues, finite } from "../../../../sharding/shard/documents/fields.ts";
import { type DeclaredIndex, indexedKeyOf } from "../../../../storage/mod.ts";
import * as fc from "../../../support/fast_check.ts";

const indexOf = (fields: string): DeclaredIndex => ({
  ...{ version: 0x0102, prefix: "k", fields, isUnique: false },
  ...{ arrayFields: 0, wholeVersion: 1, position: "" },
});
const start = "i\0\0\0\0\0\0\x01\x02";
const of = (fields: string, object: object, key = "c/7") =>
  entriesOf(indexOf(fields), key, { json: "", object });

const bytes = fc.array(fc.constantFrom("\0", "\x01", "\x02", "\x03", "a", "\xff"), { maxLength: 4 })
  .map((characters) => characters.join(""));
const value = fc.oneof(
  fc.constant(null),
  fc.boolean(),
  fc.double({ noNaN: true }).map(finite),
  fc.integer({ min: -3, max: 3 }),
  bytes,
);

Deno.test("Entries are in the order of their values, then of their keys", async () => {
  const row = fc.tuple(value, value, bytes);
  await fc.assert(
    fc.property(row, row, (left, right) => {
      const [one, other] = [left, right].map(([first, second, key]) =>
        `${start}${encodeFieldValue(first)}${encodeFieldValue(second)}\0${key}`
      );
      const wanted = compareValues(left[0], right[0]) || compareValues(left[1], right[1]) ||
        compareValues(left[2], right[2]);
      equal(compareValues(one, other), wanted);
      equal(indexedKeyOf(one), left[2]);
    }),
    { numRuns: 5_000, seed: 1 },
  );
});

Deno.test("The bytes of entries stay as they are on disk", () => {
  deepEqual(of("a,b,c,/2", { a: true, b: -1.5, c: {} }).keys, [
    `${start}23\x84\x80\x9f\xff\xff\x8f\xff\xff\xff\xff547\x01\0c/7`,
  ]);
  deepEqual(of("a", { a: "\0ä" }).keys, [`${start}4\x02\x01\xc3\xa4\x01\0c/7`]);
});

Deno.test("Arrays give an entry for each combination of different values", () => {
  const { keys, arrayFields } = of("a,b,c", {
    a: ["x", "y", "x", {}],
    b: [true],
    c: [false, true],
  });
  deepEqual(
    keys,
    ["4x\x0121", "4x\x0122", "4y\x0121", "4y\x0122"].map((values) => `${start}${values}\0c/7`),
  );
  equal(arrayFields, 0b101);
  deepEqual(of("a", { a: [] }), { keys: [`${start}5\0c/7`], arrayFields: 0 });
});

Deno.test("A key with a long text or many values is odd, and has one entry", () => {
  const odd = { keys: [`${start}0\0c/7`], arrayFields: 0 };
  const numbers = (length: number) => Array.from({ length }, (_, at) => at);
  equal(of("a", { a: "x".repeat(textSizeBytesMax) }).keys[0][start.length], "4");
  deepEqual(of("b,a", { a: "x".repeat(textSizeBytesMax + 1) }), odd);
  equal(of("a", { a: numbers(entryCountMax) }).keys.length, entryCountMax);
  deepEqual(of("a,b", { a: numbers(entryCountMax), b: [1, 2] }), odd);
});

Deno.test("A key with long arrays or large entries is odd", () => {
  const isOdd = (json: object, key = "c/7") =>
    entriesOf(indexOf("a.b"), key, { json: JSON.stringify(json), object: json })
      .keys[0].endsWith(`0\0${key}`);
  const same = (length: number) => Array.from({ length }, () => ({ b: true }));
  deepEqual([1_024, 1_025].map((length) => isOdd({ a: same(length) })), [false, true]);
  equal(isOdd({ a: { b: true }, c: same(2_000) }), false);
  const many = { a: { b: [..."abcdefghijklmnopqrst"] } };
  deepEqual([1_500, 1_700].map((length) => isOdd(many, "k".repeat(length))), [false, true]);
});

Deno.test("fieldValueAt() reads any value before and after any other", () => {
  const values = [null, false, true, 0, -1.5, 2n ** 64n + 1n, -(2n ** 64n) - 1n, "", "6\0\x01\x02"];
  for (const pair of values.flatMap((first) => values.map((second) => [first, second]))) {
    const entryKey = `head${pair.map(encodeFieldValue).join("")}\0key`;
    deepEqual([0, 1].map((place) => fieldValueAt(entryKey, "head", place)), pair);
  }
});
