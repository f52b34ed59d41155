/**
 * Derives the IDs of root tokens that have no name.
 *
 * An ID is a truncated HMAC-SHA256 of the token under `token name SECRET`. Leases, idempotency records and key history
 * store it, so the formula never changes. It is keyed because clients see IDs, and could test guesses against them.
 *
 * The *naming key* is the pair of SHA-256 states after HMAC's inner and outer key blocks (RFC 2104, section 4). It yields
 * the same IDs as the secret, but does not reveal it, so a cluster can store and archive it. The runtime cannot export
 * or resume a hash state, hence the compression function here (FIPS 180-4).
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { AccessToken } from "../../config/credentials.ts";

/** Begins each derived ID. */
export const derivedIdPrefix = "file-";

const blockSizeBytes = 64;
const stateSizeBytes = 32;
const encoder = new TextEncoder();
const primes = firstPrimes(64);
const initialState = bytesOf(primes.slice(0, 8).map((prime) => fractionBits(Math.sqrt(prime))));
const roundConstants = primes.map((prime) => fractionBits(Math.cbrt(prime)));

/** Returns the naming key of a secret, as 128 hex digits. On disk and in archives. */
export function namingKeyOf(secret: string): string {
  const text = encoder.encode(`token name ${secret}`);
  const block = new Uint8Array(blockSizeBytes);
  block.set(text.length > blockSizeBytes ? createHash("sha256").update(text).digest() : text);
  return [0x36, 0x5c]
    .map((pad) => compress(initialState, block.map((byte) => byte ^ pad)).toHex()).join("");
}

/** Gives each unnamed token its ID as a name. */
export function withNames(
  tokens: readonly AccessToken[],
  namingKey: string,
): readonly AccessToken[] {
  const states = Uint8Array.fromHex(namingKey);
  return tokens.map((one) => {
    if (one.name !== "") return one;
    const inner = finishHash(states.subarray(0, stateSizeBytes), encoder.encode(one.token));
    const digest = finishHash(states.subarray(stateSizeBytes), inner);
    return { ...one, name: derivedIdPrefix + digest.toHex().slice(0, 12) };
  });
}

/** Hashes the rest of a message whose first block has led to `state`. */
function finishHash(state: Uint8Array, rest: Uint8Array): Uint8Array {
  const padded = new Uint8Array(Math.ceil((rest.length + 9) / blockSizeBytes) * blockSizeBytes);
  padded.set(rest);
  padded[rest.length] = 0x80;
  new DataView(padded.buffer).setUint32(padded.length - 4, 8 * (blockSizeBytes + rest.length));
  for (let start = 0; start < padded.length; start += blockSizeBytes) {
    state = compress(state, padded.subarray(start, start + blockSizeBytes));
  }
  return state;
}

function compress(state: Uint8Array, block: Uint8Array): Uint8Array {
  const schedule = wordsOf(block);
  while (schedule.length < roundConstants.length) {
    const [w, x, y, z] = [16, 15, 7, 2].map((back) => schedule[schedule.length - back]);
    const sigma0 = rotate(x, 7) ^ rotate(x, 18) ^ x >>> 3;
    const sigma1 = rotate(z, 17) ^ rotate(z, 19) ^ z >>> 10;
    schedule.push(w + sigma0 + y + sigma1 | 0);
  }
  const before = wordsOf(state);
  const after = schedule.reduce(([a, b, c, d, e, f, g, h], word, round) => {
    const first = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + (e & f ^ ~e & g) +
      roundConstants[round] + word;
    const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + (a & b ^ a & c ^ b & c);
    return [first + second | 0, a, b, c, d + first | 0, e, f, g];
  }, before);
  return bytesOf(after.map((word, index) => word + before[index]));
}

function rotate(word: number, bitCount: number): number {
  return word >>> bitCount | word << 32 - bitCount;
}

function wordsOf(bytes: Uint8Array): number[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return Array.from({ length: bytes.length / 4 }, (_, index) => view.getInt32(4 * index));
}

function bytesOf(words: readonly number[]): Uint8Array {
  return Uint8Array.from(words.flatMap((word) => [word >>> 24, word >>> 16, word >>> 8, word]));
}

function fractionBits(root: number): number {
  return root % 1 * 2 ** 32 | 0;
}

function firstPrimes(count: number): number[] {
  const found: number[] = [];
  for (let next = 2; found.length < count; next++) {
    if (found.every((prime) => next % prime !== 0)) found.push(next);
  }
  return found;
}
