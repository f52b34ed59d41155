/**
 * The keys of encryption at rest, and the cipher of one file. A {@linkcode Disk} carries the ring;
 * each format encrypts its own units: blocks, bodies of frames, or a whole small file.
 *
 * ```
 * stamp := size of the id u8 | id | fingerprint 8 bytes | salt 16 bytes
 * unit  := ciphertext | tag 16 bytes | random part of the nonce 8 bytes
 * nonce := position in the file mod 2^32, u32 | random part
 * ```
 *
 * A file has a stamp, and a key of its own: made of a key of the ring, the salt and the file's name.
 * So a unit opens only in its file and at its position.
 *
 * Invariants:
 *
 *  1. A nonce rests on no state, which a crash or a copy of the folder could set back. Two units share
 *     key and nonce only if they were written to one place of one file, and then with a chance of 2^-64.
 *  2. A key is judged by the stamp alone, before any unit is read. The caller keeps stamp and units
 *     under its checksums, so damage and a wrong key are never taken for each other.
 *
 * Source: ChaCha20-Poly1305 (RFC 8439) and HKDF with SHA-256 (RFC 5869).
 *
 * @module
 */
import { createCipheriv, createDecipheriv, hkdfSync } from "node:crypto";
import { ByteReader, ByteWriter, MalformedBytesError } from "./bytes.ts";
import { invariant } from "./invariant.ts";
import type { Random } from "./random_seeded.ts";

// On disk since format 1.
const algorithm = "chacha20-poly1305";
const keySizeBytes = 32;
const fingerprintSizeBytes = 8;
const saltSizeBytes = 16;
const tagSizeBytes = 16;
const randomSizeBytes = 8;
const keyIdLengthMax = 32;

const cipherOptions = { authTagLength: tagSizeBytes };
const nonce = new Uint8Array(4 + randomSizeBytes);
const nonceView = new DataView(nonce.buffer);

/** Bytes that encryption adds to a unit. */
export const unitOverheadBytes: number = tagSizeBytes + randomSizeBytes;

/** The size of a stamp with the longest id. */
export const stampSizeBytesMax: number = 1 + keyIdLengthMax + fingerprintSizeBytes + saltSizeBytes;

/** Stands for the id of a key where bytes are not encrypted. */
export const noKeyId = "none";

/** A key of 32 bytes with its id. */
export interface NamedKey {
  readonly id: string;
  readonly bytes: Uint8Array;
}

/** A file is encrypted with a key that is not given. Nothing is wrong with the file. */
export class MissingKeyError extends Error {
  override readonly name = "MissingKeyError";
  readonly keyId: string;

  constructor(keyId: string, message: string) {
    super(message);
    this.keyId = keyId;
  }
}

/** Tells whether a text may be the id of a key: 1 to 32 letters, digits, `.`, `_` and `-`, but not `none`. */
export function isKeyId(text: string): boolean {
  return /^[\w.-]+$/.test(text) && text.length <= keyIdLengthMax && text !== noKeyId;
}

/** Keys by id. The first encrypts, all decrypt. */
export class KeyRing {
  readonly #keys: NamedKey[];
  readonly #random: Pick<Random, "bytes">;
  readonly #readAgain: (() => readonly NamedKey[]) | undefined;

  /**
   * @param options.random Makes salts and nonces: `secureRandom`, unless it is a simulation.
   * @param options.readAgain Returns the keys as they are given now, and never throws. It is asked for an
   * unknown id: a peer that was restarted first may send tables under a new key. Such a key only decrypts.
   */
  constructor(
    keys: readonly NamedKey[],
    options: { random: Pick<Random, "bytes">; readAgain?: () => readonly NamedKey[] },
  ) {
    const isSound = keys.every(({ id, bytes }) => isKeyId(id) && bytes.length === keySizeBytes);
    invariant(keys.length > 0 && isSound, "A ring has keys of 32 bytes, with ids");
    this.#keys = [...keys];
    this.#random = options.random;
    this.#readAgain = options.readAgain;
  }

  /** The id of the key that encrypts. */
  get firstId(): string {
    return this.#keys[0].id;
  }

  /** Returns all keys, the first one first. */
  list(): readonly NamedKey[] {
    return this.#keys;
  }

  /** Returns the cipher of a new file. @param name Tells the file from others, wherever it is moved. */
  newCipher(name: string): FileCipher {
    const salt = this.#random.bytes(saltSizeBytes);
    return new FileCipher(this.#keys[0], { salt, name, random: this.#random });
  }

  /**
   * Reads a stamp and returns the cipher of its file.
   *
   * @param file `name` is that of `newCipher`; `path` is for errors.
   * @throws {MissingKeyError} @throws {MalformedBytesError}
   */
  static cipherOf(
    ring: KeyRing | undefined,
    stamp: ByteReader,
    { name, path }: { readonly name: string; readonly path: string },
  ): FileCipher {
    const id = stamp.latin1(stamp.u8());
    const fingerprint = stamp.bytes(fingerprintSizeBytes).toHex();
    const salt = stamp.bytes(saltSizeBytes);
    if (!isKeyId(id)) throw new MalformedBytesError("The encryption header has no key ID");
    const missing = (state: string) =>
      new MissingKeyError(id, `Cannot read ${path}: it is encrypted with the key ${id}, ${state}`);
    if (ring === undefined) throw missing("and no key is given");
    const key = ring.#find(id);
    if (key === undefined) {
      throw missing(`but the configured keys are ${ring.#keys.map(({ id }) => id)}`);
    }
    if (fingerprintOf(key).toHex() !== fingerprint) {
      throw missing("but the configured key with that ID is different");
    }
    return new FileCipher(key, { salt, name, random: ring.#random });
  }

  #find(id: string): NamedKey | undefined {
    const known = this.#keys.find((key) => key.id === id);
    if (known !== undefined) return known;
    const added = this.#readAgain?.().find((key) => key.id === id);
    if (added !== undefined) this.#keys.push(added);
    return added;
  }
}

/** Encrypts and decrypts the units of one file. */
export class FileCipher {
  readonly keyId: string;
  /** To be stored in the file. It tells nothing about the key. */
  readonly stamp: Uint8Array;
  readonly #key: Uint8Array;
  readonly #random: Pick<Random, "bytes">;

  constructor(
    key: NamedKey,
    file: { salt: Uint8Array; name: string; random: Pick<Random, "bytes"> },
  ) {
    const stamp = new ByteWriter(stampSizeBytesMax);
    stamp.latin1Prefixed(key.id);
    stamp.bytes(fingerprintOf(key));
    stamp.bytes(file.salt);
    this.keyId = key.id;
    this.stamp = stamp.view();
    const purpose = `ankylo file ${file.name}`;
    this.#key = new Uint8Array(hkdfSync("sha256", key.bytes, file.salt, purpose, keySizeBytes));
    this.#random = file.random;
  }

  /** Turns the bytes of `out` from `start` on into a unit for a position of the file. */
  encrypt(out: ByteWriter, { start, position }: { start: number; position: number }): void {
    const random = this.#random.bytes(randomSizeBytes);
    const cipher = createCipheriv(algorithm, this.#key, nonceOf(position, random), cipherOptions);
    out.buffer.set(cipher.update(out.buffer.subarray(start, out.length)), start);
    cipher.final();
    out.bytes(cipher.getAuthTag());
    out.bytes(random);
  }

  /** Returns the content of a unit, owned by the caller; undefined if it was not written there. */
  decrypt(unit: Uint8Array, position: number): Uint8Array | undefined {
    const end = unit.length - unitOverheadBytes;
    if (end < 0) return undefined;
    const random = unit.subarray(end + tagSizeBytes);
    const cipher = createDecipheriv(algorithm, this.#key, nonceOf(position, random), cipherOptions);
    cipher.setAuthTag(unit.subarray(end, end + tagSizeBytes));
    const content = cipher.update(unit.subarray(0, end));
    try {
      cipher.final();
    } catch {
      return undefined;
    }
    // A plain array instead of a Buffer, so that readers always see the same kind of object.
    return new Uint8Array(content.buffer, content.byteOffset, content.length);
  }
}

/** Returns a stamp and one unit at position 0: the content of a small file, but for its checksum. */
export function encryptWhole(ring: KeyRing, name: string, content: Uint8Array): Uint8Array {
  const cipher = ring.newCipher(name);
  const out = new ByteWriter(cipher.stamp.length + content.length + unitOverheadBytes);
  out.bytes(cipher.stamp);
  out.bytes(content);
  cipher.encrypt(out, { start: cipher.stamp.length, position: 0 });
  return out.view();
}

/** Undoes {@linkcode encryptWhole}. @throws {MissingKeyError} @throws {MalformedBytesError} */
export function decryptWhole(
  ring: KeyRing | undefined,
  bytes: Uint8Array,
  file: { readonly name: string; readonly path: string },
): { readonly keyId: string; readonly content: Uint8Array } {
  const reader = new ByteReader(bytes);
  const cipher = KeyRing.cipherOf(ring, reader, file);
  const content = cipher.decrypt(reader.bytes(reader.remaining), 0);
  if (content === undefined) {
    throw new MalformedBytesError("The encrypted data failed authentication");
  }
  return { keyId: cipher.keyId, content };
}

/** Returns the sums of sizes by the id of their key. */
export function sumByKeyId(sizes: Iterable<readonly [string, number]>): Record<string, number> {
  const sums = new Map<string, number>();
  for (const [id, sizeBytes] of sizes) sums.set(id, (sums.get(id) ?? 0) + sizeBytes);
  return Object.fromEntries(sums);
}

function fingerprintOf(key: NamedKey): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", key.bytes, "", "ankylo key", fingerprintSizeBytes));
}

function nonceOf(position: number, random: Uint8Array): Uint8Array {
  nonceView.setUint32(0, position, true);
  nonce.set(random, 4);
  return nonce;
}
