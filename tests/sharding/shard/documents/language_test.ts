import { deepEqual, throws } from "node:assert/strict";
import { allTests } from "../../../../sharding/shard/documents/conditions.ts";
import {
  parseCondition,
  parseGroupFields,
  parseOrder,
  parseSelection,
  QuerySyntaxError,
} from "../../../../sharding/shard/documents/language.ts";

Deno.test("parseCondition() cuts at the first operator, and takes all the rest as a value", () => {
  const cases = {
    "a=1": [1],
    "a=-0": [0],
    "a=01": ["01"],
    "a=1e999": [Number.MAX_VALUE],
    "a=null": ["null"],
    "a=": [""],
    'a="1"': ["1"],
    'a="x","y"': ['"x","y"'],
    'a={"$ne":1}': ['{"$ne":1}'],
    "a==1": ["=1"],
    "a=x&b>2\n": ["x&b>2\n"],
    "a^=1": ["1"],
    "/2=1": ["1"],
    'a:1,"2,3",,true,"x': [1, "2,3", "", true, '"x'],
  };
  for (const [text, operands] of Object.entries(cases)) {
    deepEqual(allTests([parseCondition(text)])[0].operands, operands, text);
  }
  deepEqual(parseCondition('a."b=c".d-e!=1'), {
    field: ["a", "b=c", "d-e"],
    operator: "=",
    operands: [1],
    isNegated: true,
  });
});

Deno.test("parseCondition() and the lists of fields refuse what is not of the language", () => {
  const conditions = ["", "=1", "!a=1", "a = 1", "a.", "a..b", "/0", "/1.a", '"a', '"\\x"', "a^1"];
  for (const text of [...conditions, '"\\ud800"']) {
    throws(() => parseCondition(text), QuerySyntaxError);
  }
  for (const text of ["", "a,", ",a", "--a", "+a", "a b"]) {
    throws(() => parseOrder(text), QuerySyntaxError);
  }
  throws(() => parseSelection("-a"), QuerySyntaxError);
  throws(() => parseGroupFields("-a"), QuerySyntaxError);
});
