import { deepEqual } from "node:assert/strict";
import { questionCodec } from "../../../sharding/router/holder_calls.ts";

Deno.test("a field name of any length keeps its byte order mark in a call to a holder", () => {
  const { encode, decode } = questionCodec();
  for (const length of [0, 28, 61, 62, 300, 70_000]) {
    const question = [1, { select: [[`\ufeff${"a".repeat(length)}`]], after: null, at: 2n ** 60n }];
    deepEqual(decode(encode(question)), question);
  }
});
