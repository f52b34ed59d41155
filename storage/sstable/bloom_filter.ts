/**
 * A bloom filter over the tree keys of an sstable: a negative answer is certain.
 *
 * ```
 * filter := probe count u8 | bits
 * ```
 *
 * A key has two 31-bit hashes a and b. Probe i checks bit (a + i * b) mod the bit count. Bit n is
 * bit n mod 8 of byte n / 8.
 *
 * Source: Kirsch and Mitzenmacher, "Less Hashing, Same Performance" (2006). The mixing steps are
 * those of MurmurHash3.
 *
 * @module
 */
import { MalformedBytesError } from "../env/mod.ts";

const probeCountMax = 30;

/** Keys that enter the filter between two pauses: about a millisecond. */
const keysPerStep = 16_384;

// The hashes of the last key: a get asks several tables for the same key.
let hashedKey = "";
let hashA = 0;
let hashB = 0;
hashKey("");

/** Hashes a key into `hashA` and `hashB`. On disk since format 1: never change. */
function hashKey(key: string): void {
  let a = 0x9747b28c;
  let b = 0x5bd1e995;
  for (let index = 0; index < key.length; index++) {
    const code = key.charCodeAt(index);
    a = Math.imul(a ^ code, 0xcc9e2d51);
    a ^= a >>> 15;
    b = Math.imul((b + code) | 0, 0x1b873593);
    b = (b << 13) | (b >>> 19);
  }
  a = mix(a ^ key.length);
  b = mix(b ^ a);
  hashedKey = key;
  // 31 bits stay a machine integer. The remainder of a larger number takes ten times as long.
  hashA = a >>> 1;
  // Odd, so that it shares no factor with most bit counts and the probes spread.
  hashB = (b >>> 1) | 1;
}

/** Returns a 31-bit hash of a key. It costs nothing after a filter was asked for the same key. */
export function hashOfKey(key: string): number {
  if (hashedKey !== key) hashKey(key);
  return hashA;
}

function mix(value: number): number {
  let mixed = value;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

/** Builds the filter of a table. */
export class BloomFilterBuilder {
  readonly #bitsPerKey: number;
  #hashes = new Int32Array(1_024);
  #keyCount = 0;

  /** @param bitsPerKey 10 bits give one false positive in a hundred. */
  constructor(bitsPerKey: number) {
    this.#bitsPerKey = bitsPerKey;
  }

  /** The size of the finished filter. */
  get sizeBytes(): number {
    return 1 + Math.max(8, Math.ceil(this.#keyCount * this.#bitsPerKey / 8));
  }

  /** Adds a key. The caller adds each key once. */
  add(key: string): void {
    const at = this.#keyCount * 2;
    if (at === this.#hashes.length) {
      const grown = new Int32Array(at * 2);
      grown.set(this.#hashes);
      this.#hashes = grown;
    }
    hashKey(key);
    this.#hashes[at] = hashA;
    this.#hashes[at + 1] = hashB;
    this.#keyCount++;
  }

  /**
   * Returns the bytes of the filter.
   *
   * @param pause Awaited after each step, because a large filter takes longer than requests may
   * wait.
   */
  async finish(pause?: () => Promise<void>): Promise<Uint8Array> {
    const filter = new Uint8Array(this.sizeBytes);
    // ln 2 probes per bit of a key give the fewest false positives.
    filter[0] = Math.min(probeCountMax, Math.max(1, Math.round(this.#bitsPerKey * 0.69)));
    for (let from = 0; from < this.#keyCount; from += keysPerStep) {
      this.#fill(filter, from, Math.min(from + keysPerStep, this.#keyCount));
      if (pause !== undefined) await pause();
    }
    return filter;
  }

  #fill(filter: Uint8Array, from: number, to: number): void {
    const probeCount = filter[0];
    const bitCount = (filter.length - 1) * 8;
    for (let index = from * 2; index < to * 2; index += 2) {
      let bit = this.#hashes[index] % bitCount;
      const step = this.#hashes[index + 1] % bitCount;
      for (let probe = 0; probe < probeCount; probe++) {
        filter[1 + (bit >>> 3)] |= 1 << (bit & 7);
        // Wraps around without a branch, which the processor could not predict.
        bit += step - bitCount;
        bit += (bit >> 31) & bitCount;
      }
    }
  }
}

/** A filter in memory. */
export class BloomFilter {
  readonly #bytes: Uint8Array;
  readonly #probeCount: number;
  readonly #bitCount: number;

  /** @param bytes Kept. @throws {MalformedBytesError} if they are no filter. */
  constructor(bytes: Uint8Array) {
    const isFilter = bytes.length > 1 && bytes.length <= 0x10000000 && bytes[0] >= 1 &&
      bytes[0] <= probeCountMax;
    if (!isFilter) throw new MalformedBytesError("The filter is malformed");
    this.#bytes = bytes;
    this.#probeCount = bytes[0];
    this.#bitCount = (bytes.length - 1) * 8;
  }

  get sizeBytes(): number {
    return this.#bytes.length;
  }

  /** Returns false if the key was never added. */
  mayContain(key: string): boolean {
    if (key !== hashedKey) hashKey(key);
    const bytes = this.#bytes;
    const bitCount = this.#bitCount;
    let bit = hashA % bitCount;
    const step = hashB % bitCount;
    for (let probe = this.#probeCount; probe > 0; probe--) {
      if ((bytes[1 + (bit >>> 3)] & (1 << (bit & 7))) === 0) return false;
      bit += step;
      if (bit >= bitCount) bit -= bitCount;
    }
    return true;
  }
}
