import { deepEqual, equal } from "node:assert/strict";
import {
  compareValues,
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

Deno.test("compareValues() ignores the comma after a JSON field, but not one in text", () => {
  const compared = (before: object, after: object) =>
    compareValues(before, after).map(({ text, change }: { text: string; change: string }) =>
      `${change[0]} ${text.trim()}`
    );
  deepEqual(
    compared(json({ a: 1, b: 2 }), json({ a: 2, b: 2, c: 4 })),
    ["s {", 'r "a": 1,', 'a "a": 2,', 's "b": 2,', 'a "c": 4', "s }"],
  );
  deepEqual(compared(text("1,2"), text("1,2,")), ["r 1,2", "a 1,2,"]);
  const csv = (line: string) => ({ op: "set", contentType: "a/b", valueBase64: btoa(line) });
  deepEqual(compared(csv("1,2"), csv("1,2,")), ["r 1,2", "a 1,2,"]);
});

Deno.test("summarise() names a change of the TTL, the lease, the type or the order of fields", () => {
  const at = (second: number) => new Date(second * 1_000).toISOString();
  const living = (value: unknown, second: number) => ({
    ...json(value),
    time: at(second),
    expiresAt: at(second + 60),
  });
  const said = [
    summarise(json({ a: 1 }), living({ a: 1 }, 0)),
    summarise(living(1, 0), living(1, 5)),
    summarise(living(1, 0), living(2, 5)),
    summarise(living(1, 0), json(2)),
    summarise(text("a"), { ...text("a"), lease: "7" }),
    summarise(text("a"), json("a")),
    summarise(json({ a: 1, b: 2 }), json({ b: 2, a: 1 })),
    summarise(undefined, text("a"), { hasOlder: true }),
  ];
  deepEqual(said.map((one) => one.replaceAll(/\s/g, " ")), [
    "TTL set to 60 s",
    "TTL set to 60 s",
    "2",
    "2, TTL removed",
    "new lease",
    "now application/json",
    "fields reordered",
    "a",
  ]);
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
