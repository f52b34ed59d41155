import { equal, match } from "node:assert/strict";
import {
  findMismatch,
  fromEditor,
  indentJson,
  toEditor,
} from "../../../../../server/api/dashboard/core/editing.js";
import * as fc from "../../../../support/fast_check.ts";

Deno.test("fromEditor() keeps the BOM and the ending of each line", () => {
  equal(fromEditor("a\nnew\nb\n", "\ufeffa\r\nb"), "\ufeffa\r\nnew\r\nb\r\n");
  equal(fromEditor("A\nb\nC\nd", "a\r\nb\nc\rd"), "A\r\nb\nC\rd");
  equal(fromEditor("b\nc\n", "a\nb\r\nc\n"), "b\r\nc\n");
});

Deno.test("fromEditor() stores what was typed, and unchanged text exactly", async () => {
  const texts = fc.string({ unit: fc.constantFrom("a", "b", ",", "\r", "\n") });
  await fc.assert(fc.property(texts, texts, (stored, typed) => {
    equal(fromEditor(toEditor(stored), stored), stored);
    equal(toEditor(fromEditor(toEditor(typed), stored)), toEditor(typed));
  }));
});

Deno.test("indentJson() changes only whitespace", () => {
  equal(
    indentJson('{"b":[1.50,{ }],"1":"\\", {"}'),
    '{\n  "b": [\n    1.50,\n    {}\n  ],\n  "1": "\\", {"\n}',
  );
});

Deno.test("findMismatch() checks JSON and the declared charset", () => {
  match(findMismatch("{", "application/ld+json") ?? "", /JSON/);
  match(findMismatch("ä", "text/plain; charset=latin1") ?? "", /latin1/);
  equal(findMismatch("{ä", "application/json-seq; charset=UTF-8"), undefined);
});
