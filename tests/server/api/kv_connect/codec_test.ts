import { deepEqual, equal, throws } from "node:assert/strict";
import {
  rangesAnswer,
  readRanges,
  readWatchedKeys,
  readWrite,
  watchFrame,
  writeAnswer,
} from "../../../../server/api/kv_connect/codec.ts";
import { pingFrame, versionOf } from "../../../../server/formats/kv_messages.ts";
import { MalformedBytesError } from "../../../../storage/env/mod.ts";
import * as fc from "../../../support/fast_check.ts";

const hex = (text: string) => Uint8Array.fromHex(text.replaceAll(" ", ""));

Deno.test("readRanges() reads what Deno sends, and skips what it does not know", () => {
  const range = "0a 02 02 61 12 03 02 61 00 18 e4 07 20 01";
  deepEqual(readRanges(hex(`0a 0e ${range} 50 05 59 0102030405060708 65 01020304 6a 00`)), [
    { start: "\x02a", end: "\x02a\0", limit: 996, reverse: true },
  ]);
  deepEqual(readRanges(hex("0a 00")), [{ start: "", end: "", limit: 0, reverse: false }]);
  deepEqual(readRanges(hex("")), []);
});

Deno.test("readWrite() reads checks, mutations with their bounds, and times of any sign", () => {
  const check = "0a 0f 0a 01 6b 12 0a 00065bfeda25e0000000";
  const mutation =
    "12 1d 0a 01 6b 12 06 0a 02 ff0f 10 01 18 03 20 fb f8 9a 89 aa 34 2a 01 01 32 02 0203 38 01";
  const enqueue = "1a 14 0a 02 ff0f 10 c8 01 1a 01 6b 1a 01 6c 22 03 64 c8 01 20 05";
  const { checks, mutations, enqueues } = readWrite(hex(`${check} ${mutation} ${enqueue}`));
  deepEqual(checks, [{ key: "k", versionstamp: hex("00065bfeda25e0000000") }]);
  deepEqual(mutations, [{
    key: "k",
    type: 3,
    expireAtMs: 1_798_000_000_123,
    encoding: 1,
    sumClamp: true,
    sumMin: hex("01"),
    sumMax: hex("0203"),
    data: hex("ff0f"),
  }]);
  deepEqual(enqueues, [
    { payload: hex("ff0f"), dueMs: 200, undelivered: ["k", "l"], pausesMs: [100, 200, 5] },
  ]);
  const expiryOf = (varint: string) => {
    const bytes = hex(varint);
    const body = Uint8Array.of(0x12, bytes.length + 1, 0x20, ...bytes);
    return readWrite(body).mutations[0].expireAtMs;
  };
  equal(expiryOf("ff ff ff ff ff ff ff ff ff 01"), -1);
  equal(expiryOf("80 80 80 80 10"), 2 ** 32);
});

Deno.test("Messages of any bytes are read or refused", async () => {
  const readers = [readRanges, readWrite, readWatchedKeys];
  await fc.assert(
    fc.property(fc.constantFrom(...readers), fc.uint8Array({ maxLength: 60 }), (read, bytes) => {
      try {
        read(bytes);
      } catch (error) {
        equal(error instanceof MalformedBytesError, true, String(error));
      }
    }),
    { numRuns: 3_000 },
  );
  const broken = [
    "0a 05 00",
    "0a",
    "08 01",
    "03",
    "00 00",
    "0a ff ff ff ff 7f",
    "08 ffffffffffffffffffff01",
    // An unknown field with a long number, and a group.
    "50 ffffffffffffffffffff01",
    "53 54",
    // A key with the type of a number, and a limit with that of bytes.
    "0a 02 08 00",
    "0a 02 1a 00",
    // A key and a number that end after their range.
    "0a 02 0a 02 0a 00",
    "0a 02 18 80 01",
  ];
  for (const text of broken) throws(() => readRanges(hex(text)), MalformedBytesError, text);
  throws(() => readWrite(hex("1a 04 22 01 80 01")), MalformedBytesError);
});

const entry = { key: "\x02a\0", value: hex("ff0f30"), encoding: 1, version: 0x065bfeda25e000 };
const entryHex = "0a 03 026100 12 03 ff0f30 18 01 22 0a 00065bfeda25e0000000";

Deno.test("rangesAnswer() writes entries, and an empty range as one", () => {
  deepEqual(rangesAnswer([[entry], []]), hex(`0a 1a 0a 18 ${entryHex} 0a 00 20 01 40 01`));
  const long = { ...entry, value: new Uint8Array(300) };
  const bytes = rangesAnswer([Array(5).fill(long)]);
  equal(bytes.length, readRangeSize(bytes) + 3 + 4);
});

/** The length of the first field, in two bytes. */
function readRangeSize(bytes: Uint8Array): number {
  return bytes[1] % 128 + bytes[2] * 128;
}

Deno.test("writeAnswer() tells the version, or the checks that failed", () => {
  const version = 0x065bfeda25e000;
  deepEqual(writeAnswer({ status: 1, version }), hex("08 01 12 0a 00065bfeda25e0000000"));
  deepEqual(writeAnswer({ status: 2, failedChecks: [0, 200] }), hex("08 02 22 03 00 c8 01"));
});

Deno.test("watchFrame() tells keys with a value or without", () => {
  const frame = watchFrame([entry, undefined]);
  deepEqual(frame, hex(`24 00 00 00 08 01 12 1c 08 01 12 18 ${entryHex} 12 02 08 01`));
  deepEqual(pingFrame(), hex("00000000"));
});

Deno.test("versionOf() knows the versionstamps that commits can have", () => {
  equal(versionOf(hex("00065bfeda25e0000000")), 0x065bfeda25e000);
  equal(versionOf(hex("00065bfeda25e0000001")), undefined);
  equal(versionOf(hex("ffffffffffffffff0000")), undefined);
});

Deno.test("readWrite() bounds the fields of the whole body, not only of each message", () => {
  // An enqueue of 8,000 bytes, with 4,000 empty keys.
  const enqueue = `1a c03e ${"1a00".repeat(4_000)}`;
  equal(readWrite(hex(enqueue.repeat(2))).enqueues.length, 2);
  throws(() => readWrite(hex(enqueue.repeat(17))), /body has more than 65536 fields/);
});
