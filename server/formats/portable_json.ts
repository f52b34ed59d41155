/**
 * Finds valid JSON that common parsers reject, so that one stored document cannot make a whole response unreadable.
 *
 * RFC 8259 allows unpaired surrogates, any depth and any number, but lets parsers refuse them (sections 8.2 and 9).
 *
 * @module
 */
import { latin1Decode } from "../../storage/env/mod.ts";

/** Leaves room for the levels of a response below 100, the default limit of Ruby's parser. */
export const portableDepthMax = 90;

/** A number without an exponent needs at least this many digits to overflow a double. */
const overflowDigitCount = 309;
const quote = 0x22;
const backslash = 0x5c;
const zero = 0x30;
const nine = 0x39;
const point = 0x2e;
const plus = 0x2b;
const minus = 0x2d;
const letterE = 0x65;
const letterU = 0x75;
const opening = 0x7b;
const closing = 0x7d;
/** Turns capital letters into small ones, and brackets into braces. */
const caseBit = 0x20;

/** Returns what common parsers reject in valid JSON, for a message; undefined if there is nothing. */
export function unportablePart(json: Uint8Array): string | undefined {
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === quote) {
      at = closingQuote(json, at + 1);
      if (at < 0) return "an unpaired surrogate";
    } else if (byte >= zero && byte <= nine) {
      at = lastDigit(json, at);
      if (at < 0) return "a number beyond the range of a double";
    } else if ((byte | caseBit) === closing) depth--;
    else if ((byte | caseBit) === opening && ++depth > portableDepthMax) {
      return `more than ${portableDepthMax} levels of nesting`;
    }
  }
  return undefined;
}

/** As `JSON.stringify`, but replaces unpaired surrogates with U+FFFD. It is for messages and labels, not stored values. */
export function wellFormedJson(value: object): string {
  const json = JSON.stringify(value);
  // `JSON.stringify` escapes a surrogate only if it is unpaired.
  if (!json.includes("\\ud")) return json;
  return json.replace(/\\(?:\\|ud[89a-f]..)/g, (escape) => escape === "\\\\" ? escape : "\ufffd");
}

/** Returns the end of the string whose content begins at `start`, or -1 if it has an unpaired surrogate. */
function closingQuote(json: Uint8Array, start: number): number {
  let at = start;
  for (; at < json.length; at++) {
    const byte = json[at];
    if (byte === quote) break;
    if (byte !== backslash) continue;
    const half = surrogateAt(json, at);
    if (half === "low" || (half === "high" && surrogateAt(json, at + 6) !== "low")) return -1;
    at += half === "high" ? 11 : 1;
  }
  return at;
}

function surrogateAt(json: Uint8Array, at: number): "high" | "low" | undefined {
  if (json[at] !== backslash || json[at + 1] !== letterU) return undefined;
  if ((json[at + 2] | caseBit) !== 0x64) return undefined;
  const digit = json[at + 3] | caseBit;
  // From \ud800 to \udbff, and from \udc00 on.
  return digit < 0x38 ? undefined : digit < 0x63 ? "high" : "low";
}

/** Returns the last position of the number that begins at `start`, or -1 if the number overflows a double. */
function lastDigit(json: Uint8Array, start: number): number {
  let end = start + 1;
  let hasExponent = false;
  for (; end < json.length; end++) {
    const byte = json[end];
    if ((byte >= zero && byte <= nine) || byte === point) continue;
    if ((byte | caseBit) === letterE) hasExponent = true;
    else if (byte !== plus && byte !== minus) break;
  }
  const mayOverflow = hasExponent || end - start >= overflowDigitCount;
  return mayOverflow && Number(latin1Decode(json, start, end)) === Infinity ? -1 : end - 1;
}
