/**
 * @module
 */
import { deepEqual, equal, notEqual, throws } from "node:assert/strict";
import { hasDotSegment, percentDecode, splitUrl } from "../../../server/formats/url.ts";
import * as fc from "../../support/fast_check.ts";

const urls: [string, string, string, string][] = [
  ["http://h:1/a/b?c=d", "http://h:1", "/a/b", "c=d"],
  ["http://h/a//b%2F../c", "http://h", "/a//b%2F../c", ""],
  ["http://h/?", "http://h", "/", ""],
  ["http://h", "http://h", "/", ""],
  ["http://h/a?b?c=/d", "http://h", "/a", "b?c=/d"],
  ["http://h/a#b?c", "http://h", "/a", ""],
  ["http://h/a?b#c", "http://h", "/a", "b"],
  ["/only/path?q", "", "/only/path", "q"],
];
for (const [url, origin, path, query] of urls) {
  Deno.test(`splitUrl() takes ${url} apart`, () => {
    deepEqual(splitUrl(url), { origin, path, query });
  });
}

Deno.test("hasDotSegment() finds what URL libraries fold, and nothing else", () => {
  const folded = ["/./a", "/a/.", "/a/../b", "/..", "/a/%2e%2E/b", "/a/.%2e", "/%2E/", "/.././"];
  for (const path of folded) {
    equal(hasDotSegment(path), true, path);
    notEqual(new URL(path, "http://h").pathname, path);
  }
  const kept = [
    "/",
    "/...",
    "/.a",
    "/a.",
    "/a/..b",
    "/a%2F..%2Fb",
    "/a/..%2Fb",
    "/%2e%2e%2e",
    "/a//b",
  ];
  for (const path of kept) {
    equal(hasDotSegment(path), false, path);
    equal(new URL(path, "http://h").pathname, path);
  }
});

Deno.test("percentDecode() undoes the encoding of any bytes", async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 50 }), (bytes) => {
    const text = String.fromCharCode(...bytes);
    const encoded = [...bytes].map((byte) => "%" + byte.toString(16).padStart(2, "0")).join("");
    equal(percentDecode(encoded, "x"), text);
    equal(percentDecode(encoded.toUpperCase().replaceAll("%41", "A"), "x"), text);
  }));
});

Deno.test("percentDecode() leaves a plus alone and refuses broken escapes", () => {
  equal(percentDecode("a+b/c%2B", "x"), "a+b/c+");
  for (const text of ["%", "%4", "a%4", "%g0", "%0g", "%%41", "\u00e9", "\x7f"]) {
    throws(() => percentDecode(text, "x"), { code: "invalid_request" }, text);
  }
});
