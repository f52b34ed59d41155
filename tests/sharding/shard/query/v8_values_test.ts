import { deepEqual, equal, ok } from "node:assert/strict";
import { deserialize, serialize } from "node:v8";
import fc from "fast-check";
import { jsonDepthMax, jsonOfV8, v8OfJson } from "../../../../sharding/shard/query/v8_values.ts";
import { latin1Bytes } from "../../../../storage/env/mod.ts";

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
];

Deno.test("jsonOfV8() reads what V8 writes of JSON", () => {
  const check = (value: unknown) => equal(jsonOfV8(serialize(value)), JSON.stringify(value));
  samples.forEach(check);
  fc.assert(fc.property(values, check));
});

Deno.test("v8OfJson() writes what V8 reads, also that of Node 20", () => {
  const check = (value: unknown) => {
    const bytes = v8OfJson(value);
    deepEqual(deserialize(bytes), value);
    equal(jsonOfV8(bytes), JSON.stringify(value));
    equal(bytes[1], 15);
  };
  samples.forEach(check);
  fc.assert(fc.property(values, check));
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

Deno.test("jsonOfV8() makes JSON or nothing of damaged bytes", () => {
  const tags = fc.constantFrom(...latin1Bytes('\0\x010TFIUN"co{A$a@^'));
  const changes = fc.array(fc.tuple(fc.nat(), fc.oneof(tags, fc.nat(255))), { maxLength: 3 });
  const property = fc.property(values, changes, (value, changes) => {
    const bytes = serialize(value);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    const json = jsonOfV8(bytes);
    if (json !== undefined) JSON.parse(json);
  });
  fc.assert(property, { numRuns: 2_000 });
});
