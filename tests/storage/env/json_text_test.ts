import { deepEqual, equal, throws } from "node:assert/strict";
import { compactJson, JsonScanner, jsonStringEnd } from "../../../storage/env/mod.ts";

const values = [-1.5e30, null, "", "\\", '\\"] }', [], { 'a"\\': [1, { "}": "\\\\" }], b: " \n" }];

Deno.test("JsonScanner finds the same end and line wherever a value is cut into chunks", () => {
  for (const json of values.map((value) => JSON.stringify(value, null, 1))) {
    for (const tail of [",1", "]", "}", " ", "\n"]) {
      for (let cut = 0; cut < json.length; cut++) {
        const scanner = new JsonScanner();
        deepEqual([scanner.scan(json.slice(0, cut), 0), scanner.isDone], [cut, false]);
        const end = cut + scanner.scan(json.slice(cut) + tail, 0);
        deepEqual(
          [end, scanner.isDone, scanner.line],
          [json.length, true, json.split("\n").length],
        );
      }
    }
  }
});

Deno.test("JsonScanner reports the line that ends inside a string", () => {
  const scanner = new JsonScanner((line) => {
    throw new Error(`line ${line}`);
  });
  throws(() => scanner.scan('{\n"a\n"}', 0), /line 2/);
});

Deno.test("jsonStringEnd() skips escaped quotes, and stops at the end of a truncated text", () => {
  const texts = ['"",', '"\\"",', '"\\\\","', '"a\\"'];
  deepEqual(texts.map((text) => jsonStringEnd(text, 0)), [2, 4, 4, 4]);
});

Deno.test("compactJson() removes whitespace only outside strings", () => {
  equal(compactJson(JSON.stringify(values, null, "\t")), JSON.stringify(values));
});
