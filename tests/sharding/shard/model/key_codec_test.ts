import { deepEqual, equal, throws } from "node:assert/strict";
import {
  decodeUserKey,
  encodeUserKey,
  encodeVersion,
  prefixRange,
  treeRange,
  versionCharacters,
} from "../../../../sharding/shard/model/key_codec.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../../storage/env/mod.ts";
import { anyKey } from "../arbitraries.ts";
import * as fc from "../../../support/fast_check.ts";

const keys = [
  { name: "one byte", key: "\0" },
  { name: "the largest bytes", key: "\xff\xff" },
  { name: "the longest", key: "x".repeat(2_048) },
];
for (const { name, key } of keys) {
  Deno.test(`decodeUserKey() gives back a key of ${name}, without its tag`, () => {
    const out = new ByteWriter();
    encodeUserKey(out, key);
    equal(out.view()[out.length - key.length - 1], 0x6b);
    equal(decodeUserKey(new ByteReader(out.copy())), key);
  });
}

Deno.test("encodeUserKey() refuses what no replica could read back", () => {
  for (const key of ["", "x".repeat(2_049)]) {
    throws(() => encodeUserKey(new ByteWriter(), key), { code: "invalid_request" });
  }
});

Deno.test("decodeUserKey() refuses a tag alone and another space", () => {
  for (const bytes of [[1, 0x6b], [0], [2, 0x63, 0x61]]) {
    throws(() => decodeUserKey(new ByteReader(Uint8Array.from(bytes))), MalformedBytesError);
  }
});

Deno.test("encodeVersion() takes safe integers only", () => {
  const out = new ByteWriter();
  encodeVersion(out, Number.MAX_SAFE_INTEGER);
  equal(new ByteReader(out.copy()).u64(), Number.MAX_SAFE_INTEGER);
  for (const version of [NaN, -1, 0.5, 2 ** 53]) {
    throws(() => encodeVersion(new ByteWriter(), version), { code: "invalid_request" });
  }
});

Deno.test("prefixRange() ends where the last byte that can rise has risen", () => {
  deepEqual(prefixRange("ab"), { start: "ab", end: "ac" });
  deepEqual(prefixRange("a\xff\xff"), { start: "a\xff\xff", end: "b" });
  deepEqual(prefixRange("\xff"), { start: "\xff" });
  deepEqual(prefixRange(""), { start: "" });
});

Deno.test("prefixRange() holds exactly the keys that begin with the prefix", async () => {
  const byte = fc.constantFrom("\x00", "a", "b", "\xfe", "\xff");
  const key = fc.oneof(fc.array(byte, { maxLength: 4 }).map((bytes) => bytes.join("")), anyKey);
  await fc.assert(fc.property(key, key, (prefix, one) => {
    const { start = "", end } = prefixRange(prefix);
    equal(one >= start && (end === undefined || one < end), one.startsWith(prefix));
  }));
});

Deno.test("treeRange() covers the user keys and no other space", () => {
  deepEqual(treeRange({}), { start: "k", end: "l" });
  deepEqual(treeRange({ start: "a", end: "b" }), { start: "ka", end: "kb" });
  deepEqual(treeRange({ start: "", end: "" }), { start: "k", end: "k" });
});

Deno.test("treeRange() cuts bounds longer than any key without moving a key over them", async () => {
  const long = fc.tuple(fc.constantFrom("a", "b"), fc.integer({ min: 2_040, max: 2_060 })).map((
    [character, length],
  ) => "a".repeat(length - 1) + character);
  await fc.assert(fc.property(long, long, (bound, text) => {
    const key = text.slice(0, 2_048);
    const { start, end } = treeRange({ start: bound, end: bound });
    equal(`k${key}` >= start, key >= bound);
    equal(`k${key}` < end, key < bound);
    equal(start.length <= 2_050, true);
  }));
});

Deno.test("versionCharacters() compares as versions do", async () => {
  equal(versionCharacters(0x0102_0304_0506), "\0\0\x01\x02\x03\x04\x05\x06");
  const version = fc.oneof(fc.maxSafeNat(), fc.integer({ min: 2 ** 32 - 2, max: 2 ** 32 + 2 }));
  await fc.assert(fc.property(version, version, (left, right) => {
    equal(versionCharacters(left) < versionCharacters(right), left < right);
  }));
});
