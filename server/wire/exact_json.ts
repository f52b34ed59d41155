/**
 * Parses JSON without changing its numbers.
 *
 * `JSON.parse` followed by `JSON.stringify` turns 1234567890123456789 into 1234567890123456800, 19.90 into 19.9 and
 * 1e999 into null. Here such a number becomes a `JSON.rawJSON` object, which `JSON.stringify` prints as it was
 * written. Code that walks a parsed value must test `isRawNumber` before it treats an item as an object.
 *
 * This file has no imports, so that the dashboard can use it.
 *
 * @module
 */

/** A number in its original spelling. It does not survive `structuredClone`. */
export interface RawNumber {
  readonly rawJSON: string;
}

/** Older browsers lack both functions. They pass no source text to a reviver either, so they round. */
const rawJson = JSON as unknown as {
  rawJSON(text: string): RawNumber;
  isRawJSON?(value: unknown): boolean;
};

/** Finds every number except short integers. A match inside a string only costs time. */
const candidatePattern = /(?:^|[:,[])\s*(-0|-?(?:\d{16}|\d{1,15}[.eE])[-+.\deE]*)(?=[\s,\]}]|$)/g;

/**
 * As `JSON.parse`, but returns a {@linkcode RawNumber} for each integer beyond 2^53 and for each number that
 * `JSON.stringify` would spell differently.
 *
 * @throws {SyntaxError} @throws {RangeError} if JSON with such a number nests thousands of levels deep.
 */
export function parseExactJson(text: string): unknown {
  candidatePattern.lastIndex = 0;
  for (let found; (found = candidatePattern.exec(text)) !== null;) {
    if (!isPlain(found[1])) return JSON.parse(text, keepSource);
  }
  return JSON.parse(text);
}

/** Returns whether an item of a parsed value is a {@linkcode RawNumber}. */
export function isRawNumber(value: unknown): value is RawNumber {
  return rawJson.isRawJSON?.(value) === true;
}

/** Returns a value that `JSON.stringify` prints as the given JSON number. */
export function exactNumber(text: string): number | RawNumber {
  return isPlain(text) ? Number(text) : rawJson.rawJSON(text);
}

/** Returns the nearest double for a {@linkcode RawNumber}, and any other value unchanged. */
export function roundedNumber(value: unknown): unknown {
  return isRawNumber(value) ? Number(value.rawJSON) : value;
}

function isPlain(text: string): boolean {
  const number = Number(text);
  return String(number) === text &&
    (Math.abs(number) <= Number.MAX_SAFE_INTEGER || text.includes("e"));
}

function keepSource(_name: string, value: unknown, context?: { source?: string }): unknown {
  const source = typeof value === "number" ? context?.source : undefined;
  return source === undefined ? value : exactNumber(source);
}
