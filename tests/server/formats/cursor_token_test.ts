/**
 * @module
 */
import { deepEqual, throws } from "node:assert/strict";
import { decodeCursor, encodeCursor } from "../../../server/formats/cursor_token.ts";
import * as fc from "../../support/fast_check.ts";

const key = fc.uint8Array({ maxLength: 40 }).map((bytes) => String.fromCharCode(...bytes));
const bound = fc.option(key, { nil: undefined });
const safe = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const cursor = fc.record({
  range: fc.record({ start: bound, end: bound }),
  isReverse: fc.boolean(),
  isKeysOnly: fc.boolean(),
  version: safe,
  origin: fc.integer({ min: 1, max: 2 ** 32 }),
  leaseId: safe,
  lastKey: key,
  limit: fc.integer({ min: 1, max: 10_000 }),
}, {
  requiredKeys: [
    "range",
    "isReverse",
    "isKeysOnly",
    "version",
    "leaseId",
    "lastKey",
  ],
});

Deno.test("decodeCursor() undoes encodeCursor()", async () => {
  await fc.assert(fc.property(cursor, (token) => {
    deepEqual(decodeCursor(encodeCursor(token)), token);
  }));
});

Deno.test("decodeCursor() refuses a token with any one character changed or missing", async () => {
  await fc.assert(fc.property(cursor, fc.nat(), (token, seed) => {
    const text = encodeCursor(token);
    const index = seed % text.length;
    const changed = text.slice(0, index) + (text[index] === "A" ? "g" : "A") +
      text.slice(index + 1);
    throws(() => decodeCursor(changed), { code: "invalid_request" });
    const shorter = text.slice(0, index) + text.slice(index + 1);
    throws(() => decodeCursor(shorter), { code: "invalid_request" });
  }));
});

Deno.test("decodeCursor() refuses in a restored cluster what a list of another one has returned", async () => {
  const restoredAt = 1_766_000_000_000_000;
  await fc.assert(fc.property(cursor, (token) => {
    deepEqual(decodeCursor(encodeCursor(token, restoredAt), restoredAt), token);
    throws(() => decodeCursor(encodeCursor(token), restoredAt), { code: "version_abandoned" });
    throws(() => decodeCursor(encodeCursor(token, restoredAt)), { code: "invalid_request" });
    const other = encodeCursor(token, restoredAt + 1);
    deepEqual(decodeCursor(other, 0, token.version), token);
    throws(() => decodeCursor(other, 0, token.version - 1), { code: "invalid_request" });
    throws(() => decodeCursor(other, restoredAt), { code: "invalid_request" });
  }));
});

Deno.test("decodeCursor() refuses a token that is too long", () => {
  throws(() => decodeCursor("A".repeat(1_000_000)), { code: "invalid_request" });
});
