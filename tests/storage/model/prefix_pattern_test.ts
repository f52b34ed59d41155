import { deepEqual, ok } from "node:assert/strict";
import { countWildcards, instanceOf, parsePattern } from "../../../storage/model/prefix_pattern.ts";

Deno.test("only a whole segment is a wildcard", () => {
  const counts = { "t/*/": 1, "*/": 1, "t/*/*/": 2, "t/*": 0, "t/a*/": 0, "t/*a/": 0, "t/**/": 0 };
  for (const [prefix, count] of Object.entries(counts)) {
    deepEqual([prefix, countWildcards(prefix)], [prefix, count]);
    deepEqual(parsePattern(prefix) !== undefined, count > 0);
  }
});

Deno.test("a pattern has an instance for each non-empty segment", () => {
  const pattern = parsePattern("t/*/user/");
  ok(pattern);
  deepEqual(instanceOf(pattern, "t/acme/user/1"), { segment: "acme", prefix: "t/acme/user/" });
  for (const key of ["t/acme/", "t/acme/users/1", "t//user/1", "t/a/b/user/1", "u/acme/user/1"]) {
    deepEqual([key, instanceOf(pattern, key)], [key, undefined]);
  }
});
