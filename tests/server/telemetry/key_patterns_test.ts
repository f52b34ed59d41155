import { deepEqual, equal } from "node:assert/strict";
import { prefixRange } from "../../../server/node/mod.ts";
import { patternOfKey, prefixOfRange } from "../../../server/telemetry/key_patterns.ts";

Deno.test("patternOfKey() keeps names and drops IDs", () => {
  const patterns = {
    "": "*",
    secret: "*",
    "user/ada": "user/*",
    "user/17/cart": "user/*",
    "user/ada@example.com/cart": "user/*",
    "tenant/42/order/7": "tenant/*/order/*",
    "s3/v1/a/b": "s3/v1/*",
    "7f3a91/name": "*",
    "session:abc": "session:*",
    "/registry/pods/default/web": "/registry/pods/*",
    "\x1b[2J/a": "*",
    "\x02user\0\x02a/b\0": '["user", *]',
    "db/shop/\x02user\0": 'db/shop/["user", *]',
    "\x02ada@example.com\0": "[*]",
  };
  for (const [key, pattern] of Object.entries(patterns)) equal(patternOfKey(key), pattern, key);
});

Deno.test("prefixOfRange() is the same for the later pages of a prefix", () => {
  const range = prefixRange("order/");
  const ranges = [range, { ...range, start: "order/5" }, { ...range, end: "order/5" }];
  deepEqual(ranges.map(prefixOfRange), ["order/", "order/", "order/"]);
  deepEqual([{}, { start: "a/" }, { start: "a/", end: "c/" }].map(prefixOfRange), ["", "", ""]);
});
