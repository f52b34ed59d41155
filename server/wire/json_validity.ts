/**
 * Tells whether bytes are JSON in UTF-8, without building the value.
 *
 * @module
 */
import { finishSteps, type Steps } from "../../storage/env/mod.ts";
import { Mark, scanJson, spaceEnd, valueEnd } from "../node/mod.ts";

/** A text of this size is scanned at once. A larger one is scanned in steps of this size. */
export const jsonStepSizeBytes = 262_144;
/** The scanner of patches is recursive. */
const recursionDepthMax = 128;

/** Returns whether a short text is valid. */
export function isValidJson(bytes: Uint8Array): boolean {
  const found = scanJson(bytes, recursionDepthMax);
  return found === "too_deep" ? finishSteps(isValidJsonInSteps(bytes)) : found !== "invalid";
}

/** Returns whether a text of any size and depth is valid. */
export function* isValidJsonInSteps(bytes: Uint8Array): Steps<boolean> {
  const scanner = new Scanner(bytes);
  for (;;) {
    const isValid = scanner.advance(jsonStepSizeBytes);
    if (isValid !== undefined) return isValid;
    yield;
  }
}

/** Returns the first byte of the value in a JSON text. */
export function firstJsonByteOf(bytes: Uint8Array): number | undefined {
  return bytes.at(startOf(bytes));
}

function startOf(bytes: Uint8Array): number {
  const hasByteOrderMark = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf;
  return spaceEnd(bytes, hasByteOrderMark ? 3 : 0);
}

/** A scan that can pause before any value. */
class Scanner {
  readonly #bytes: Uint8Array;
  /** The closing bracket of each open array and object. */
  #closers = new Uint8Array(64);
  #depth = 0;
  #at: number;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#at = startOf(bytes);
  }

  /** Scans about `sizeBytes`. Returns whether the text is valid, or undefined if that is not known yet. */
  advance(sizeBytes: number): boolean | undefined {
    const bytes = this.#bytes;
    let at = this.#at;
    for (const end = at + sizeBytes; at < end;) {
      if (this.#closer === Mark.objectEnd) at = memberValueStart(bytes, at);
      if (at < 0 || at >= bytes.length) return false;
      if (bytes[at] === Mark.objectStart || bytes[at] === Mark.arrayStart) {
        this.#open(bytes[at] === Mark.objectStart ? Mark.objectEnd : Mark.arrayEnd);
        at = spaceEnd(bytes, at + 1);
        if (bytes[at] !== this.#closer) continue;
      } else {
        at = valueEnd(bytes, at);
        if (at < 0) return false;
        at = spaceEnd(bytes, at);
      }
      for (; bytes[at] === this.#closer; this.#depth--) at = spaceEnd(bytes, at + 1);
      if (this.#depth === 0) return at === bytes.length;
      if (bytes[at] !== Mark.comma) return false;
      at = spaceEnd(bytes, at + 1);
    }
    this.#at = at;
    return undefined;
  }

  /** The bracket that ends the innermost container; -1 outside of all. */
  get #closer(): number {
    return this.#depth === 0 ? -1 : this.#closers[this.#depth - 1];
  }

  #open(closer: number): void {
    if (this.#depth === this.#closers.length) {
      const grown = new Uint8Array(2 * this.#depth);
      grown.set(this.#closers);
      this.#closers = grown;
    }
    this.#closers[this.#depth++] = closer;
  }
}

/** Returns the position after a member's name and colon; negative if they are not valid. */
function memberValueStart(bytes: Uint8Array, start: number): number {
  const nameEnd = bytes[start] === Mark.quote ? valueEnd(bytes, start) : -1;
  if (nameEnd < 0) return -1;
  const colon = spaceEnd(bytes, nameEnd);
  return bytes[colon] === Mark.colon ? spaceEnd(bytes, colon + 1) : -1;
}
