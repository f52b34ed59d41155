/**
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { valueForm } from "../../../server/node/mod.ts";
import {
  contentJson,
  contentObject,
  entryJson,
  entryObject,
} from "../../../server/formats/entries.ts";
import * as fc from "../../support/fast_check.ts";

const bytes = fc.uint8Array({ maxLength: 20 });
const types = fc.constantFrom("application/json", "text/plain", "image/png", 'a/b;c="d"');

Deno.test("entryJson() is the JSON of entryObject() for any bytes, on one line", async () => {
  const expiry = fc.constantFrom(undefined, 1_790_000_000_000_001);
  await fc.assert(
    fc.property(bytes, bytes, types, expiry, (keyBytes, value, contentType, expiresAt) => {
      const key = String.fromCharCode(...keyBytes);
      const stored = { bytes: value, contentType, version: 77, expiresAt };
      const text = entryJson(key, stored);
      equal(text.includes("\n"), false);
      const { keyBase64, valueBase64, ...rest } = JSON.parse(text);
      const object = entryObject(key, stored);
      const shown = { ...rest };
      if (keyBase64 !== undefined) shown.key = Uint8Array.fromBase64(keyBase64);
      if (valueBase64 !== undefined) shown.value = Uint8Array.fromBase64(valueBase64);
      deepEqual(shown, object);
    }),
  );
});

Deno.test("entryJson() leaves the value out of keys only", () => {
  const stored = {
    bytes: new Uint8Array(0),
    contentType: "text/plain",
    version: 1,
    expiresAt: 1_790_000_000_000_001,
  };
  equal(
    entryJson("a", stored, { isKeysOnly: true }),
    '{"key":"a","contentType":"text/plain","versionstamp":"00000000000000010000",' +
      '"expiresAt":"2026-09-21T14:13:20.000001Z"}',
  );
});

const forms: [string, string][] = [
  ["application/json", "json"],
  ["Application/JSON; charset=utf-8", "json"],
  ["application/jsonx", "bytes"],
  ["application/ld+json", "bytes"],
  ["text/plain", "text"],
  ["text/html; charset=UTF-8", "text"],
  ["text/plain; charset=latin1", "bytes"],
  ["image/png", "bytes"],
  ["application/x-deno-v8", "v8"],
  ["application/x-deno-v8; a=b", "bytes"],
];
for (const [type, form] of forms) {
  Deno.test(`valueForm() shows ${type} as ${form}`, () => equal(valueForm(type), form));
}

function stored(text: string, contentType: string) {
  const bytes = Uint8Array.from(text, (character) => character.charCodeAt(0));
  return { bytes, contentType, version: 1, expiresAt: undefined };
}

Deno.test("contentJson() shows bytes where they are not what their type promises", () => {
  for (const [text, type] of [["\xff", "text/plain"], ["{", "application/json"]]) {
    equal(contentJson(stored(text, type)), `"valueBase64":"${btoa(text)}","contentType":"${type}"`);
  }
  const marked = stored("\xef\xbb\xbfa", "text/plain");
  equal(contentJson(marked), '"value":"\ufeffa","contentType":"text/plain"');
});

Deno.test("contentObject() shows a value of Deno KV as JSON, unless it is to be exact", () => {
  const value = stored("\xff\x0fA\x010$\0\x01", "application/x-deno-v8");
  deepEqual(contentObject(value).value, [null]);
  deepEqual(contentObject(value, { isExact: true }).value, value.bytes);
});

Deno.test("JSON stays as it is stored, on one line, and with isExact to the byte", () => {
  const type = '"contentType":"application/json"';
  const spread = stored('{"n":1.0,\r\n"s":"\\n"}', "application/json");
  equal(contentJson(spread), `"value":{"n":1.0,  "s":"\\n"},${type}`);
  equal(
    contentJson(spread, { isExact: true }),
    `"valueBase64":"${btoa('{"n":1.0,\r\n"s":"\\n"}')}",${type}`,
  );
  const short = stored('{"n": 1.0}', "application/json");
  equal(contentJson(short, { isExact: true }), `"value":{"n": 1.0},${type}`);
  deepEqual(contentObject(short).value, { n: 1 });
  deepEqual(contentObject(short, { isExact: true }).value, short.bytes);
});
