import { deepEqual, equal } from "node:assert/strict";
import { entryJson, type EntryShape, unportablePartOf } from "../../../server/formats/entries.ts";
import { pageChunks, pageJson } from "../../../server/formats/page_json.ts";
import type { StoredEntry } from "../../../server/node/mod.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";

const encoder = new TextEncoder();

/** @param value One character a byte. */
function entryOf(value: string, more: Partial<StoredEntry> = {}): StoredEntry {
  const stored = { contentType: "application/json", version: 77, expiresAt: undefined };
  return { key: "a", bytes: latin1Bytes(value), ...stored, ...more };
}

function check(entries: readonly StoredEntry[], shape: EntryShape = {}): void {
  const checked: StoredEntry[] = [];
  const page = pageJson(entries, shape, '"cursor":null', (entry) => checked.push(entry));
  deepEqual(checked.filter(unportablePartOf), entries.filter(unportablePartOf));
  const texts = entries.map((entry) => entryJson(entry.key, entry, shape));
  equal(
    typeof page === "string" ? page : new TextDecoder("utf-8", { fatal: true }).decode(page),
    `{"entries":[${texts.join(",")}],"cursor":null}`,
  );
}

Deno.test("pageJson() is as entryJson() for JSON with any one byte changed, added or left out", () => {
  const whole = '{"a" : [-0.5e+1,10E2,true,false,null,{},[ ]],"\xc3\xa9\\n\\u00aF":{"b":"\\\\"}}';
  equal(typeof pageJson([entryOf(whole)], {}, '"a":1', () => {}), "object");
  for (let at = 0; at <= whole.length; at++) {
    check([entryOf(whole.slice(0, at)), entryOf(whole.slice(at))]);
    for (const other of ["", ...'\0\n\t "\\/,:{}[]01-+.eux\x7f\xa9']) {
      const start = whole.slice(0, at) + other;
      check([entryOf(start + whole.slice(at)), entryOf(start + whole.slice(at + 1))]);
    }
  }
});

Deno.test("pageJson() is as entryJson() for any keys, types and shapes", async () => {
  const entry = fc.record({
    key: fc.constantFrom("", "a/b", 'a"', "a\\", "a\n", "\x7f", "\xc3\xa9", "\xc3", "\xa9"),
    bytes: fc.json({ maxDepth: 2 }).map((json) => encoder.encode(json)),
    contentType: fc.constantFrom(...Array(5).fill("application/json"), "text/plain"),
    expiresAt: fc.constantFrom(undefined, 1_790_000_000_000_001),
  }).map((more) => entryOf("", more));
  const shape = fc.constantFrom<EntryShape>({}, { isExact: true }, { isKeysOnly: true });
  await fc.assert(fc.property(fc.array(entry, { maxLength: 3 }), shape, check), { numRuns: 300 });
  check([entryOf("[1,\n2]")], { isExact: true });
});

Deno.test("pageJson() takes any depth", () => {
  for (const end of ["", "]".repeat(50_000)]) check([entryOf("[".repeat(50_000) + end)]);
});

Deno.test("pageJson() is as entryJson() for text with any byte", () => {
  const bytes = Array.from({ length: 256 }, (_, code) => String.fromCharCode(code));
  for (const part of ["", "\xef\xbb\xbf", "\xc3\xa9", ...bytes]) {
    const texts = [part, `a${part}b`, `ab${part}`, `abc${part}`, `abcd${part}`].map((text) =>
      entryOf(text, { contentType: "text/plain" })
    );
    for (const isExact of [false, true]) check([...texts, entryOf("1")], { isExact });
  }
});

Deno.test("pageJson() is as entryJson() for documents that a query has matched", () => {
  const json = '{"a":[1,2],"b":"\xc3\xa9"}';
  const texts = [1, 5, 6, 7, 8, 9, json.length - 1, json.length].flatMap((at) =>
    ["\n", "\r", "\t", " "].map((space) => json.slice(0, at) + space + json.slice(at))
  );
  for (const text of [...texts, `\xef\xbb\xbf${json}`, ` ${json}`]) {
    const entries = [json, text, json].map((one) => entryOf(one, { isDocument: true }));
    for (const isExact of [false, true]) check(entries, { isExact });
  }
});

Deno.test("pageJson() writes any versionstamp", () => {
  const versions = [0, 2 ** 31, 2 ** 32 - 1, 0x6_5432_fedc_ba98, Number.MAX_SAFE_INTEGER];
  check(versions.map((version) => entryOf("1", { version })));
});

Deno.test("pageJson() reports unportable JSON at any alignment", () => {
  const nested = [89, 90, 91].map((depth) => "[".repeat(depth) + "]".repeat(depth));
  const numbers = ["1e999", "0.9E+999", "1e5", "9".repeat(309)];
  const others = ['"\\ud800"', '"\\ud83d\\ude00"', "\n1e999", `["${"a".repeat(200)}",\n1]`];
  for (const part of [...nested, ...numbers, ...others]) {
    const entries = ["", "a", "ab", "abc"].flatMap((name) => [
      entryOf(`{"${name}":${part}}`, { isDocument: true }),
      entryOf(" ".repeat(name.length) + part),
    ]);
    for (const last of [{}, { key: '"' }, { key: "\xc3" }, { contentType: "image/png" }]) {
      for (const isExact of [false, true]) check([...entries, entryOf(part, last)], { isExact });
    }
  }
});

Deno.test("pageJson() has room for the longest frame after an entry that outgrows its own", () => {
  const longest = entryOf("1", { expiresAt: Number.MAX_SAFE_INTEGER, lease: "f".repeat(20) });
  for (let count = 0; count < 500; count++) {
    const escaped = entryOf(`${"\n".repeat(count)}\xf0\x9f\x98\x80`, { contentType: "text/plain" });
    check([escaped, count % 2 === 0 ? longest : entryOf("1")]);
  }
});

Deno.test("pageChunks() yields chunks that stay valid, and reports unportable JSON", () => {
  const entries = [..."abcd"].map((letter) => entryOf(`"${letter.repeat(40_000)}\\ud800"`));
  const checked: StoredEntry[] = [];
  const chunks = [...pageChunks(entries, {}, (entry) => checked.push(entry))];
  equal(chunks.length, 2);
  equal(
    chunks.map((chunk) => new TextDecoder().decode(chunk as Uint8Array)).join(),
    entries.map((entry) => entryJson(entry.key, entry)).join(),
  );
  deepEqual(checked, entries);
});
