import { deepEqual, equal, ok } from "node:assert/strict";
import { deserialize, serialize, Serializer } from "node:v8";
import {
  fieldsOfV8,
  fieldsOfV8InSteps,
  jsonDepthMax,
  jsonOfV8,
  v8OfJson,
} from "../../../../sharding/shard/documents/v8_values.ts";
import { finishSteps, latin1Bytes } from "../../../../storage/env/mod.ts";
import * as fc from "../../../support/fast_check.ts";

/** Values as `JSON.parse` makes them. */
const values = fc.jsonValue({ maxDepth: 4, stringUnit: "binary" })
  .map((value) => JSON.parse(JSON.stringify(value)));

const samples = [
  [0, -1, 2 ** 31 - 1, -(2 ** 31), 2 ** 32 - 1, 0.1, 1e300],
  ["", 'ä\n"\\', "\ufeff☃ 🙂"],
  { 7: 1, 4_000_000_000: 2, "": null },
  JSON.parse('{"__proto__":{"a":true}}'),
  // V8 writes it with indexes.
  new Array(3).fill(false),
  // Around the number of elements that are joined at once.
  ...[256, 257, 512, 513].map((length) => Array.from({ length }, (_, at) => at)),
];

Deno.test("jsonOfV8() reads what V8 writes of JSON", async () => {
  const check = (value: unknown) => equal(jsonOfV8(serialize(value)), JSON.stringify(value));
  samples.forEach(check);
  await fc.assert(fc.property(values, check));
});

Deno.test("v8OfJson() writes what V8 reads, also that of Node 26", async () => {
  const check = (value: unknown) => {
    const bytes = v8OfJson(value);
    deepEqual(deserialize(bytes), value);
    equal(jsonOfV8(bytes), JSON.stringify(value));
    equal(bytes[1], 15);
  };
  samples.forEach(check);
  await fc.assert(fc.property(values, check));
  equal(jsonOfV8(v8OfJson(-0)), "0");
});

Deno.test("jsonOfV8() leaves out what JSON would change", () => {
  const ring: unknown[] = [];
  ring.push(ring);
  const twice = {};
  const others = [
    ...[undefined, 1n, NaN, Infinity, -0, "\ud800", Object("boxed")],
    ...[new Date(5), /x/, new Map(), new Set(), new Error("oh"), new Uint8Array(1)],
    ...[ring, [twice, twice], new Array(2), Object.assign([], { 1: 1 })],
    ...[Object.assign([1], { name: 2 }), Object.assign(new Array(2), { 0: 1, name: 2 })],
  ];
  for (const [at, value] of others.entries()) {
    equal(jsonOfV8(serialize(value)), undefined, `${at}`);
    equal(jsonOfV8(serialize({ inner: [value] })), undefined, `${at}, inside`);
  }
});

Deno.test("jsonOfV8() believes no length, and goes no deeper than JSON may", () => {
  const huge = "\xff\xff\xff\xff\x0f";
  const items = [
    ...["A", "a", '"', "c"].map((tag) => tag + huge),
    `a${huge}@\0${huge}`,
    "A\x01".repeat(500_000),
    'o"\0'.repeat(500_000),
    ...["", "TT", "o{\x01", "oTT{\x01", "c\x01a", "I\xff\xff\xff\xff\x7f", "A\0$\0\x01"],
  ];
  for (const item of items) equal(jsonOfV8(latin1Bytes(`\xff\x0f${item}`)), undefined);
  for (const text of ["", "\xfe\x0fT", "\xff\x0cT", "\xff\x11T"]) {
    equal(jsonOfV8(latin1Bytes(text)), undefined);
  }
  const nested = (depth: number) => JSON.parse(`${"[".repeat(depth)}1${"]".repeat(depth)}`);
  ok(jsonOfV8(serialize(nested(jsonDepthMax))));
  equal(jsonOfV8(serialize(nested(jsonDepthMax + 1))), undefined);
});

const day = new Date("2026-12-26T10:00:00Z");
const buffer = new ArrayBuffer(4);
const address = { city: "Wien" };
/** Values that JSON would change, each with its fields. Every kind of object comes before a second `day`. */
const inexact: readonly (readonly [unknown, unknown])[] = [
  [[undefined, NaN, -Infinity, -0, "a\ud800"], [null, null, null, 0, "a\ufffd"]],
  [
    [0n, -7n, 2n ** 53n - 1n, -(2n ** 64n), 2n ** 600n],
    [0, -7, 2 ** 53 - 1, `${-(2n ** 64n)}`, null],
  ],
  [[new Set(["x", 1n]), new Map([[{}, [1]]]), /a+/g], [["x", 1], {}, {}]],
  [[buffer, new Uint8Array(buffer, 1, 2), new Uint16Array(3)], [{}, {}, {}]],
  [[address, address], [address, {}]],
  [[new Date(NaN), day, day], [null, day.toISOString(), day.toISOString()]],
];

Deno.test("fieldsOfV8() reads what JSON would change, as Node and as Deno KV write it", () => {
  const value = { email: "a@b", all: inexact.map(([given]) => given) };
  const wanted = JSON.stringify({ email: "a@b", all: inexact.map(([, fields]) => fields) });
  const plain = new Serializer();
  plain.writeHeader();
  plain.writeValue(value);
  for (const bytes of [serialize(value), plain.releaseBuffer()]) equal(fieldsOfV8(bytes), wanted);
});

Deno.test("fieldsOfV8() reads JSON as jsonOfV8() does, and makes JSON or nothing of damaged bytes", async () => {
  const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 });
  const property = fc.property(values, changes, (value, changes) => {
    equal(fieldsOfV8(serialize(value)), JSON.stringify(value));
    const bytes = serialize(inexact);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    JSON.parse(fieldsOfV8(bytes) ?? "0");
  });
  await fc.assert(property, { numRuns: 1_000 });
  equal(fieldsOfV8(latin1Bytes(`\xff\x0f${"'".repeat(100_000)}`)), undefined);
});

Deno.test("jsonOfV8() makes JSON or nothing of damaged bytes", async () => {
  const tags = fc.constantFrom(...latin1Bytes('\0\x010TFIUN"co{A$a@^'));
  const changes = fc.array(fc.tuple(fc.nat(), fc.oneof(tags, fc.nat(255))), { maxLength: 3 });
  const property = fc.property(values, changes, (value, changes) => {
    const bytes = serialize(value);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    const json = jsonOfV8(bytes);
    if (json !== undefined) JSON.parse(json);
  });
  await fc.assert(property, { numRuns: 2_000 });
});

Deno.test("fieldsOfV8InSteps() agrees with fieldsOfV8(), also on corrupt and deeply nested values", async () => {
  const check = (bytes: Uint8Array) =>
    equal(finishSteps(fieldsOfV8InSteps(bytes, 1)), fieldsOfV8(bytes));
  for (const value of samples) check(serialize(value));
  await fc.assert(fc.property(values, (value) => check(serialize(value))));
  for (let nested of [1, [], {}] as unknown[]) {
    for (let depth = 0; depth < jsonDepthMax + 3; depth++) {
      check(serialize(nested = depth % 2 === 0 ? [nested] : { nested }));
    }
  }
  const date = new Date(0);
  const bytes = new Uint8Array(
    serialize({ a: [{}, date, 1n], b: new Array(2).fill(date), 3: new Set([[1]]) }),
  );
  for (let at = 0; at < bytes.length; at++) {
    check(bytes.subarray(0, at));
    for (const byte of latin1Bytes("\0\x01\x02oAa{$@^")) check(bytes.with(at, byte));
  }
});

Deno.test("fieldsOfV8InSteps() takes a step for every 64 KiB of a nested array", () => {
  const bytes = v8OfJson({ a: { b: new Array(30_000).fill({ c: "d" }) } });
  equal([...fieldsOfV8InSteps(bytes)].length, 4);
});
