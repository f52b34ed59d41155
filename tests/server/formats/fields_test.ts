/**
 * @module
 */
import { deepEqual, equal, throws } from "node:assert/strict";
import { keepText } from "../../../server/formats/durations.ts";
import {
  base64,
  boolean,
  duration,
  type Field,
  flag,
  integer,
  integerText,
  keepDuration,
  list,
  moment,
  readFields,
  readQuery,
  refuseFields,
  required,
  schemaOf,
  text,
  ttl,
  word,
} from "../../../server/formats/fields.ts";

const shape = { name: required(text), count: integer(1, 5) };

Deno.test("readFields() takes objects with known fields only, and names the wrong one", () => {
  deepEqual(readFields(shape, { name: "a", count: 2 }), { name: "a", count: 2 });
  deepEqual(readFields(shape, { name: "a" }), { name: "a" });
  const wrong: [unknown, string, number?][] = [
    [null, "x[0]"],
    [1, "x[0]"],
    [[], "x[0]"],
    [new Uint8Array(1), "x[0]"],
    [{ name: "a", more: 1 }, "x[0].more"],
    [{ name: "a", toString: 1 }, "x[0].toString"],
    [{ name: 1 }, "x[0].name"],
    [{}, "x[0].name"],
    [{ name: "a", count: 6 }, "x[0].count", 5],
  ];
  for (const [value, field, limit] of wrong) {
    const details = limit === undefined ? { field } : { field, limit };
    throws(() => readFields(shape, value, "x[0]"), { code: "invalid_request", details });
  }
});

Deno.test("readQuery() decodes names and values, and refuses strangers and repeats", () => {
  const query = { a: text, b: flag };
  deepEqual(readQuery(query, "%61=%ff&b&&"), { a: "\xff", b: true });
  deepEqual(readQuery(query, "a=="), { a: "=" });
  for (const wrong of ["c=1", "a=1&a=1", "a=1&%61=1", "=1", "a=%", "b=2", "constructor=1"]) {
    throws(() => readQuery(query, wrong), { code: "invalid_request" }, wrong);
  }
  throws(() => readQuery(query, "b=2"), { details: { parameter: "b" } });
});

Deno.test("refuseFields() names the first field that is of no use", () => {
  refuseFields({ op: "get", key: "a" }, "x", ["value"]);
  throws(() => refuseFields({ op: "get", value: 1 }, "x", ["value"]), {
    message: "Cannot read x.value: get has no such field",
  });
});

const cases: [string, Field, [unknown, unknown][]][] = [
  ["boolean", boolean, [[true, true], [false, false], ["true", undefined], [0, undefined]]],
  ["flag", flag, [["", true], ["1", true], ["true", true], ["0", false], ["false", false]]],
  ["flag", flag, [["yes", true], ["maybe", undefined], ["TRUE", true]]],
  ["integer()", integer(1, 5), [
    [1, 1],
    [5, 5],
    [0, undefined],
    [1.5, undefined],
    ["1", undefined],
  ]],
  ["integerText()", integerText(0, 5), [["0", 0], ["05", 5], ["6", undefined], ["", undefined]]],
  ["integerText()", integerText(0, 5), [["-1", undefined], ["1.5", undefined], ["1e0", undefined]]],
  ["word()", word("a", "b"), [["a", "a"], ["b", "b"], ["c", undefined], [1, undefined]]],
  ["duration()", duration(1, 5_000), [["5s", 5_000], ["0s", undefined], ["6s", undefined]]],
  ["keep", keepDuration(), [["6m", undefined], ["6 m", undefined], ["6M", undefined]]],
  ["keep", keepDuration(), [["6m30s", undefined], ["6min", 36e4], ["6ms", 6], ["1h30m", 54e5]]],
  ["keep", keepDuration(), [[keepText(54e5), 54e5], ["PT6M", 36e4], ["P6M", undefined]]],
  ["ttl", ttl, [["1ms", 1_000], ["30s", 3e7], ["36500d", 36_500 * 86_400e6]]],
  ["ttl", ttl, [["0ms", undefined], ["36501d", undefined], ["0", undefined], [1.5, undefined]]],
  ["ttl", ttl, [
    ["30", undefined],
    [30, undefined],
    ["1e3", undefined],
    ["", undefined],
    [true, undefined],
  ]],
  ["moment", moment, [["000000000000004d0000", 77], ["1970-01-01T00:00:00.000077Z", 77]]],
  ["moment", moment, [["", undefined], ["77", undefined], ["1970-01-01", undefined]]],
  ["base64", base64, [["/w==", Uint8Array.of(255)], ["/w", undefined], ["_w==", undefined]]],
  ["base64", base64, [["/x==", undefined], ["a", undefined], [null, undefined]]],
  ["list()", list({}, 2), [[[], []], [[1, 2], [1, 2]], [[1, 2, 3], undefined], [null, undefined]]],
];
for (const [name, field, values] of cases) {
  for (const [given, value] of values) {
    Deno.test(`${name} reads ${JSON.stringify(given)} as ${value}`, () => {
      deepEqual(field.parse(given), value);
    });
  }
}

Deno.test("schemaOf() states fields, their rules and which are required", () => {
  deepEqual(schemaOf(shape), {
    type: "object",
    properties: {
      name: { type: "string", description: "text" },
      count: {
        type: "integer",
        minimum: 1,
        maximum: 5,
        description: "an integer from 1 to 5",
      },
    },
    required: ["name"],
    additionalProperties: false,
  });
  equal("required" in schemaOf({ count: integer(1, 5) }), false);
});

Deno.test("ttl refuses an object, also one that has no text", () => {
  for (const given of [[5], { toString: 1 }]) equal(ttl.parse(given), undefined);
});
