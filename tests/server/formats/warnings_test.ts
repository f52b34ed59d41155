import { deepEqual, equal, match, ok } from "node:assert/strict";
import { warningsOf } from "../../../client/core/warnings.ts";
import {
  excerpt,
  type WarningCode,
  warningCountMax,
  warningLengthMax,
  Warnings,
} from "../../../server/formats/warnings.ts";

function headerOf(...given: (readonly [WarningCode, string])[]): string {
  const [warnings, headers] = [new Warnings(), new Headers()];
  for (const [code, text] of given) warnings.add(code, text);
  warnings.appendTo(headers);
  return headers.get("ankylo-warning") ?? "";
}

Deno.test("warnings survive the joining of headers, whatever text they quote", () => {
  const texts = ["Zürich 東京 😀", "a, copies_kept: forged", 'x="1", y=%20'];
  const header = headerOf(...texts.map((text) => ["unknown_field", text] as const));
  match(header, /^[\x20-\x7e]+$/);
  deepEqual(warningsOf(header), texts.map((message) => ({ code: "unknown_field", message })));
});

Deno.test("control characters in a warning stay escaped", () => {
  const [{ message }] = warningsOf(headerOf(["unknown_field", "a\r\nb\x1b[2J\ud800"]));
  equal(message, String.raw`a\u000d\u000ab\u001b[2J\ud800`);
});

Deno.test("warnings are distinct and bounded, and each code gets a place", () => {
  const many = [0, 0, 1, 2, 3, 4, 5].map((at) => ["unknown_field", `${at}`] as const);
  const found = warningsOf(headerOf(...many, ["copies_kept", "last"]));
  equal(found.length, warningCountMax);
  deepEqual(found.map(({ message }) => message), ["0", "1", "2", "last"]);
  const long = headerOf(["unknown_field", "é".repeat(5_000)]);
  ok(long.length <= warningLengthMax);
  match(warningsOf(long)[0].message, /^é+\.\.\.$/);
  equal(excerpt("é".repeat(5_000)), `${"é".repeat(10)}...`);
});
