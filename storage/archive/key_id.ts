/**
 * The ID under which an archive records its encryption key.
 *
 * @module
 */
import { hkdfSync } from "node:crypto";

export const idSizeBytes = 4;

/** Returns the name of a key, in 8 hex digits. It tells nothing about the key. */
export function keyIdOf(key: Uint8Array): string {
  return new Uint8Array(hkdfSync("sha256", key, "", "archive key id", idSizeBytes)).toHex();
}
