import { equal } from "node:assert/strict";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { dueOf, expiringKeyOf, expiryOf } from "../../../storage/mvcc/expiry.ts";

const flag = 0x40;
const expiring = Uint8Array.of(9, 0x41, 2, 1, 0, 0, 0, 0, 0, 0, 9);

Deno.test("expiryOf() reads the eight bytes after a first byte with the flag", () => {
  equal(expiryOf("ka", EntryKind.value, expiring, 1, 11, flag), 258);
  equal(expiryOf("ka", EntryKind.value, expiring, 1, 10, flag), 258);
});

const staying = [
  { name: "a table without a flag", key: "ka", kind: EntryKind.value, end: 11, flag: undefined },
  { name: "a value without the flag", key: "ka", kind: EntryKind.value, end: 11, flag: 0x80 },
  { name: "a value that is too short", key: "ka", kind: EntryKind.value, end: 9, flag },
  { name: "a tombstone", key: "ka", kind: EntryKind.tombstone, end: 11, flag },
  { name: "another key space", key: "ca", kind: EntryKind.value, end: 11, flag },
];
for (const { name, key, kind, end, flag } of staying) {
  Deno.test(`expiryOf() is Infinity for ${name}`, () => {
    equal(expiryOf(key, kind, expiring, 1, end, flag), Infinity);
  });
}

Deno.test("dueOf() reads eight big-endian bytes, and returns Infinity for a short key", () => {
  equal(dueOf("e\0\x06\x60\x8b\x01\x5f\x30\0ka"), 1_795_000_000_000_000);
  equal(dueOf("e\0\0\0\0\0\0\x01\x02"), 258);
  equal(dueOf("e\0\0\0\0\0\0\0"), Infinity);
});

Deno.test("expiringKeyOf() finds the value that an entry of the index is for", () => {
  equal(expiringKeyOf("e12345678apple"), "kapple");
});
