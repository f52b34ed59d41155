import { equal } from "node:assert/strict";
import {
  type Content,
  withEdit,
  withIncrement,
  withLostFields,
} from "../../../../sharding/shard/conflicts/rebase.ts";

function json(text: string): Content {
  return { bytes: new TextEncoder().encode(text), contentType: "application/json" };
}

function textOf(content: Content | undefined): string | undefined {
  return content && new TextDecoder().decode(content.bytes);
}

Deno.test("withIncrement() adds in decimal, and only to a count of the same type", () => {
  equal(textOf(withIncrement(json("0.1"), "0.2")), "0.3");
  equal(textOf(withIncrement(json("9007199254740993"), "2")), "9007199254740995");
  equal(textOf(withIncrement(undefined, "-7")), "-7");
  equal(withIncrement(withIncrement(undefined, "5n"), "7n")?.bytes[0], 12);
  for (const [value, increment] of [['"a"', "1"], ["1", "1n"], ["1", ""], ["1", "x"]]) {
    equal(withIncrement(json(value), increment), undefined);
  }
});

Deno.test("withEdit() copies changed fields and members, and overlaps only if it may", () => {
  const edit = (own: string, from: string, to: string, mayOverlap = false) =>
    textOf(withEdit(json(own), { from: json(from), to: json(to), mayOverlap }));
  equal(
    edit('{"a":{"x":1,"y":1},"b":1}', '{"a":{"x":0,"y":1},"b":1}', '{"a":{"x":0,"y":2}}'),
    '{"a":{"x":1,"y":2}}',
  );
  equal(edit('["a","b"]', '["b","bad"]', '["b","bad","c"]'), '["a","b","c"]');
  equal(edit('{"a":1}', '{"a":0}', '{"a":2}'), undefined);
  equal(edit('{"a":1}', '{"a":0}', '{"a":2}', true), '{"a":2}');
  equal(edit("1", '{"a":0}', '{"a":2}', true), undefined);
});

Deno.test("withLostFields() takes no field that has lost to the value itself", () => {
  const lost = { fields: json('{"a":2,"b":2}'), winner: json('{"a":0,"b":1,"c":0}') };
  equal(textOf(withLostFields(json('{"a":1,"b":1,"c":1}'), lost)), '{"a":2,"b":1,"c":1}');
});
