/**
 * SHA-256 (FIPS 180-4) of short messages, truncated to 128 bits.
 *
 * Every write with an `Idempotency-Key` needs two digests. For a few hundred bytes, creating and collecting the native
 * hash objects of `node:crypto` costs more than the hashing. This code allocates only its result.
 *
 * @module
 */

/** Above this size, `node:crypto` is faster. */
export const shortSizeBytesMax = 512;
const blockSizeBytes = 64;
/** The padding is at least a marker byte and the length. */
const paddingSizeBytesMin = 9;

const primes = firstPrimes(64);
const initialState = Int32Array.from(primes.slice(0, 8), (prime) => fractionBits(Math.sqrt(prime)));
const roundConstants = Int32Array.from(primes, (prime) => fractionBits(Math.cbrt(prime)));

const message = new Uint8Array(shortSizeBytesMax + blockSizeBytes);
const view = new DataView(message.buffer);
const schedule = new Int32Array(64);
const state = new Int32Array(8);

/** Returns the digest of a text followed by bytes; undefined if they are too long, or the text is not ASCII. */
export function shortDigest(text: string, bytes: Uint8Array): Uint8Array | undefined {
  const sizeBytes = text.length + bytes.length;
  if (sizeBytes > shortSizeBytesMax) return undefined;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > 0x7f) return undefined;
    message[at] = code;
  }
  message.set(bytes, text.length);
  const end = Math.ceil((sizeBytes + paddingSizeBytesMin) / blockSizeBytes) * blockSizeBytes;
  message[sizeBytes] = 0x80;
  for (let at = sizeBytes + 1; at < end; at++) message[at] = 0;
  view.setUint32(end - 4, 8 * sizeBytes);

  state.set(initialState);
  for (let start = 0; start < end; start += blockSizeBytes) compressBlock(start);
  const digest = new Uint8Array(16);
  for (let at = 0; at < digest.length; at++) digest[at] = state[at >> 2] >>> (24 - 8 * (at & 3));
  return digest;
}

/** Section 6.2.2 of the standard, with its names for the working variables. */
function compressBlock(start: number): void {
  for (let t = 0; t < 16; t++) schedule[t] = view.getInt32(start + 4 * t);
  for (let t = 16; t < 64; t++) {
    const x = schedule[t - 15], y = schedule[t - 2];
    const sigma0 = rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3);
    const sigma1 = rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10);
    schedule[t] = sigma1 + schedule[t - 7] + sigma0 + schedule[t - 16];
  }
  let a = state[0], b = state[1], c = state[2], d = state[3];
  let e = state[4], f = state[5], g = state[6], h = state[7];
  for (let t = 0; t < 64; t++) {
    const sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    const sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    const t1 = (h + sum1 + ((e & f) ^ (~e & g)) + roundConstants[t] + schedule[t]) | 0;
    const t2 = (sum0 + ((a & b) ^ (a & c) ^ (b & c))) | 0;
    h = g;
    g = f;
    f = e;
    e = (d + t1) | 0;
    d = c;
    c = b;
    b = a;
    a = (t1 + t2) | 0;
  }
  state[0] += a;
  state[1] += b;
  state[2] += c;
  state[3] += d;
  state[4] += e;
  state[5] += f;
  state[6] += g;
  state[7] += h;
}

function rotate(word: number, count: number): number {
  return (word >>> count) | (word << (32 - count));
}

/** Returns the first 32 bits of the fractional part. */
function fractionBits(value: number): number {
  return Math.floor(value % 1 * 2 ** 32);
}

function firstPrimes(count: number): number[] {
  const found: number[] = [];
  for (let number = 2; found.length < count; number++) {
    if (found.every((prime) => number % prime !== 0)) found.push(number);
  }
  return found;
}
