import { equal } from "node:assert/strict";
import { createHash } from "node:crypto";
import { shortDigest, shortSizeBytesMax } from "../../../server/wire/short_digest.ts";

Deno.test("shortDigest() agrees with node:crypto at every length, also after a longer message", () => {
  for (let size = shortSizeBytesMax; size >= 0; size--) {
    const all = Uint8Array.from({ length: size }, (_, at) => 167 * at + size);
    for (const textSize of [0, size >> 1, size]) {
      const text = String.fromCharCode(...all.subarray(0, textSize).map((byte) => byte & 0x7f));
      const bytes = all.subarray(textSize);
      const expected = createHash("sha256").update(text).update(bytes).digest("hex").slice(0, 32);
      equal(shortDigest(text, bytes)?.toHex(), expected);
    }
  }
});

Deno.test("shortDigest() declines long messages, and text that is not ASCII", () => {
  equal(shortDigest("a", new Uint8Array(shortSizeBytesMax)), undefined);
  equal(shortDigest("\x80", new Uint8Array()), undefined);
});
