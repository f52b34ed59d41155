import { deepEqual, ok, throws } from "node:assert/strict";
import {
  exactNumber,
  isRawNumber,
  parseExactJson,
  parseExactJsonInSteps,
  roundedNumber,
} from "../../../server/formats/exact_json.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("parseExactJson() keeps the spelling of every number", () => {
  const numbers = "1234567890123456789 -9007199254740993 9007199254740992 19.90 1.0 -0 -0.0 1E3 " +
    "1e999 1e-999 0.1234567890123456789 0.0000001";
  const all = `["\\",1.0,",1e+21,${numbers.split(" ")},${numbers.split(" ")}]`;
  deepEqual(JSON.stringify(parseExactJson(all)), all);
  for (const number of numbers.split(" ")) {
    for (const text of [number, `[1.5,${number}]`, `{"a":{"__proto__":${number}},"b":"1.0"}`]) {
      deepEqual(JSON.stringify(parseExactJson(text.replace(number, `\n ${number}\t`))), text);
    }
    ok(isRawNumber(parseExactJson(number)));
    deepEqual(roundedNumber(parseExactJson(number)), Number(number));
  }
});

Deno.test("parseExactJson() otherwise agrees with JSON.parse()", () => {
  const text = '[0,-1.5,9007199254740991,1e+21,"[1.0]",{"rawJSON":"1"},null]';
  deepEqual(parseExactJson(text), JSON.parse(text));
  ok(!isRawNumber({ rawJSON: "1" }));
  for (const bad of ["[1.0,]", "01.0", "1.", ""]) {
    throws(() => parseExactJson(bad), SyntaxError);
  }
});

Deno.test("parseExactJson() keeps numbers of every length, and leaves them alone in strings", async () => {
  await fc.assert(fc.property(fc.integer({ min: 1, max: 999_999_999 }), (seed) => {
    const digits = `${seed}`.repeat(20);
    const numbers = Array.from({ length: 20 }, (_, at) => digits.slice(0, at + 1)).flatMap((
      one,
    ) => [
      one,
      `-${one}.${seed % 100}`,
      `9.${one}`,
      `-0.${"0".repeat(seed % 9)}${one}`,
      `${one}e${seed % 30}`,
    ]);
    deepEqual(
      parseExactJson(`[${numbers.map((one) => `",${one}",${one}`)}]`),
      numbers.flatMap((one) => [`,${one}`, exactNumber(one)]),
    );
  }));
});

Deno.test("parseExactJsonInSteps() yields among long numbers, but not for prices or timestamps", () => {
  const listOf = (number: string) => `[${new Array(5_000).fill(number)}]`;
  for (const number of ["-0.25", "19.99", "1798390263.123", "1798390263123456"]) {
    deepEqual([...parseExactJsonInSteps(listOf(number))], []);
  }
  for (const number of ["1.0", "1234567890123456789", "0.30000000000000004"]) {
    ok([...parseExactJsonInSteps(listOf(number))].length >= 4);
    deepEqual(JSON.stringify(parseExactJson(listOf(number))), listOf(number));
  }
});

Deno.test("parseExactJson() reads any JSON beside a raw number as a reviver would", async () => {
  const reviver = (_name: string, value: unknown, context?: { source: string }) =>
    typeof value === "number" ? exactNumber(context?.source ?? "") : value;
  const awkward = String
    .raw`{"a":1.0,"\u0061":1,"":"\\","2":"\\\"","__proto__":{"":[]},"1":[true,false,null]}`;
  await fc.assert(
    fc.property(fc.json(), (json) => {
      const text = `[${json},\r\n\t${JSON.stringify(JSON.parse(json), null, 1)}, 1.0 ]`;
      deepEqual(JSON.stringify(parseExactJson(text)), JSON.stringify(JSON.parse(text, reviver)));
    }),
    { examples: [[awkward]] },
  );
});

Deno.test("An escaped field name is not mistaken for one with a backslash from earlier JSON", () => {
  for (const [escaped, name] of [["\\\\", "\\"], ["\\u00e9", "é"], ['\\"', '"'], ["\\n", "\n"]]) {
    const value = parseExactJson(`{"precedesEscape":1,"caf${escaped}" :2}`);
    deepEqual(Object.keys(value as object), ["precedesEscape", `caf${name}`]);
  }
});
