import { equal, throws } from "node:assert/strict";
import { refuseRepeatedFields } from "../../../server/formats/repeated_fields.ts";
import { finishSteps } from "../../../storage/env/mod.ts";

function check(json: string): void {
  finishSteps(refuseRepeatedFields(new TextEncoder().encode(json)));
}

Deno.test("refuseRepeatedFields() names a field that one object has twice", () => {
  const cases = [
    ["checks", '{"checks":[{"key":"a"}],"mutations":[],"checks" : []}'],
    ["where", '{"checks":[{"key":"a"},{"where":["a"],"key":"\\"}{","where":[]}]}'],
    ["value", '{"operations":[{"value":[{"a":{}},{}],"value":1}]}'],
    ["key", '{"operations":[{"value":1},{"key":"a","value":{"b":1},"key":"b"}]}'],
  ];
  for (const [field, json] of cases) throws(() => check(json), { details: { field } }, json);
});

Deno.test("refuseRepeatedFields() accepts names in other objects, in values and in text", () => {
  const bodies = [
    '{"key":1,"list":[{"key":1},{"key":2,"list":[]}],"other":{"key":3}}',
    '{"value":{"a":1,"a":2},"a":[{"value":[{"b":1},{"b":1,"b":2}]}]}',
    '{"a":"a","b":"\\\\","c":"\\"a\\":"}',
    // These two names have one hash.
    '{"Aa":1,"BB":2}',
  ];
  for (const json of bodies) equal(check(json), undefined, json);
});
