import { deepEqual, equal, notEqual, throws } from "node:assert/strict";
import {
  ByteReader,
  ByteWriter,
  decryptWhole,
  encryptWhole,
  type FileCipher,
  isKeyId,
  KeyRing,
  latin1Bytes,
  MalformedBytesError,
  MissingKeyError,
  type NamedKey,
  secureRandom,
  sumByKeyId,
} from "../../../storage/env/mod.ts";
import { forgedRing, keyOf, ringOf } from "../../support/storage/key_fixture.ts";

const file = { name: "STATE", path: "d/STATE" };
const content = latin1Bytes("a secret");

function unitOf(cipher: FileCipher, position: number): Uint8Array {
  const out = new ByteWriter();
  out.bytes(content);
  cipher.encrypt(out, { start: 0, position });
  return out.copy();
}

Deno.test("the first key of a ring encrypts, and all decrypt", () => {
  const ring = ringOf("new", "old");
  const read = (writer: KeyRing) =>
    decryptWhole(ring, encryptWhole(writer, "STATE", content), file);
  deepEqual(read(ring), { keyId: "new", content });
  deepEqual(read(ringOf("old")), { keyId: "old", content });
});

Deno.test("a key that is missing, or has other bytes, is named by its id", () => {
  const bytes = encryptWhole(ringOf("old"), "STATE", content);
  for (
    const [ring, state] of [
      [undefined, "and no key is given"],
      [ringOf("a", "b"), "but the configured keys are a,b"],
      [forgedRing("old"), "but the configured key with that ID is different"],
    ] as const
  ) {
    const message = `Cannot read d/STATE: it is encrypted with the key old, ${state}`;
    throws(() => decryptWhole(ring, bytes, file), new MissingKeyError("old", message));
  }
});

Deno.test("a ring reads its keys again for an unknown id, and goes on encrypting with its first", () => {
  let given: NamedKey[] = [];
  const ring = new KeyRing([keyOf("old")], { random: secureRandom, readAgain: () => given });
  const bytes = encryptWhole(ringOf("new"), "STATE", content);
  throws(() => decryptWhole(ring, bytes, file), MissingKeyError);
  given = [keyOf("new"), keyOf("old")];
  deepEqual(decryptWhole(ring, bytes, file).content, content);
  deepEqual(ring.list().map(({ id }) => id), ["old", "new"]);
  equal(ring.newCipher("other").keyId, "old");
});

Deno.test("FileCipher.decrypt() finds every flipped byte and every cut", () => {
  const cipher = ringOf("a").newCipher("table 1");
  const unit = unitOf(cipher, 64);
  deepEqual(cipher.decrypt(unit, 64), content);
  for (let at = 0; at < unit.length; at++) {
    equal(cipher.decrypt(unit.with(at, unit[at] ^ 1), 64), undefined, `flip at ${at}`);
    equal(cipher.decrypt(unit.subarray(0, at), 64), undefined, `cut at ${at}`);
  }
});

Deno.test("a unit opens only in its file and at its position", () => {
  const ring = ringOf("a");
  const cipher = ring.newCipher("table 1");
  const unit = unitOf(cipher, 64);
  const again = (name: string) =>
    KeyRing.cipherOf(ring, new ByteReader(cipher.stamp), { name, path: name });
  deepEqual(again("table 1").decrypt(unit, 64), content);
  equal(again("table 1").decrypt(unit, 80), undefined);
  equal(again("table 2").decrypt(unit, 64), undefined);
  equal(ring.newCipher("table 1").decrypt(unit, 64), undefined);
  const whole = encryptWhole(ring, "NOTE", content);
  throws(() => decryptWhole(ring, whole, file), MalformedBytesError);
});

Deno.test("one content at one place gives other bytes each time", () => {
  const cipher = new KeyRing([keyOf("a")], { random: secureRandom }).newCipher("table 1");
  notEqual(unitOf(cipher, 0).toHex().slice(0, 16), unitOf(cipher, 0).toHex().slice(0, 16));
});

Deno.test("isKeyId() takes short plain names, but not none", () => {
  deepEqual(["k1", "2026-12.a_b", "x".repeat(32)].map(isKeyId), [true, true, true]);
  deepEqual(["", "none", "?", "a:b", "a b", "ä", "a\n", "x".repeat(33)].filter(isKeyId), []);
});

Deno.test("sumByKeyId() adds up sizes, whatever the id", () => {
  const sums = sumByKeyId([["a", 1], ["constructor", 2], ["a", 4]]);
  deepEqual(sums, { a: 5, constructor: 2 });
});
