import { deepStrictEqual as same, equal, ok } from "node:assert/strict";
import {
  fieldCountMax,
  fieldsIn,
  readDocument,
} from "../../../../sharding/shard/conflicts/document.ts";
import { envelopeOf } from "./fixture.ts";

const read = (envelope: Uint8Array) =>
  readDocument(envelope, (place) => ({ identity: 1, version: place, rank: 0 }));
const nested = (depth: number) => `${'{"a":'.repeat(depth)}1${"}".repeat(depth)}`;
const members = (count: number) => JSON.stringify(Array.from({ length: count }, (_, at) => at));
const sized = (sizeBytes: number) => `["${"x".repeat(sizeBytes - 4)}"]`;

Deno.test("readDocument() gives each field its place, and none to the parts of a leaf", () => {
  const document = read(
    envelopeOf(' {"a" : [ {"x":1}, null ], "b,\\"}": [-1.50, "\\u0041]"], "c":true}'),
  );
  ok(document);
  same(fieldsIn(document).map(({ kind, text, stamp }) => [kind, text, stamp.version]), [
    ["object", '{"a":[{"x":1},null],"b,\\"}":[-1.50,"A]"],"c":true}', 0],
    ["leaf", '[{"x":1},null]', 1],
    ["set", '[-1.50,"A]"]', 2],
    ["leaf", "-1.50", 3],
    ["leaf", '"A]"', 4],
    ["leaf", "true", 5],
  ]);
});

Deno.test("readDocument() reads up to its bounds", () => {
  for (const text of [nested(32), members(fieldCountMax - 1), sized(65_536), "{}", "[]"]) {
    equal(read(envelopeOf(text))?.text, text);
  }
});

Deno.test("readDocument() reads nothing else", () => {
  const beyond = [nested(33), nested(10_000), members(fieldCountMax), sized(65_537)];
  const others = ["", "1", '"a"', "{", '{"a":1,"a":2}', "[1,1]", "[true]", "\ufeff{}", "{} {}"];
  for (const text of [...beyond, ...others]) equal(read(envelopeOf(text)), undefined);
  equal(read(envelopeOf("{}", { contentType: "text/plain" })), undefined);
  equal(read(envelopeOf('["x"]').map((byte) => byte === 0x78 ? 0xff : byte)), undefined);
});
