import { equal } from "node:assert/strict";
import { keyPath, queryOf, readJson } from "../../../../../server/api/dashboard/core/ask.js";

Deno.test("keyPath() leads a browser to no other key or route", () => {
  for (
    const key of ["a/b", "junk/../settings", "../admin/archive", "a/./b", "a/%2e%2e/b", "a\\..\\b"]
  ) {
    const { pathname } = new URL(`http://node/v1/kv/${keyPath(key)}`);
    equal(decodeURIComponent(pathname), `/v1/kv/${key}`);
  }
});

Deno.test("readJson() rounds no number of a value", () => {
  const text = '{"id":12345678901234567891,"price":0.12345678901234567891,"far":1e400,"count":3}';
  equal(JSON.stringify(readJson(text)), text);
  equal(readJson(text).count, 3);
});

Deno.test("queryOf() tells a space from a plus, as a node does", () => {
  equal(queryOf({ prefix: "a b+", at: undefined, limit: 3 }), "prefix=a%20b%2B&limit=3");
});
