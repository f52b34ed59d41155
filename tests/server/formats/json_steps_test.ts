import { deepEqual, ok, throws } from "node:assert/strict";
import { BodySurvey } from "../../../server/formats/body_survey.ts";
import { parseJsonInSteps } from "../../../server/formats/json_steps.ts";
import { finishSteps } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";
import { parseExactJson } from "../../../server/formats/exact_json.ts";

const encoder = new TextEncoder();
const survey = (): BodySurvey => new BodySurvey({ valueSizeBytesMax: 1, reserve() {} });

function checkSame(text: string): void {
  const parse = () => finishSteps(parseJsonInSteps(encoder.encode(text), survey(), 1));
  let wanted: unknown;
  try {
    wanted = parseExactJson(text);
  } catch {
    return throws(parse, { code: "invalid_request" }, text);
  }
  deepEqual(parse(), wanted, text);
}

Deno.test("parseJsonInSteps() agrees with parseExactJson(), also with one character changed", async () => {
  await fc.assert(fc.property(fc.json(), checkSame));
  const whole = String
    .raw`{"a":[1,"],\"\\",{"b":[2,3]},[4]],"c":[ ],"__proto__":[5],"c":[6,"é"],"d":{"e":[7]}}`;
  for (let at = 0; at <= whole.length; at++) {
    for (const added of ["", ...'[]{},"\\ 0']) {
      for (const cut of [0, 1]) checkSame(whole.slice(0, at) + added + whole.slice(at + cut));
    }
  }
});

Deno.test("parseJsonInSteps() takes steps for scanning and for parsing", () => {
  const bytes = encoder.encode(JSON.stringify({ list: new Array(1_000).fill(123_456_789) }));
  ok([...parseJsonInSteps(bytes, survey(), 100)].length >= 199);
});
