/**
 * Searches the bytes of JSON without validating them. `sharding/shard/patches/json_scan.ts` validates bytes, and
 * `storage/env/json_text.ts` scans text.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";

const [space] = latin1Bytes(" ");

/** Tells whether some bytes include one below a space, such as a line break. It tests four at a time. */
export function hasControl(view: DataView, start: number, end: number): boolean {
  let found = 0;
  let at = start;
  for (; at + 4 <= end; at += 4) {
    const word = view.getInt32(at);
    found |= (word - 0x2020_2020) & ~word & 0x8080_8080;
  }
  for (; at < end; at++) if (view.getUint8(at) < space) return true;
  return found !== 0;
}
