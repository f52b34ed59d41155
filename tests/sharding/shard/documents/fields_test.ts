import { deepEqual, equal } from "node:assert/strict";
import {
  bytesOfText,
  compareValues,
  documentInSteps,
  documentOf,
  valuesInSteps,
  valuesOf,
} from "../../../../sharding/shard/documents/fields.ts";
import { documentFor } from "../../../../sharding/shard/legacy/index_rules.ts";
import { finishSteps } from "../../../../storage/env/mod.ts";

function valuesIn(json: string, ...field: string[]) {
  return valuesOf(field, "", documentOf(new TextEncoder().encode(json), "json"));
}

Deno.test("valuesOf() goes through arrays, and finds nothing that is inherited", () => {
  deepEqual(valuesIn('{"a":[{"b":[1,[null,"é"]]},{"b":{}},2]}', "a", "b"), [1, "\xc3\xa9", null]);
  deepEqual(valuesIn('{"a":[-0,1e999]}', "a"), [0, Number.MAX_VALUE]);
  deepEqual(valuesIn('{"__proto__":1}', "__proto__"), [1]);
  for (const name of ["__proto__", "toString"]) deepEqual(valuesIn("{}", name), []);
  deepEqual(valuesIn('{"a":["text"]}', "a", "length"), []);
});

Deno.test("valuesOf() goes no deeper than JSON may, whatever the stack allows", () => {
  const nested = (depth: number) => `{"b":2,"a":${"[".repeat(depth)}1${"]".repeat(depth)}}`;
  deepEqual([63, 64, 100_000].map((depth) => valuesIn(nested(depth), "a")), [[1], [], []]);
  deepEqual(valuesIn(nested(100_000), "b"), [2]);
});

Deno.test("compareValues() has one order for all values", () => {
  const values = [false, true, -1, 2, 10, "", "10", "2", null];
  for (const [at, left] of values.entries()) {
    for (const [to, right] of values.entries()) {
      equal(compareValues(left, right), Math.sign(at - to));
    }
  }
});

Deno.test("bytesOfText() gives all bytes of short and of long texts", () => {
  for (const count of [1, 1_024, 1_025]) {
    equal(bytesOfText("€".repeat(count)), "\xe2\x82\xac".repeat(count));
  }
  equal(bytesOfText("\ud800"), "\xef\xbf\xbd");
});

Deno.test("large integers are exact at any depth of nesting, unless the rules are legacy", () => {
  const deep = "[".repeat(50_000) + "]".repeat(50_000);
  const json = `{"a":1e30,"deep":${deep},"a":[9007199254740993,"1e30",null,9007199254740991.5]}`;
  const read = (text: string) =>
    finishSteps(documentInSteps(new TextEncoder().encode(text), "json"));
  const [plain, marked] = [read(json), read(`\ufeff${json}`)];
  deepEqual(finishSteps(valuesInSteps(["a"], "", marked)), [2n ** 53n + 1n, "1e30", 2 ** 53 - 1]);
  deepEqual(valuesOf(["a"], "", documentFor({ legacyRules: "doubles" }, plain)), [
    2 ** 53,
    "1e30",
    2 ** 53,
  ]);
  deepEqual(valuesOf(["a"], "", documentFor({ legacyRules: "doubles" }, marked)), []);
});
