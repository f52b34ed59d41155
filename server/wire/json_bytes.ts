/**
 * Searches the bytes of JSON without validating them. `sharding/shard/patches/json_scan.ts` validates bytes, and
 * `storage/env/json_text.ts` scans text.
 *
 * @module
 */
import { latin1Bytes } from "../../storage/env/mod.ts";

const [quote, backslash, comma, space] = latin1Bytes('"\\, ');
const [openingBrace, closingBrace, openingBracket, closingBracket] = latin1Bytes("{}[]");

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
