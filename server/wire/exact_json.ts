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

/** Older browsers lack both functions. There, `parseExactJson` rounds. */
const rawJson = JSON as unknown as {
  rawJSON(text: string): RawNumber;
  isRawJSON?(value: unknown): boolean;
};

/** Finds every number except short integers. A match inside a string only costs time. */
const candidatePattern = /(?:^|[:,[])\s*(-0|-?(?:\d{16}|\d{1,15}[.eE])[-+.\deE]*)(?=[\s,\]}]|$)/g;
const numberPattern = /[-+.\deE]+/y;
/** No plain number lies in this range, so its doubles can stand for raw numbers. */
const placeholderStart = 2 ** 53;
const placeholderEnd = 2 ** 54;

/**
 * As `JSON.parse`, but returns a {@linkcode RawNumber} for each integer beyond 2^53 and for each number that
 * `JSON.stringify` would spell differently.
 *
 * @throws {SyntaxError} @throws {RangeError} if JSON with such a number nests thousands of levels deep.
 */
export function parseExactJson(text: string): unknown {
  const rounded = JSON.parse(text);
  if (rawJson.isRawJSON === undefined) return rounded;
  candidatePattern.lastIndex = 0;
  for (let found; (found = candidatePattern.exec(text)) !== null;) {
    if (!isPlain(found[1])) return parseWithPlaceholders(text);
  }
  return rounded;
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

/** Parses valid JSON. A reviver with source text is several times slower, and would block the event loop. */
function parseWithPlaceholders(json: string): unknown {
  const numbers: RawNumber[] = [];
  const placeholders = new Map<string, string>();
  const parts: string[] = [];
  let copied = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') {
      while (json[++at] !== '"') if (json[at] === "\\") at++;
    } else if (character === "-" || (character >= "0" && character <= "9")) {
      numberPattern.lastIndex = at;
      numberPattern.test(json);
      const text = json.slice(at, numberPattern.lastIndex);
      let placeholder = placeholders.get(text);
      if (placeholder === undefined && !isPlain(text)) {
        placeholders.set(text, placeholder = String(placeholderStart + 2 * numbers.length));
        numbers.push(rawJson.rawJSON(text));
      }
      if (placeholder !== undefined) {
        parts.push(json.slice(copied, at), placeholder);
        copied = at + text.length;
      }
      at += text.length - 1;
    }
  }
  return restore(JSON.parse(parts.join("") + json.slice(copied)), numbers);
}

function restore(value: unknown, numbers: readonly RawNumber[]): unknown {
  if (typeof value === "number" && value >= placeholderStart && value < placeholderEnd) {
    return numbers[(value - placeholderStart) / 2];
  }
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => restore(item, numbers));
  const items = value as Record<string, unknown>;
  for (const name of Object.keys(items)) items[name] = restore(items[name], numbers);
  return items;
}
