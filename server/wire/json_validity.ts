/**
 * Tells whether bytes are JSON in UTF-8, without building the value.
 *
 * Every JSON put pays for this, so it is a table-driven automaton with one lookup per byte. Unlike the recursive
 * scanner of patches, it accepts any depth and can pause anywhere.
 *
 * @module
 */
import { latin1Bytes, type Steps } from "../../storage/env/mod.ts";

/** A text of this size is scanned at once. A larger one is scanned in steps of this size. */
export const jsonStepSizeBytes = 262_144;

/** Table entries that are not states, because they need the stack or end the scan. */
const [openObject, openArray, closeObject, closeArray, comma, reject] = [
  250,
  251,
  252,
  253,
  254,
  255,
];
const [beforeValue, beforeFirstItem, beforeName, beforeFirstName, beforeColon, afterValue] = [
  0,
  1,
  2,
  3,
  4,
  5,
];
const stateCountMax = 64;
const space = " \t\r\n";
const digits = "0123456789";
/** The next state or action, at `state * 256 + byte`. */
const table = buildTable();

/** Returns whether a short text is valid. */
export function isValidJson(bytes: Uint8Array): boolean {
  const scanner = shortScanner.reset();
  scanner.scan(bytes, startOf(bytes), bytes.length);
  return scanner.isComplete;
}

/** Returns whether a text of any size is valid. */
export function* isValidJsonInSteps(bytes: Uint8Array): Steps<boolean> {
  if (bytes.length <= jsonStepSizeBytes) return isValidJson(bytes);
  const scanner = new Scanner();
  for (let at = startOf(bytes); at < bytes.length; at += jsonStepSizeBytes) {
    if (!scanner.scan(bytes, at, Math.min(at + jsonStepSizeBytes, bytes.length))) return false;
    yield;
  }
  return scanner.isComplete;
}

/** Returns the first byte of the value in a JSON text. */
export function firstJsonByteOf(bytes: Uint8Array): number | undefined {
  return bytes.subarray(startOf(bytes)).find((byte) => byte > 0x20);
}

/** Skips a byte order mark. */
function startOf(bytes: Uint8Array): number {
  return bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? 3 : 0;
}

class Scanner {
  /** The action that closes each open array and object. */
  #closers = new Uint8Array(64);
  #depth = 0;
  #state = beforeValue;

  /** True if the bytes so far are one whole value. A space would end a final number. */
  get isComplete(): boolean {
    return this.#depth === 0 && this.#state !== reject &&
      table[this.#state << 8 | 0x20] === afterValue;
  }

  reset(): this {
    this.#depth = 0;
    this.#state = beforeValue;
    return this;
  }

  /** Scans further bytes. Returns false once the text cannot be valid. */
  scan(bytes: Uint8Array, start: number, end: number): boolean {
    let state = this.#state;
    for (let at = start; at < end; at++) {
      const next = table[state << 8 | bytes[at]];
      // Inside a string, this lets the processor start the next lookup without waiting for this one.
      if (next === state) continue;
      state = next < stateCountMax ? next : this.#perform(next);
      if (state === reject) break;
    }
    this.#state = state;
    return state !== reject;
  }

  /** Returns the state after an action. */
  #perform(action: number): number {
    if (action === openObject || action === openArray) {
      if (this.#depth === this.#closers.length) {
        const grown = new Uint8Array(2 * this.#depth);
        grown.set(this.#closers);
        this.#closers = grown;
      }
      this.#closers[this.#depth++] = action === openObject ? closeObject : closeArray;
      return action === openObject ? beforeFirstName : beforeFirstItem;
    }
    if (this.#depth === 0) return reject;
    const closer = this.#closers[this.#depth - 1];
    if (action === comma) return closer === closeObject ? beforeName : beforeValue;
    if (action !== closer) return reject;
    this.#depth--;
    return afterValue;
  }
}

/** Reused, so that a put allocates nothing. */
const shortScanner = new Scanner();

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
