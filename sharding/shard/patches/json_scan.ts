/**
 * Validates JSON as bytes, and finds where its values end.
 *
 * Replicas apply patches with it, so what it accepts must never change.
 *
 * @module
 */
import { latin1Bytes, latin1Decode } from "../../../storage/env/definitions.ts";
import { utf8Text } from "../documents/fields.ts";

/** Punctuation of JSON. */
export const Mark = {
  quote: 0x22,
  comma: 0x2c,
  colon: 0x3a,
  arrayStart: 0x5b,
  backslash: 0x5c,
  arrayEnd: 0x5d,
  objectStart: 0x7b,
  objectEnd: 0x7d,
} as const;

/** The JSON text of one value, without the white space around it. */
export interface Span {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

const invalid = -1;
const tooDeep = -2;
const [zero, nine, minus, plus, point, smallE, largeE, smallU] = latin1Bytes("09-+.eEu");
const words = ["true", "false", "null"].map(latin1Bytes);
const escapes = new Set(latin1Bytes('"\\/bfnrt'));
const hexDigits = new Set(latin1Bytes("0123456789abcdefABCDEF"));
const isPlain = Uint8Array.from(
  { length: 256 },
  (_, byte) =>
    Number(byte >= 0x20 && byte < 0x80 && byte !== Mark.quote && byte !== Mark.backslash),
);

/** Returns the value in a JSON text, which may start with a BOM, or what is wrong with the text. */
export function scanJson(bytes: Uint8Array, depthMax: number): Span | "invalid" | "too_deep" {
  const hasMark = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf;
  const start = spaceEnd(bytes, hasMark ? 3 : 0);
  const end = checkedEnd(bytes, start, depthMax);
  if (end === tooDeep) return "too_deep";
  return end < 0 || spaceEnd(bytes, end) < bytes.length ? "invalid" : { bytes, start, end };
}

/** Returns whether no value in a span is inside more than `depthMax` arrays and objects. */
export function fitsDepth({ bytes, start }: Span, depthMax: number): boolean {
  return checkedEnd(bytes, start, depthMax) >= 0;
}

/** Returns the first position from `start` on that is not white space. */
export function spaceEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  for (; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte > 0x20 || (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09)) break;
  }
  return at;
}

/** Returns the end of the value that starts at a position of valid JSON. */
export function valueEnd(bytes: Uint8Array, start: number): number {
  return checkedEnd(bytes, start, Infinity);
}

/** Returns whether a value is a number. */
export function isNumber({ bytes, start }: Span): boolean {
  return bytes[start] === minus || isDigit(bytes[start]);
}

/** Returns the end of the ASCII that a string can hold without escapes. */
export function plainEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isPlain[bytes[at]] === 1) at++;
  return at;
}

/** Returns the text that a JSON string stands for. */
export function stringOf({ bytes, start, end }: Span): string {
  const at = plainEnd(bytes, start + 1);
  if (at === end - 1) return latin1Decode(bytes, start + 1, at);
  return JSON.parse(utf8Text(bytes.subarray(start, end)) ?? "");
}

/**
 * Returns the value of an object's member, the last one if the name is repeated. Allocates nothing for the others.
 *
 * @param onRepeat Called if the name is repeated.
 */
export function memberOf(
  { bytes, start }: Span,
  name: string,
  onRepeat?: () => void,
): Span | undefined {
  if (bytes[start] !== Mark.objectStart) return undefined;
  let found: Span | undefined;
  for (let at = spaceEnd(bytes, start + 1); bytes[at] === Mark.quote;) {
    const nameEnd = stringEnd(bytes, at);
    const valueStart = spaceEnd(bytes, spaceEnd(bytes, nameEnd) + 1);
    const end = valueEnd(bytes, valueStart);
    if (isName(bytes, at, nameEnd, name)) {
      if (found !== undefined) onRepeat?.();
      found = { bytes, start: valueStart, end };
    }
    at = spaceEnd(bytes, end);
    if (bytes[at] === Mark.comma) at = spaceEnd(bytes, at + 1);
  }
  return found;
}

/** Returns a copy of a value without white space between its tokens. */
export function compacted({ bytes, start, end }: Span): Uint8Array {
  const out = new Uint8Array(end - start);
  let length = 0;
  for (let at = start; at < end; at = spaceEnd(bytes, at)) {
    const tokenEnd = bytes[at] === Mark.quote ? stringEnd(bytes, at) : at + 1;
    while (at < tokenEnd) out[length++] = bytes[at++];
  }
  return length === out.length ? out : out.slice(0, length);
}

function isName(bytes: Uint8Array, start: number, end: number, name: string): boolean {
  for (let at = start + 1; at < end - 1; at++) {
    if (isPlain[bytes[at]] === 0) return stringOf({ bytes, start, end }) === name;
    if (bytes[at] !== name.charCodeAt(at - start - 1)) return false;
  }
  return end - start - 2 === name.length;
}

// Each function below returns the position after a part of JSON, or a negative number if it is not valid.

/** Validates the value at a position, in which nothing may be inside more than `depthLeft` arrays and objects. */
export function checkedEnd(bytes: Uint8Array, start: number, depthLeft: number): number {
  if (depthLeft < 0) return tooDeep;
  const first = bytes[start];
  if (first === Mark.quote) return stringEnd(bytes, start);
  if (first === Mark.objectStart || first === Mark.arrayStart) {
    return containerEnd(bytes, start, depthLeft - 1);
  }
  return first <= nine ? numberEnd(bytes, start) : wordEnd(bytes, start);
}

function containerEnd(bytes: Uint8Array, start: number, depthLeft: number): number {
  const isObject = bytes[start] === Mark.objectStart;
  const closing = isObject ? Mark.objectEnd : Mark.arrayEnd;
  let at = spaceEnd(bytes, start + 1);
  if (bytes[at] === closing) return at + 1;
  for (;; at = spaceEnd(bytes, at + 1)) {
    if (isObject) {
      at = bytes[at] === Mark.quote ? stringEnd(bytes, at) : invalid;
      if (at < 0) return at;
      at = spaceEnd(bytes, at);
      if (bytes[at] !== Mark.colon) return invalid;
      at = spaceEnd(bytes, at + 1);
    }
    at = checkedEnd(bytes, at, depthLeft);
    if (at < 0) return at;
    at = spaceEnd(bytes, at);
    if (bytes[at] !== Mark.comma) return bytes[at] === closing ? at + 1 : invalid;
  }
}

function stringEnd(bytes: Uint8Array, start: number): number {
  for (let at = start + 1; at < bytes.length;) {
    const byte = bytes[at];
    if (isPlain[byte] === 1) at++;
    else if (byte === Mark.quote) return at + 1;
    else {
      at = byte === Mark.backslash ? escapeEnd(bytes, at) : characterEnd(bytes, at);
      if (at < 0) return at;
    }
  }
  return invalid;
}

function escapeEnd(bytes: Uint8Array, start: number): number {
  if (escapes.has(bytes[start + 1])) return start + 2;
  if (bytes[start + 1] !== smallU) return invalid;
  for (let at = start + 2; at < start + 6; at++) if (!hexDigits.has(bytes[at])) return invalid;
  return start + 6;
}

/** A multi-byte character of UTF-8: not overlong, not a surrogate, and at most U+10FFFF. */
function characterEnd(bytes: Uint8Array, start: number): number {
  const first = bytes[start];
  if (first < 0xc2 || first > 0xf4) return invalid;
  const end = start + (first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4);
  const lowest = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
  const highest = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
  if (bytes[start + 1] < lowest || bytes[start + 1] > highest) return invalid;
  for (let at = start + 1; at < end; at++) if ((bytes[at] & 0xc0) !== 0x80) return invalid;
  return end;
}

export function numberEnd(bytes: Uint8Array, start: number): number {
  let at = bytes[start] === minus ? start + 1 : start;
  at = bytes[at] === zero ? at + 1 : digitsEnd(bytes, at);
  if (at >= 0 && bytes[at] === point) at = digitsEnd(bytes, at + 1);
  if (at < 0 || (bytes[at] !== smallE && bytes[at] !== largeE)) return at;
  return digitsEnd(bytes, bytes[at + 1] === plus || bytes[at + 1] === minus ? at + 2 : at + 1);
}

function digitsEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isDigit(bytes[at])) at++;
  return at > start ? at : invalid;
}

function isDigit(byte: number): boolean {
  return byte >= zero && byte <= nine;
}

function wordEnd(bytes: Uint8Array, start: number): number {
  for (const word of words) {
    let length = 0;
    while (length < word.length && bytes[start + length] === word[length]) length++;
    if (length === word.length) return start + length;
  }
  return invalid;
}
