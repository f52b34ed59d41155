import { deepEqual, equal } from "node:assert/strict";
import { readTuple } from "../../../../../server/api/dashboard/core/key_names.js";
import {
  likelyPrefixes,
  matcherOf,
} from "../../../../../server/api/dashboard/core/key_patterns.js";

Deno.test("matcherOf() finds parts and whole patterns, with or without surrounding spaces", () => {
  const keys = ["session:1", "Session:22", "app:session:3", "a*b", "a.b", "x ", "u?q=(1)", "💩:1"];
  const expected = {
    "session:": ["session:1", "Session:22", "app:session:3"],
    "session:*": ["session:1", "Session:22"],
    " session:* ": ["session:1", "Session:22"],
    "session:?": ["session:1"],
    "*:session:*": ["app:session:3"],
    "?:1": ["💩:1"],
    "a*b": ["a*b", "a.b"],
    "a.*": ["a.b"],
    "a.b*b": [],
    "?q=(": ["u?q=(1)"],
    ":22 ": ["Session:22"],
    "*x ": ["x "],
    " ": ["x "],
  };
  for (const [text, found] of Object.entries(expected)) {
    deepEqual(keys.filter(matcherOf(text)), found, text);
  }
  equal(matcherOf(`${"*a".repeat(30)}*b`)("a".repeat(2_000)), false);
});

Deno.test("likelyPrefixes() ends at the first wildcard, and tries the text as typed first", () => {
  deepEqual(["session:* ", "a b ", "*a", '["user"'].map(likelyPrefixes), [
    ["session:"],
    ["a b ", "a b"],
    [],
    [readTuple('["user"]')],
  ]);
});
