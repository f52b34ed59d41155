import { deepEqual, equal } from "node:assert/strict";
import { readJson } from "../../../../../server/api/dashboard/core/ask.js";
import {
  fieldsOf,
  pathsOf,
  toCsv,
  totalOf,
} from "../../../../../server/api/dashboard/core/result_columns.js";
import { parseField } from "../../../../../sharding/shard/documents/language.ts";

Deno.test("fieldsOf() names nested fields as the query language reads them", () => {
  const value = readJson('{"a":{"b c":1.0,"d.e":[1]},"":{},"__proto__":null,"-x":"y"}');
  const paths = pathsOf([fieldsOf(value), fieldsOf("text"), fieldsOf([1]), fieldsOf({ "-x": 1 })]);
  deepEqual(paths.map(parseField), [["a", "b c"], ["a", "d.e"], [""], ["__proto__"], ["-x"]]);
});

Deno.test("totalOf() adds exactly, and only columns of numbers", () => {
  const totals = {
    "[0.1,0.2,null]": "0.3",
    "[19.90,-20]": "-0.10",
    "[9007199254740993,1]": "9007199254740994",
    "[1e21,1E-2]": "1000000000000000000000.01",
    "[1e999999999]": undefined,
    '[1,"2"]': undefined,
    "[null]": undefined,
  };
  for (const [text, total] of Object.entries(totals)) equal(totalOf(readJson(text)), total, text);
});

Deno.test("toCsv() keeps digits, and keeps text from running as a formula", () => {
  const row = readJson('["=1+1"," @a","-2",-2,"\\tb",1.10,"a\\"b",null,true,[1,2]]');
  equal(toCsv([row]), `\ufeff"'=1+1","' @a","'-2",-2,"'\tb",1.10,"a""b",,true,"[1,2]"\r\n`);
});
