import { equal } from "node:assert/strict";
import { parseSelection } from "../../../../sharding/shard/documents/language.ts";
import { selector } from "../../../../sharding/shard/query/selection.ts";
import { finishSteps } from "../../../../storage/env/mod.ts";

Deno.test("selector() leaves the text of the fields as it is", () => {
  const deep = `${"[".repeat(100_000)}${"]".repeat(100_000)}`;
  const cases = [
    ["a", ' { "b" : "}\\"" , "a" : 12345678901234567890 } ', '{"a":12345678901234567890}'],
    ["a.b", '{"a":[1,{"b":1.0,"c":2},{}],"b":3}', '{"a":[{"b":1.0}]}'],
    ["a.b", '{"a":{"b":1},"a":2}', "{}"],
    ["a.b,a,a.c", '{"a":{"d":null}}', '{"a":{"d":null}}'],
    ["a", `{"a":${deep},"b":1}`, `{"a":${deep}}`],
    ["a.c,b", `{"a":${deep},"b":1}`, '{"b":1}'],
  ];
  for (const [fields, json, wanted] of cases) {
    equal(finishSteps(selector(parseSelection(fields))(json)), wanted);
  }
});
