/**
 * The grammar of JSON in UTF-8, as a table-driven automaton with one lookup per byte. It builds no values.
 *
 * Replicas apply patches with it, so what it accepts must never change, nor which of two faults it reports.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/definitions.ts";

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

/** The faults that a scan returns in place of a position. */
export const JsonFault = { invalid: -1, tooDeep: -2 } as const;

const { invalid, tooDeep } = JsonFault;
const { quote, colon, comma: separator, arrayStart, arrayEnd, objectStart, objectEnd } = Mark;
const [beforeValue, beforeFirstItem, beforeName, beforeFirstName, beforeColon, afterValue] = [
  0,
  1,
  2,
  3,
  4,
  5,
];
const stateCountMax = 64;
/** Table entries that are not states, because they need the stack or end the scan. */
const [openObject, openArray, closeObject, closeArray, comma, reject] = [
  250,
  251,
  252,
  253,
  254,
  255,
];
const space = " \t\r\n";
const digits = "0123456789";
/** The next state or action, at `state * 256 + byte`. */
const table = buildTable();
const inString = table[beforeValue << 8 | quote];
/** 1 for each byte that a string holds as it is. */
const isPlain = row(inString).map((next) => Number(next === inString));

/** Validates one value of any depth, and can pause after any byte. */
export class JsonScanner {
  /** The action that closes each open array and object. */
  #closers = new Uint8Array(64);
  #depth = 0;
  #depthMax = Infinity;
  #state = beforeValue;

  /** True if the bytes so far are one whole value, with any white space around it. */
  get isComplete(): boolean {
    return this.#depth === 0 && mayEnd(this.#state);
  }

  /** Starts a new value, in which nothing may be inside more than `depthMax` arrays and objects. */
  reset(depthMax: number): this {
    this.#depth = 0;
    this.#depthMax = depthMax;
    this.#state = beforeValue;
    return this;
  }

  /** Scans up to `end`, or until the outermost array or object closes. Returns that position, or a fault. */
  scan(bytes: Uint8Array, start: number, end: number): number {
    let state = this.#state;
    let at = start;
    while (at < end) {
      const next = table[state << 8 | bytes[at++]];
      // Inside a string, this lets the processor start the next lookup without waiting for this one.
      if (next === state) continue;
      if (next < stateCountMax) state = next;
      else if (next <= openArray) {
        state = this.#open(next, bytes, at);
        if (state < 0) return state;
      } else {
        if (this.#depth === 0) return invalid;
        const closer = this.#closers[this.#depth - 1];
        if (next === comma) state = closer === closeObject ? beforeName : beforeValue;
        else if (next !== closer) return invalid;
        else {
          state = afterValue;
          if (--this.#depth === 0) break;
        }
      }
    }
    this.#state = state;
    return at;
  }

  /** Returns the state inside an array or object whose content starts at `at`, or a fault. */
  #open(action: number, bytes: Uint8Array, at: number): number {
    const isObject = action === openObject;
    if (this.#depth >= this.#depthMax) {
      // The depth is a fault only where the first value would start.
      const first = spaceEnd(bytes, at);
      if (bytes[first] !== (isObject ? objectEnd : arrayEnd)) {
        return isObject && memberValueStart(bytes, nameEnd(bytes, first)) < 0 ? invalid : tooDeep;
      }
    }
    if (this.#depth === this.#closers.length) {
      const grown = new Uint8Array(2 * this.#depth);
      grown.set(this.#closers);
      this.#closers = grown;
    }
    this.#closers[this.#depth++] = isObject ? closeObject : closeArray;
    return isObject ? beforeFirstName : beforeFirstItem;
  }
}

/** Reused, so that a scan allocates nothing. */
const scanner = new JsonScanner();

/** Returns the position after a byte order mark, or 0. */
export function textStart(bytes: Uint8Array): number {
  return bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? 3 : 0;
}

/** Returns the first position from `start` on that is not white space. */
export function spaceEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length && table[afterValue << 8 | bytes[at]] === afterValue) at++;
  return at;
}

/** Returns the end of the ASCII that a string can hold without escapes. */
export function plainEnd(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isPlain[bytes[at]] === 1) at++;
  return at;
}

// With the functions below, a reader validates an array or object while it walks through it. Each returns a
// position, or a fault.

/** Returns the end of the value at `start`, in which nothing may be inside more than `depthMax` arrays and objects. */
export function checkedEnd(bytes: Uint8Array, start: number, depthMax: number): number {
  if (depthMax < 0) return tooDeep;
  const first = bytes[start];
  if (first === quote) return stringEnd(bytes, start);
  if (first === objectStart || first === arrayStart) return containerEnd(bytes, start, depthMax);
  const state = table[beforeValue << 8 | first];
  return state > afterValue && state < stateCountMax ? tokenEnd(bytes, start + 1, state) : invalid;
}

/** Returns the end of the member's name at `start`. */
export function nameEnd(bytes: Uint8Array, start: number): number {
  return bytes[start] === quote ? stringEnd(bytes, start) : invalid;
}

/** Returns the start of a member's value, given the result of `nameEnd`. */
export function memberValueStart(bytes: Uint8Array, afterName: number): number {
  if (afterName < 0) return afterName;
  const at = bytes[afterName] === colon ? afterName : spaceEnd(bytes, afterName);
  return bytes[at] === colon ? tokenStart(bytes, at + 1) : invalid;
}

/** Returns the start of the next element or member, or the position of `closing`, given the end of a value. */
export function nextItemStart(bytes: Uint8Array, valueEnd: number, closing: number): number {
  if (valueEnd < 0) return valueEnd;
  const at = tokenStart(bytes, valueEnd);
  if (bytes[at] !== separator) return bytes[at] === closing ? at : invalid;
  const next = tokenStart(bytes, at + 1);
  return bytes[next] === closing ? invalid : next;
}

/** As `spaceEnd`, but faster where white space is rare. */
function tokenStart(bytes: Uint8Array, start: number): number {
  return bytes[start] > 0x20 ? start : spaceEnd(bytes, start);
}

function containerEnd(bytes: Uint8Array, start: number, depthMax: number): number {
  const end = scanner.reset(depthMax).scan(bytes, start, bytes.length);
  return end < 0 || scanner.isComplete ? end : invalid;
}

function stringEnd(bytes: Uint8Array, start: number): number {
  const at = plainEnd(bytes, start + 1);
  return bytes[at] === quote ? at + 1 : tokenEnd(bytes, at, inString);
}

/** Returns the end of a string, number or literal whose bytes before `start` have led to a state. */
function tokenEnd(bytes: Uint8Array, start: number, startState: number): number {
  let state = startState;
  let at = start;
  for (; at < bytes.length; at++) {
    const next = table[state << 8 | bytes[at]];
    if (next === state) continue;
    // A number ends before this byte, and any other token with it.
    if (next === afterValue) return mayEnd(state) ? at : at + 1;
    if (next >= stateCountMax) break;
    state = next;
  }
  return mayEnd(state) ? at : invalid;
}

/** Returns whether a value is whole in a state. A space would end a number. */
function mayEnd(state: number): boolean {
  return table[state << 8 | 0x20] === afterValue;
}

function row(state: number): Uint8Array {
  return table.subarray(state << 8, state + 1 << 8);
}

/** Builds the grammar of RFC 8259, with the well-formed UTF-8 sequences of RFC 3629. */
function buildTable(): Uint8Array {
  const next = new Uint8Array(stateCountMax << 8).fill(reject);
  let stateCount = afterValue + 1;
  const on = (state: number, characters: string, target: number): number => {
    for (const byte of latin1Bytes(characters)) next[state << 8 | byte] = target;
    return state;
  };
  const onRange = (state: number, [first, last]: readonly number[], target: number): number => {
    next.fill(target, state << 8 | first, (state << 8 | last) + 1);
    return state;
  };
  /** Returns a new state, with the transitions of another if one is given. */
  const newState = (like?: number): number => {
    if (like !== undefined) next.copyWithin(stateCount << 8, like << 8, like + 1 << 8);
    return stateCount++;
  };
  /** Returns the state inside a string whose closing quote leads to `end`. */
  const stringUntil = (end: number): number => {
    const inside = newState();
    const continuation = (target: number, range = [0x80, 0xbf]): number =>
      onRange(newState(), range, target);
    const oneLeft = continuation(inside);
    const twoLeft = continuation(oneLeft);
    let hex = inside;
    for (let count = 0; count < 4; count++) hex = on(newState(), `${digits}abcdefABCDEF`, hex);
    onRange(inside, [0x20, 0x7f], inside);
    on(inside, '"', end);
    on(inside, "\\", on(on(newState(), '"\\/bfnrt', inside), "u", hex));
    onRange(inside, [0xc2, 0xdf], oneLeft);
    onRange(inside, [0xe1, 0xef], twoLeft);
    onRange(inside, [0xf1, 0xf3], continuation(twoLeft));
    // These exclude overlong forms, surrogates, and code points above U+10FFFF.
    on(inside, "\xe0", continuation(oneLeft, [0xa0, 0xbf]));
    on(inside, "\xed", continuation(oneLeft, [0x80, 0x9f]));
    on(inside, "\xf0", continuation(twoLeft, [0x90, 0xbf]));
    return on(inside, "\xf4", continuation(twoLeft, [0x80, 0x8f]));
  };

  on(afterValue, space, afterValue);
  on(afterValue, ",", comma);
  on(afterValue, "}", closeObject);
  on(afterValue, "]", closeArray);
  on(beforeColon, space, beforeColon);
  on(beforeColon, ":", beforeValue);

  const exponent = newState(afterValue);
  on(exponent, digits, exponent);
  const afterE = on(on(newState(), digits, exponent), "+-", on(newState(), digits, exponent));
  const fraction = on(newState(afterValue), "eE", afterE);
  on(fraction, digits, fraction);
  const zero = on(on(newState(afterValue), "eE", afterE), ".", on(newState(), digits, fraction));
  const integer = newState(zero);
  on(integer, digits, integer);
  const minus = on(on(newState(), digits, integer), "0", zero);

  const [inValue, inName] = [stringUntil(afterValue), stringUntil(beforeColon)];
  next.copyWithin(beforeValue << 8, minus << 8, minus + 1 << 8);
  on(beforeValue, "-", minus);
  on(beforeValue, '"', inValue);
  on(beforeValue, "{", openObject);
  on(beforeValue, "[", openArray);
  for (const [first, ...rest] of ["true", "false", "null"]) {
    const spelled = rest.reduceRight(
      (target, letter) => on(newState(), letter, target),
      afterValue,
    );
    on(beforeValue, first, spelled);
  }
  next.copyWithin(beforeFirstItem << 8, beforeValue << 8, beforeValue + 1 << 8);
  on(beforeFirstItem, "]", closeArray);
  on(beforeName, '"', inName);
  on(beforeFirstName, '"', inName);
  on(beforeFirstName, "}", closeObject);
  for (const state of [beforeValue, beforeFirstItem, beforeName, beforeFirstName]) {
    on(state, space, state);
  }
  return next;
}
