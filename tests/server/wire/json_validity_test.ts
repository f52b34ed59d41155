import { equal, ok } from "node:assert/strict";
import { isInvalidJson } from "../../../server/node/mod.ts";
import { isValidJson, isValidJsonInSteps } from "../../../server/wire/json_validity.ts";
import { finishSteps } from "../../../storage/env/mod.ts";

const encoder = new TextEncoder();

Deno.test("JSON validation agrees with JSON.parse on every one-character change of a text", () => {
  const text = '\ufeff { "a" : [1,-2.5e3,{},[ ],"é\\n"], "b":{"c":null,"d":[true]} } ';
  for (let at = 0; at <= text.length; at++) {
    const [head, tail] = [text.slice(0, at), text.slice(at)];
    const changed = [...'{}[],:"1 '].flatMap((one) => [one + tail, one + tail.slice(1)]);
    for (const rest of ["", tail.slice(1), ...changed]) {
      const bytes = encoder.encode(head + rest);
      const isValid = !isInvalidJson(bytes, "json");
      equal(finishSteps(isValidJsonInSteps(bytes)), isValid, head + rest);
      equal(isValidJson(bytes), isValid, head + rest);
    }
  }
});

Deno.test("JSON validation accepts any depth, and pauses in a long text", () => {
  const deep = '[{"a":'.repeat(50_000) + "1" + "}]".repeat(50_000);
  ok(isValidJson(encoder.encode(deep)));
  ok(!isValidJson(encoder.encode(`${deep}]`)));
  equal(isValidJsonInSteps(encoder.encode(deep)).next().done, false);
});
