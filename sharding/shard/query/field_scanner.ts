/**
 * Finds all the fields of a query in one pass over the bytes of a JSON object, without building the object.
 *
 * The pass validates the whole text with `json_grammar.ts`. It declines invalid JSON and a few rare forms, which the caller then parses: a
 * BOM, an escape in a name that it must compare, a repeated name on a path, a position that is also a name, deep
 * nesting and very many values.
 *
 * Invariant: if it accepts a text, its values equal those of `valuesOf` for the parsed document.
 *
 * @module
 */
import { latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import type { Operand } from "../api/totals_state.ts";
import {
  bytesOfText,
  type FieldPath,
  type FieldValue,
  scalarOf,
  valuesOf,
} from "../documents/fields.ts";
import * as grammar from "../documents/json_grammar.ts";
import type { ValuePath } from "../documents/positions.ts";
import { jsonDepthMax } from "../documents/v8_values.ts";
import { memberOf, stringOf } from "../patches/json_scan.ts";
import { operandOfText, shortDigitCountMax } from "./exact_sum.ts";

/** A set of paths is a bit mask, which must remain a small integer. */
const pathCountMax = 30;
/** Bounds the work on one document, during which the caller does not pause. */
const itemCountMax = 1_024;
const declined = -1;
// The inner loops use only local constants and functions, which the compiler folds, unlike imported ones.
const { checkedEnd, Mark, memberValueStart, nextItemStart, plainEnd, spaceEnd } = grammar;
const { quote, backslash, arrayStart, arrayEnd, objectStart, objectEnd } = Mark;
const [minus, decimalPoint, digitZero, digitNine] = latin1Bytes("-.09");
const [letterF, letterN, letterT] = latin1Bytes("fnt");

/** Reads some fields from one document after another. */
export class FieldScanner {
  /** The index of a path is its bit in a mask. */
  readonly #paths: readonly ValuePath[];
  /** The segments of each path in UTF-8. */
  readonly #names: readonly (readonly Uint8Array[])[];
  /** For each number of segments, the paths of that length. */
  readonly #endMasks: number[] = [0];
  /** For each segment index, the paths that have a position there. */
  readonly #positionMasks: number[] = [0];
  /** For each segment index, a bit for each length of a name there, modulo 32. Most other names fail this test. */
  readonly #lengthMasks: number[] = [];
  /** Three numbers for each value found: the mask of its paths, its start and its end. */
  readonly #items: number[] = [];
  #itemsEnd = 0;
  /** The paths that have met an array. */
  #arrayMask = 0;
  #bytes: Uint8Array = new Uint8Array(0);

  constructor(fields: readonly FieldPath[]) {
    this.#paths = fields.filter((field) => typeof field !== "number");
    this.#names = this.#paths.map((path) => path.map((one) => latin1Bytes(bytesOfText(`${one}`))));
    for (const [index, path] of this.#paths.entries()) {
      for (const [at, segment] of path.entries()) {
        this.#endMasks[at + 1] ??= 0;
        this.#positionMasks[at + 1] ??= 0;
        this.#lengthMasks[at] |= 1 << this.#names[index][at].length;
        if (typeof segment === "number") this.#positionMasks[at] |= 1 << index;
      }
      this.#endMasks[path.length] |= 1 << index;
    }
  }

  /** Scans a document, and keeps a reference to its bytes. Returns false if it must be parsed instead. */
  scan(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
    const start = spaceEnd(bytes, from);
    if (bytes[start] !== objectStart || this.#paths.length > pathCountMax) return false;
    // The path `.` ends at the object itself.
    if (this.#endMasks[0] !== 0) return false;
    this.#bytes = bytes;
    this.#itemsEnd = 0;
    this.#arrayMask = 0;
    const end = this.#objectEnd(start, (1 << this.#paths.length) - 1, 0, 0);
    // The scan of a truncated document continues into the bytes after it.
    return end === to || (end >= 0 && end < to && spaceEnd(bytes, end) >= to);
  }

  /** Returns the values of a field in the accepted document. @param field The same object as in the constructor. */
  valuesOf(field: FieldPath, key: string): FieldValue[] {
    if (typeof field === "number") return valuesOf(field, key, undefined);
    const bit = this.#bitOf(field);
    const items = this.#items;
    let values: FieldValue[] | undefined;
    for (let at = 0; at < this.#itemsEnd; at += 3) {
      if ((items[at] & bit) === 0) continue;
      values = appended(values, valueAt(this.#bytes, items[at + 1], items[at + 2]));
    }
    return values ?? [];
  }

  /** Returns the exact numbers of a field, and its strings if wanted; undefined if a number has too many digits. */
  operandsOf(field: ValuePath, takesText: boolean): Operand[] | undefined {
    const bit = this.#bitOf(field);
    const bytes = this.#bytes;
    const items = this.#items;
    let operands: Operand[] | undefined;
    for (let at = 0; at < this.#itemsEnd; at += 3) {
      if ((items[at] & bit) === 0) continue;
      const start = items[at + 1];
      const end = items[at + 2];
      if (bytes[start] === quote) {
        if (takesText) operands = appended(operands, textAt(bytes, start, end));
      } else if (bytes[start] <= digitNine) {
        const number = shortNumberAt(bytes, start, end) ??
          operandOfText(latin1Decode(bytes, start, end));
        if (number === undefined) return undefined;
        operands = appended(operands, number);
      }
    }
    return operands ?? [];
  }

  /** Returns the value of a field if it is a short number, and the scan has found no other value. */
  onlyNumberOf(field: ValuePath): number | undefined {
    const items = this.#items;
    const isOnly = this.#itemsEnd === 3 && (items[0] & this.#bitOf(field)) !== 0;
    if (!isOnly || this.#bytes[items[1]] === quote) return undefined;
    return shortNumberAt(this.#bytes, items[1], items[2]);
  }

  /** Returns whether the path of a field has met an array in the accepted document. */
  meetsArray(field: FieldPath): boolean {
    return typeof field !== "number" && (this.#arrayMask & this.#bitOf(field)) !== 0;
  }

  #bitOf(field: ValuePath): number {
    let index = 0;
    while (index < this.#paths.length && this.#paths[index] !== field) index++;
    return 1 << index;
  }

  // The methods below mirror `gatherItems`. The paths in `mask` lead to `start` with their first `nameCount` segments.
  // Each returns the position after the value, or a negative number to decline the document.

  #valueEnd(
    start: number,
    mask: number,
    nameCount: number,
    depth: number,
    isNested: boolean,
  ): number {
    const bytes = this.#bytes;
    if (mask === 0) return checkedEnd(bytes, start, jsonDepthMax);
    if (depth > jsonDepthMax) return declined;
    const first = bytes[start];
    if (first === arrayStart) {
      this.#arrayMask |= mask;
      return this.#arrayEnd(start, mask, nameCount, depth, isNested);
    }
    const ended = mask & this.#endMasks[nameCount];
    const end = first === objectStart && ended !== mask
      ? this.#objectEnd(start, mask ^ ended, nameCount, depth)
      : checkedEnd(bytes, start, jsonDepthMax);
    if (end < 0 || ended === 0 || first === letterN) return end;
    if (this.#itemsEnd === 3 * itemCountMax) return declined;
    this.#items[this.#itemsEnd++] = ended;
    this.#items[this.#itemsEnd++] = start;
    this.#items[this.#itemsEnd++] = end;
    return end;
  }

  #objectEnd(start: number, mask: number, nameCount: number, depth: number): number {
    const bytes = this.#bytes;
    const lengthMask = this.#lengthMasks[nameCount];
    let seen = 0;
    let at = spaceEnd(bytes, start + 1);
    while (bytes[at] !== objectEnd) {
      if (bytes[at] !== quote) return declined;
      let nameEnd = plainEnd(bytes, at + 1);
      if (bytes[nameEnd] !== quote) {
        nameEnd = checkedEnd(bytes, at, 0) - 1;
        if (nameEnd < 0 || hasEscape(bytes, at, nameEnd)) return declined;
      }
      const named = (lengthMask >> (nameEnd - at - 1) & 1) === 0
        ? 0
        : this.#namedPaths(at + 1, nameEnd, mask, nameCount);
      at = memberValueStart(bytes, nameEnd + 1);
      if (at < 0) return declined;
      if ((named & seen) !== 0) return declined;
      seen |= named;
      const end = named === 0
        ? checkedEnd(bytes, at, jsonDepthMax)
        : this.#valueEnd(at, named, nameCount + 1, depth + 1, false);
      at = nextItemStart(bytes, end, objectEnd);
      if (at < 0) return declined;
    }
    return at + 1;
  }

  #arrayEnd(
    start: number,
    mask: number,
    nameCount: number,
    depth: number,
    isNested: boolean,
  ): number {
    const bytes = this.#bytes;
    const positioned = isNested ? 0 : mask & this.#positionMasks[nameCount];
    let at = spaceEnd(bytes, start + 1);
    for (let position = 0; bytes[at] !== arrayEnd; position++) {
      let selected = 0;
      for (let index = 0; positioned >> index !== 0; index++) {
        if (this.#paths[index][nameCount] === position) selected |= positioned & (1 << index);
      }
      const end = this.#valueEnd(at, mask ^ selected, nameCount, depth + 1, true);
      if (end < 0) return declined;
      if (selected !== 0) {
        if (memberOf({ bytes, start: at, end }, `${position}`) !== undefined) return declined;
        if (this.#valueEnd(at, selected, nameCount + 1, depth + 1, false) < 0) return declined;
      }
      at = nextItemStart(bytes, end, arrayEnd);
      if (at < 0) return declined;
    }
    return at + 1;
  }

  /** Returns the paths in `mask` whose next segment is the name at [start, end). */
  #namedPaths(start: number, end: number, mask: number, nameCount: number): number {
    const bytes = this.#bytes;
    let named = 0;
    for (let index = 0; mask >> index !== 0; index++) {
      if ((mask >> index & 1) === 0) continue;
      const name = this.#names[index][nameCount];
      if (name.length !== end - start) continue;
      let length = 0;
      while (length < name.length && name[length] === bytes[start + length]) length++;
      if (length === name.length) named |= 1 << index;
    }
    return named;
  }
}

/** Most fields have one value, and a push to an empty array would allocate space for 17. */
function appended<Item>(items: Item[] | undefined, item: Item): Item[] {
  if (items === undefined) return [item];
  items.push(item);
  return items;
}

/** Returns the field value of valid JSON that is neither null nor an array. */
function valueAt(bytes: Uint8Array, start: number, end: number): FieldValue {
  const first = bytes[start];
  if (first === quote) return textAt(bytes, start, end);
  if (first === objectStart) return null;
  if (first === letterT || first === letterF) return first === letterT;
  const number = shortNumberAt(bytes, start, end);
  if (number !== undefined) return number;
  const text = latin1Decode(bytes, start, end);
  return scalarOf(Number(text), text);
}

/** Returns the UTF-8 of a valid string, one character a byte. */
function textAt(bytes: Uint8Array, start: number, end: number): string {
  return hasEscape(bytes, start, end)
    ? bytesOfText(stringOf({ bytes, start, end }))
    : latin1Decode(bytes, start + 1, end - 1);
}

function hasEscape(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at++) if (bytes[at] === backslash) return true;
  return false;
}

/** Returns a valid number, with 0 for -0; undefined if it has an exponent or a double may lose its digits. */
function shortNumberAt(bytes: Uint8Array, start: number, end: number): number | undefined {
  const first = bytes[start] === minus ? start + 1 : start;
  if (end - first > shortDigitCountMax) return undefined;
  let units = 0;
  let scale = 1;
  let isFraction = false;
  for (let at = first; at < end; at++) {
    const byte = bytes[at];
    if (byte > digitNine) return undefined;
    if (byte === decimalPoint) isFraction = true;
    else {
      units = 10 * units + (byte - digitZero);
      if (isFraction) scale *= 10;
    }
  }
  // Both integers are exact, so their quotient is correctly rounded.
  return (first === start ? units : 0 - units) / scale;
}
