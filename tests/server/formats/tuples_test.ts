import { deepEqual, equal } from "node:assert/strict";
import { formatTuple, parseTuple } from "../../../server/formats/tuples.js";

/** Keys from a SQLite file that Deno 2.9.6 wrote. */
const written: Readonly<Record<string, string>> = {
  "0100ffff00": "[Uint8Array([0, 255])]",
  "026100ffc3bc002726": '["a\\u0000ü", true, false]',
  "02757365720021bff0000000000000": '["user", 1]',
  "1415ff12feff": "[0n, 255n, -256n]",
  "1cffffffffffffffff": "[18446744073709551615n]",
  "1d090100000000000000000bf6feffffffffffffffff": "[18446744073709551616n, -18446744073709551616n]",
  "21000fffffffffffff214007ffffffffffff": "[-Infinity, -1.5]",
  "217fffffffffffffff21fff8000000000000": "[-0, NaN]",
};

Deno.test("tuples match Deno's encoding for every part type", () => {
  for (const [hex, text] of Object.entries(written)) {
    equal(formatTuple(Uint8Array.fromHex(hex)), text);
    equal(parseTuple(text)?.toHex(), hex);
  }
  deepEqual(parseTuple(" [ 'user',1.0, ] "), parseTuple('["user", 1]'));
});

Deno.test("a damaged or truncated key is shown as a tuple only if that reads back", () => {
  for (const key of Object.keys(written).map((hex) => Uint8Array.fromHex(hex))) {
    for (const at of key.keys()) {
      for (
        const other of [
          key.slice(0, at),
          ...[0, 2, 0x1d, 0x22, 0x7f, 0xff].map((byte) => key.with(at, byte)),
        ]
      ) {
        const text = formatTuple(other);
        if (text !== undefined) deepEqual(parseTuple(text), other);
      }
    }
  }
});

Deno.test("text keys and malformed tuples are not tuples", () => {
  for (const key of ["a", "&", "!password"]) {
    equal(formatTuple(new TextEncoder().encode(key)), undefined);
  }
  for (
    const text of [
      "[a]",
      "[1 2]",
      "[,]",
      "[null]",
      '["\\ud800"]',
      "[9007199254740993]",
      "[Uint8Array([256])]",
    ]
  ) {
    equal(parseTuple(text), undefined, text);
  }
});
