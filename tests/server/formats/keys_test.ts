/**
 * @module
 */
import { deepEqual, equal, throws } from "node:assert/strict";
import { bytesOfText } from "../../../server/node/mod.ts";
import {
  checkKey,
  keyDetails,
  keyText,
  plainBytes,
  prefixDetails,
  readKey,
} from "../../../server/formats/keys.ts";
import { anyText } from "../../support/server/any_text.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("keyText() undoes bytesOfText() for every well-formed text", async () => {
  await fc.assert(fc.property(anyText(), (text) => {
    equal(keyText(bytesOfText(text)), text);
  }));
});

Deno.test("keyText() returns nothing for bytes that are not UTF-8", () => {
  for (const key of ["\xff", "a\xc3", "\xed\xa0\x80", "\xc0\x80"]) equal(keyText(key), undefined);
  deepEqual(keyDetails("\xff"), { keyBase64: "/w==" });
  deepEqual(keyDetails("\xc3\xa4"), { key: "ä" });
  deepEqual(prefixDetails("\xc3"), { prefixBase64: "ww==" });
  deepEqual(prefixDetails("\xc3\xa4"), { prefix: "ä" });
});

Deno.test("checkKey() takes 1 to 2,048 bytes", () => {
  equal(checkKey("x".repeat(2_048)).length, 2_048);
  throws(() => checkKey(""), { code: "invalid_request" });
  throws(() => checkKey("x".repeat(2_049)), { code: "key_too_large" });
});

Deno.test("readKey() takes one of the two fields", () => {
  equal(readKey({ key: "a" }, "x"), "a");
  equal(readKey({ keyBase64: "\xff" }, "x"), "\xff");
  for (const fields of [{}, { key: "a", keyBase64: "a" }]) {
    throws(() => readKey(fields, "x"), { details: { field: "x.key" } });
  }
});

Deno.test("plainBytes takes text as UTF-8, and bytes as they are", () => {
  equal(plainBytes.parse("ä"), "\xc3\xa4");
  equal(plainBytes.parse(Uint8Array.of(0xff)), "\xff");
  for (const given of [1, null, "\ud800"]) equal(plainBytes.parse(given), undefined);
});
