import { deepEqual, equal, notEqual, throws } from "node:assert/strict";
import { isKvKey, KvDatabase, storedValue } from "../../../../server/api/kv_connect/database.ts";
import { ValueEncoding } from "../../../../server/formats/kv_messages.ts";

Deno.test("KvDatabase has keys and an id of its own for each name", () => {
  const [plain, shop] = ["/v2/watch", "/db/shop/v2/watch"].map((path) => new KvDatabase(path));
  deepEqual([plain, shop].map(({ path, keySizeBytesMax }) => [path, keySizeBytesMax]), [
    ["", 2_048],
    ["/db/shop", 2_040],
  ]);
  deepEqual([plain, shop].map((kv) => kv.storedKey("\x02a\0")), ["\x02a\0", "db/shop/\x02a\0"]);
  deepEqual(shop.storedRange("\0", "\xff"), { start: "db/shop/\x01", end: "db/shop/\x28" });
  const id = shop.idIn("cluster1");
  equal(/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(id), true, id);
  equal(new KvDatabase("/db/shop").idIn("cluster1"), id);
  for (const other of [plain.idIn("cluster1"), shop.idIn("cluster2")]) notEqual(other, id);
  for (const path of ["/db/", "/db//v2/watch", "/db/a%2Fb", `/db/${"x".repeat(65)}`]) {
    throws(() => new KvDatabase(path), { code: "not_found" }, path);
  }
});

Deno.test("KvDatabase.entryOf() tells how a value is written, and hides keys of other clients", () => {
  const kv = new KvDatabase("/");
  const entryOf = (contentType: string, sizeBytes: number, key = "\x02a\0") =>
    kv.entryOf({
      key,
      contentType,
      bytes: new Uint8Array(sizeBytes),
      version: 1,
      expiresAt: undefined,
    })?.encoding;
  equal(entryOf("application/x-deno-v8", 3), ValueEncoding.v8);
  equal(entryOf("application/x-deno-u64", 8), ValueEncoding.u64);
  equal(entryOf("application/x-deno-u64", 7), ValueEncoding.bytes);
  equal(entryOf("text/plain", 3), ValueEncoding.bytes);
  equal(entryOf("text/plain", 3, "greeting"), undefined);
});

Deno.test("storedValue() knows three encodings", () => {
  const bytes = new Uint8Array(8);
  const types = [1, 2, 3, 0, 4].map((encoding) => storedValue(bytes, encoding)?.contentType);
  deepEqual(types, [
    "application/x-deno-v8",
    "application/x-deno-u64",
    "application/octet-stream",
    undefined,
    undefined,
  ]);
  equal(storedValue(new Uint8Array(7), ValueEncoding.u64), undefined);
});

const keys: readonly [key: string, isOne: boolean][] = [
  ["\x02a\0", true],
  ["\x02\0", true],
  ["\x02a\0\xffb\0\x01\xfe\0", true],
  ["\x02\xc3\xa4\0\x14\x26\x27", true],
  ["\x15\x05\x13\xfa\x0b\xf6" + "x".repeat(9) + "\x1d\x09" + "x".repeat(9), true],
  ["\x21" + "x".repeat(8), true],
  ["", false],
  ["\x02a", false],
  ["\x02\xc3\0", false],
  ["\x02a\0b", false],
  ["\x15", false],
  ["\x1d\x09x", false],
  ["\x0b", false],
  ["!abc", false],
  ["greeting", false],
  ["#a", false],
];
Deno.test("isKvKey() takes lists of parts only", () => {
  for (const [key, isOne] of keys) equal(isKvKey(key), isOne, JSON.stringify(key));
});
