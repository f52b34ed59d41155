/**
 * The ID under which an archive records its encryption key.
 *
 * @module
 */
import { hkdfSync } from "node:crypto";

/** On disk, in the header of every encrypted object. */
export const idSizeBytes = 4;

/** Returns the ID of a key as 8 hex digits. The key cannot be derived from it. */
export function keyIdOf(key: Uint8Array): string {
  return new Uint8Array(hkdfSync("sha256", key, "", "archive key id", idSizeBytes)).toHex();
}
