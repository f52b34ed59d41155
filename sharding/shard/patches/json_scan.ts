/**
 * Finds the values in the bytes of JSON, without building them.
 *
 * @module
 */
import { latin1Bytes, latin1Decode } from "../../../storage/env/definitions.ts";
import { utf8Text } from "../documents/fields.ts";
import {
  checkedEnd,
  JsonFault,
  Mark,
  memberValueStart,
  nameEnd,
  nextItemStart,
  plainEnd,
  spaceEnd,
  textStart,
} from "../documents/json_grammar.ts";

export { Mark, spaceEnd };

/** The JSON text of one value, without the white space around it. */
export interface Span {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

const [zero, nine, minus] = latin1Bytes("09-");

/** Returns the value in a JSON text, which may start with a BOM, or what is wrong with the text. */
export function scanJson(bytes: Uint8Array, depthMax: number): Span | "invalid" | "too_deep" {
  const start = spaceEnd(bytes, textStart(bytes));
  const end = checkedEnd(bytes, start, depthMax);
  if (end === JsonFault.tooDeep) return "too_deep";
  return end < 0 || spaceEnd(bytes, end) < bytes.length ? "invalid" : { bytes, start, end };
}

/** Returns whether no value in a span is inside more than `depthMax` arrays and objects. */
export function fitsDepth({ bytes, start }: Span, depthMax: number): boolean {
  return checkedEnd(bytes, start, depthMax) >= 0;
}

/** Returns the end of the value that starts at a position of valid JSON. */
export function valueEnd(bytes: Uint8Array, start: number): number {
  return checkedEnd(bytes, start, Infinity);
}

/** Returns whether a value is a number. */
export function isNumber({ bytes, start }: Span): boolean {
  return bytes[start] === minus || (bytes[start] >= zero && bytes[start] <= nine);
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
    const afterName = nameEnd(bytes, at);
    const valueStart = memberValueStart(bytes, afterName);
    const end = valueEnd(bytes, valueStart);
    if (isName(bytes, at, afterName, name)) {
      if (found !== undefined) onRepeat?.();
      found = { bytes, start: valueStart, end };
    }
    at = nextItemStart(bytes, end, Mark.objectEnd);
  }
  return found;
}

/** Returns a copy of a value without white space between its tokens. */
export function compacted({ bytes, start, end }: Span): Uint8Array {
  const out = new Uint8Array(end - start);
  let length = 0;
  for (let at = start; at < end; at = spaceEnd(bytes, at)) {
    const tokenEnd = bytes[at] === Mark.quote ? valueEnd(bytes, at) : at + 1;
    while (at < tokenEnd) out[length++] = bytes[at++];
  }
  return length === out.length ? out : out.slice(0, length);
}

function isName(bytes: Uint8Array, start: number, end: number, name: string): boolean {
  for (let at = start + 1; at < end - 1; at++) {
    if (bytes[at] === Mark.backslash || bytes[at] > 0x7f) {
      return stringOf({ bytes, start, end }) === name;
    }
    if (bytes[at] !== name.charCodeAt(at - start - 1)) return false;
  }
  return end - start - 2 === name.length;
}
