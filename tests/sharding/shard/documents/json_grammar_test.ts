import { equal } from "node:assert/strict";
import {
  checkedEnd,
  JsonFault,
  JsonScanner,
  Mark,
  memberValueStart,
  nameEnd,
  nextItemStart,
} from "../../../../sharding/shard/documents/json_grammar.ts";
import { latin1Bytes } from "../../../../storage/env/mod.ts";

const { invalid, tooDeep } = JsonFault;

Deno.test("checkedEnd() reports the first fault, as the replicas of every release do", () => {
  const cases: readonly (readonly [text: string, depthMax: number, end: number])[] = [
    ["1", -1, tooDeep],
    ["[ ]", 0, 3],
    ["{ }", 0, 3],
    ["[[]]", 1, 4],
    ["[[1]]", 1, tooDeep],
    ["[x", 0, tooDeep],
    ["[", 0, tooDeep],
    ['{"a":', 0, tooDeep],
    ['{"a"', 0, invalid],
    ["{x", 0, invalid],
    ["[x,[1]]", 1, invalid],
    ["[1,]", 1, invalid],
    ["[1}", 1, invalid],
    ["[1", 1, invalid],
    ["[1] ,", 1, 3],
    ["-1.5e3 ", 0, 6],
    ["true ", 0, 4],
    ["1.", 0, invalid],
    [" 1", 0, invalid],
    ['"\\ud800"', 0, 8],
    ['"\xed\xa0\x80"', 0, invalid],
    ['"\xc0\x80"', 0, invalid],
  ];
  for (const [text, depthMax, end] of cases) {
    equal(checkedEnd(latin1Bytes(text), 0, depthMax), end, text);
  }
});

Deno.test("JsonScanner pauses after any byte", () => {
  const bytes = latin1Bytes(' {"a" : [-1.5e3, "\xc3\xa9\\u00e9", null]} ');
  const scanner = new JsonScanner();
  for (let at = 0; at < bytes.length; at++) {
    equal(scanner.isComplete, at === bytes.length - 1);
    equal(scanner.scan(bytes, at, at + 1), at + 1);
  }
  equal(scanner.scan(latin1Bytes("1"), 0, 1), invalid);
});

Deno.test("a reader that walks through an object meets its faults", () => {
  const second = (text: string): number => {
    const bytes = latin1Bytes(text);
    const start = memberValueStart(bytes, nameEnd(bytes, 1));
    return start < 0 ? start : nextItemStart(bytes, checkedEnd(bytes, start, 0), Mark.objectEnd);
  };
  equal(second('{"a" : 1 , "b":2}'), 11);
  equal(second('{"a":1 }'), 7);
  for (const text of ["{1:1}", '{"a"1}', '{"a":}', '{"a":1,}', '{"a":1]', '{"a":1']) {
    equal(second(text), invalid, text);
  }
});
