import { deepEqual, equal } from "node:assert/strict";
import {
  bytesOf,
  decodeName,
  encodeName,
  foldersOf,
  nameOfBytes,
  readTuple,
  showKey,
} from "../../../../../server/api/dashboard/core/key_names.js";

Deno.test("key names preserve every byte in a URL", () => {
  for (const bytes of ["a%41 +/?", "\xff\0\xc3\xa4", "\xef\xbb\xbfa", "\xf0\x9f\x92\xa9"]) {
    equal(bytesOf(decodeName(encodeName(nameOfBytes(bytes)))), bytes);
  }
  equal(showKey(nameOfBytes("a\xff")), "a\\xFF");
});

Deno.test("foldersOf() splits a tuple by part, also in a named database", () => {
  deepEqual(foldersOf(readTuple('db/x/["ä/b", 1, true]')).map(showKey), [
    "db/",
    "db/x/",
    'db/x/["ä/b"]',
    'db/x/["ä/b", 1]',
  ]);
});
