import { equal } from "node:assert/strict";
import { keyPath } from "../../../../server/dashboard/core/ask.js";

Deno.test("keyPath() leads a browser to no other key or route", () => {
  for (
    const key of ["a/b", "junk/../settings", "../admin/archive", "a/./b", "a/%2e%2e/b", "a\\..\\b"]
  ) {
    const { pathname } = new URL(`http://node/v1/kv/${keyPath(key)}`);
    equal(decodeURIComponent(pathname), `/v1/kv/${key}`);
  }
});
