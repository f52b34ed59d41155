import { deepEqual, equal } from "node:assert/strict";
import {
  compareLines,
  isEditable,
  sizeOfBase64,
  summarise,
  toLines,
} from "../../../../../server/api/dashboard/core/changes.js";
import { recordValue } from "../../../../../server/queues/formats/job_keys.ts";
import { termsDefault, withTerms } from "../../../../../server/queues/formats/queue_item.ts";

const json = (value: unknown) => ({ op: "set", contentType: "application/json", value });
const text = (value: string) => ({ op: "set", contentType: "text/plain", value });

Deno.test("isEditable() refuses values whose text is not what is stored", () => {
  const ofDeno = { ...json(1), contentType: "application/x-deno-v8" };
  const versions = [json(1), text("a"), ofDeno, { contentType: "text/plain", valueBase64: "/w==" }];
  deepEqual(versions.map(isEditable), [true, true, false, false]);
});

Deno.test("toLines() shows JSON in lines, text as it is, and bytes as digits", () => {
  deepEqual(toLines(json({ a: 1 })), ["{", '  "a": 1', "}"]);
  deepEqual(toLines(json("a\nb")), ['"a\\nb"']);
  deepEqual(toLines(text("a\nb")), ["a", "b"]);
  deepEqual(toLines({ op: "delete" }), []);
  const bytes = Uint8Array.from({ length: 9_000 }, (_, index) => index % 251);
  const valueBase64 = bytes.toBase64();
  equal(sizeOfBase64(valueBase64), 9_000);
  const lines = toLines({ op: "set", contentType: "image/png", valueBase64 });
  equal(lines.length, 256);
  equal(lines[4], "0040  40 41 42 43 44 45 46 47 48 49 4a 4b 4c 4d 4e 4f  @ABCDEFGHIJKLMNO");
});

Deno.test("compareLines() keeps the longest common run, and does not tire of huge values", () => {
  const lines = compareLines(toLines(json({ a: 1, b: 2 })), toLines(json({ a: 1, b: 3, c: 4 })));
  deepEqual(
    lines.map(({ text, change }: { text: string; change: string }) =>
      `${change[0]} ${text.trim()}`
    ),
    ["s {", 's "a": 1,', 'r "b": 2', 'a "b": 3,', 'a "c": 4', "s }"],
  );
  const long = Array.from({ length: 2_000 }, (_, index) => String(index));
  equal(compareLines(long, long).length, 4_000);
});

Deno.test("summarise() says in a few words what a version changed", () => {
  const said = [
    summarise(undefined, text("a")),
    summarise({ op: "delete" }, text("a")),
    summarise(text("a"), text("b")),
    summarise(text("a"), { op: "delete" }),
    summarise(text("a"), { op: "expire" }),
    summarise(json({ a: 1, b: 2, c: 3 }), json({ a: 5, c: 3, d: 4 })),
    summarise(json({ a: 1 }), json({ a: 1 })),
    summarise(json({}), json({ a: 1, b: 2, c: 3 })),
  ];
  deepEqual(said, [
    "oldest retained version",
    "recreated",
    '"b"',
    "deleted",
    "expired",
    "a 1 → 5, − b, 1 more",
    "unchanged",
    "+ a, + b, 1 more",
  ]);
});

Deno.test("summarise() takes a field with a name that every object inherits", () => {
  equal(
    summarise({ op: "set", value: {} }, { op: "set", value: { constructor: 1 } }),
    "+ constructor",
  );
});

Deno.test("toLines() shows the payload of a wrapped job, and a job record, as read-only text", () => {
  const payload = { bytes: new TextEncoder().encode("hello"), contentType: "text/plain" };
  const wrapped = withTerms(payload, { ...termsDefault, reason: "long ".repeat(40) });
  const record = recordValue({ id: "a" });
  for (
    const [{ bytes, contentType }, line] of [[wrapped, "hello"], [record, '{"id":"a"}']] as const
  ) {
    const version = { op: "set", contentType, valueBase64: bytes.toBase64() };
    deepEqual([toLines(version), isEditable(version)], [[line], false]);
  }
});
