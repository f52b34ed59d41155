/**
 * Keyed fingerprints, by which members compare secrets without sending them.
 *
 * They are stored in the meta group, and those of retired tokens in archives too. An operator may have chosen a weak
 * secret, so the function is a password hash.
 *
 * @module
 */
import { scryptSync } from "node:crypto";

/** Stored fingerprints depend on both. The cost is about two milliseconds. */
const sizeBytes = 16;
const scryptCost = 1_024;
const cachedCountMax = 65_536;

/** Computes each fingerprint once. */
export class Fingerprints {
  readonly #cache = new Map<string, string>();

  /** Returns the fingerprint of a secret in hex, or an empty string without a key. */
  of(secret: string, key: string | undefined): string {
    if (key === undefined) return "";
    if (this.#cache.size >= cachedCountMax) this.#cache.clear();
    return this.#cache.getOrInsertComputed(
      `${key} ${secret}`,
      () => scryptSync(secret, key, sizeBytes, { N: scryptCost }).toHex(),
    );
  }
}
