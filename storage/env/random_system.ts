/**
 * The random numbers of the system, for secrets, salts and nonces.
 *
 * @module
 */
import type { Random } from "./random_seeded.ts";

/** Random bytes that nobody can foresee, up to 65,536 at a time. */
export const secureRandom: Pick<Random, "bytes"> = {
  bytes: (sizeBytes) => crypto.getRandomValues(new Uint8Array(sizeBytes)),
};

/** Returns a number that nobody can guess. */
export function seedFromHost(): number {
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  return (high >>> 11) * 2 ** 32 + low;
}
