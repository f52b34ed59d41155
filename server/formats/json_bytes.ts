/**
 * Searches the bytes of JSON without validating them. `sharding/shard/documents/json_grammar.ts` validates bytes, and
 * `storage/env/json_text.ts` scans text.
 *
 * Each search tests four bytes at a time, so three spaces must follow the end. `(word - ones) & ~word` has the high
 * bit set in each zero byte, and in no byte if there is none. Source: Warren, "Hacker's Delight", section 6-1.
 *
 * @module
 */
import { portableDepthMax } from "./portable_json.ts";

/** Four spaces, to write after the bytes that are searched. */
export const spaces = 0x2020_2020;
const ones = 0x0101_0101;
const highBits = 0x8080_8080 | 0;
const quotes = 0x2222_2222;
const backslashes = 0x5c5c_5c5c;

/** Tells whether bytes are ASCII that a JSON string can hold without escapes. */
export function isPlainText(view: DataView, start: number, end: number): boolean {
  let found = 0;
  for (let at = start; at < end; at += 4) {
    const word = view.getInt32(at, true);
    found |= word | (word - spaces) | ((word ^ quotes) - ones) | ((word ^ backslashes) - ones);
  }
  return (found & highBits) === 0;
}

/**
 * Returns `control` if JSON has a byte below a space, such as a line break. Otherwise returns `portable` only if
 * `unportablePart` would find nothing, provided that the JSON is valid.
 */
export function classifyJson(
  view: DataView,
  start: number,
  end: number,
): "control" | "portable" | "unknown" {
  // Shorter JSON has no room for too many levels or digits. That leaves escapes and exponents.
  if (end - start > 2 * portableDepthMax) {
    return hasControl(view, start, end) ? "control" : "unknown";
  }
  let controls = 0;
  let suspects = 0;
  let digitsBefore = 0;
  for (let at = start; at < end; at += 4) {
    const word = view.getInt32(at, true);
    // Bytes from 0x30 to 0x3f count as digits.
    const digits = zeroBytes((word & 0xf0f0_f0f0) ^ 0x3030_3030);
    const lettersE = zeroBytes((word | spaces) ^ 0x6565_6565);
    controls |= (word - spaces) & ~word;
    suspects |= zeroBytes(word ^ backslashes) | (lettersE & (digits << 8 | digitsBefore >>> 24));
    digitsBefore = digits;
  }
  if ((controls & highBits) !== 0) return "control";
  return (suspects & highBits) === 0 ? "portable" : "unknown";
}

function hasControl(view: DataView, start: number, end: number): boolean {
  let found = 0;
  for (let at = start; at < end; at += 4) {
    const word = view.getInt32(at, true);
    found |= (word - spaces) & ~word;
  }
  return (found & highBits) !== 0;
}

function zeroBytes(word: number): number {
  return (word - ones) & ~word;
}
