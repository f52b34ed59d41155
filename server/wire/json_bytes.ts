/**
 * Scans JSON as bytes, where decoding it first would cost more than the scan. `storage/env/json_text.ts` scans text.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";

const [quote, backslash, smallU, comma, colon, space] = latin1Bytes('"\\u,: ');
const [openingBrace, closingBrace, openingBracket, closingBracket] = latin1Bytes("{}[]");
const [zero, nine, minus, plus, point, smallE, largeE] = latin1Bytes("09-+.eE");
const words = ["true", "false", "null"].map(latin1Bytes);
const escaped = new Set(latin1Bytes('"\\/bfnrt'));
const hexDigits = new Set(latin1Bytes("0123456789abcdefABCDEF"));
const isPlain = Uint8Array.from(
  { length: 256 },
  (_, byte) => Number(byte >= space && byte < 0x80 && byte !== quote && byte !== backslash),
);
const depthMax = 32;

/** Finds the arrays directly inside the outermost value. It does not validate. */
export class ArrayScanner {
  /** For each array: the positions of its opening bracket, of some of its commas, and of its end. */
  readonly arrays: number[][] = [];
  readonly #bytes: Uint8Array;
  readonly #stepSizeBytes: number;
  #cuts: number[] | undefined;
  #position = 0;
  #depth = 0;

  constructor(bytes: Uint8Array, stepSizeBytes: number) {
    this.#bytes = bytes;
    this.#stepSizeBytes = stepSizeBytes;
  }

  /** Scans one step. Returns false at the end. */
  advance(): boolean {
    const bytes = this.#bytes;
    let at = this.#position;
    for (const end = Math.min(bytes.length, at + this.#stepSizeBytes); at < end; at++) {
      const byte = bytes[at];
      if (byte === quote) {
        while (++at < bytes.length && bytes[at] !== quote) if (bytes[at] === backslash) at++;
      } else if (byte === openingBrace || byte === openingBracket) {
        if (++this.#depth === 2) this.#cuts = byte === openingBracket ? [at] : undefined;
      } else if (byte === closingBrace || byte === closingBracket) {
        if (this.#depth-- === 2 && this.#cuts !== undefined) this.arrays.push([...this.#cuts, at]);
      } else if (byte === comma && this.#depth === 2 && this.#cuts !== undefined) {
        if (at - this.#cuts[this.#cuts.length - 1] >= this.#stepSizeBytes) this.#cuts.push(at);
      }
    }
    this.#position = at;
    return at < bytes.length;
  }
}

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

// The functions below validate a part of JSON, and return the position after it or -1. They do not check bounds, so
// a zero byte must follow the JSON.

/** ASCII that a string holds without escapes. */
export function plainEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isPlain[bytes[at]] === 1) at++;
  return at;
}

/** A value with the spaces around it. Other white space and deep nesting do not pass. */
export function valueEnd(bytes: Uint8Array, start: number, depth: number): number {
  const at = spacesEnd(bytes, start);
  const first = bytes[at];
  const end = first === quote
    ? textEnd(bytes, at)
    : first === openingBrace || first === openingBracket
    ? membersEnd(bytes, at, depth + 1)
    : first <= nine
    ? numberEnd(bytes, at)
    : wordEnd(bytes, at);
  return end < 0 ? end : spacesEnd(bytes, end);
}

function membersEnd(bytes: Uint8Array, start: number, depth: number): number {
  if (depth > depthMax) return -1;
  const isObject = bytes[start] === openingBrace;
  const closing = isObject ? closingBrace : closingBracket;
  let at = spacesEnd(bytes, start + 1);
  if (bytes[at] === closing) return at + 1;
  for (;; at++) {
    if (isObject) {
      at = textEnd(bytes, spacesEnd(bytes, at));
      if (at < 0) return at;
      at = spacesEnd(bytes, at);
      if (bytes[at++] !== colon) return -1;
    }
    at = valueEnd(bytes, at, depth);
    if (at < 0) return at;
    if (bytes[at] !== comma) return bytes[at] === closing ? at + 1 : -1;
  }
}

function textEnd(bytes: Uint8Array, start: number): number {
  if (bytes[start] !== quote) return -1;
  for (let at = start + 1;; at++) {
    const byte = bytes[at];
    if (byte === quote) return at + 1;
    if (byte < space) return -1;
    if (byte !== backslash) continue;
    if (escaped.has(bytes[++at])) continue;
    if (bytes[at] !== smallU) return -1;
    for (let count = 0; count < 4; count++) if (!hexDigits.has(bytes[++at])) return -1;
  }
}

function numberEnd(bytes: Uint8Array, start: number): number {
  let at = bytes[start] === minus ? start + 1 : start;
  at = bytes[at] === zero ? at + 1 : digitsEnd(bytes, at);
  if (at >= 0 && bytes[at] === point) at = digitsEnd(bytes, at + 1);
  if (at < 0 || (bytes[at] !== smallE && bytes[at] !== largeE)) return at;
  return digitsEnd(bytes, bytes[at + 1] === plus || bytes[at + 1] === minus ? at + 2 : at + 1);
}

function digitsEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (bytes[at] >= zero && bytes[at] <= nine) at++;
  return at > start ? at : -1;
}

function wordEnd(bytes: Uint8Array, start: number): number {
  const found = words.find((word) => word.every((byte, at) => bytes[start + at] === byte));
  return found === undefined ? -1 : start + found.length;
}

function spacesEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (bytes[at] === space) at++;
  return at;
}
