import { deepEqual, ok, throws } from "node:assert/strict";
import { isRawNumber, parseExactJson, roundedNumber } from "../../../server/wire/exact_json.ts";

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
