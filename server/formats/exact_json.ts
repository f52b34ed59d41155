/**
 * Parses JSON without changing its numbers.
 *
 * `JSON.parse` followed by `JSON.stringify` turns 1234567890123456789 into 1234567890123456800, 19.90 into 19.9 and
 * 1e999 into null. Here such a number becomes a `JSON.rawJSON` object, which `JSON.stringify` prints as it was
 * written. Code that walks a parsed value must test `isRawNumber` before it treats an item as an object.
 *
 * @module
 */
import {
  finishSteps,
  isPlainNumber,
  jsonStringEnd,
  mayHaveEscapedName,
  ValidJsonReader,
} from "../../storage/env/definitions.ts";

/** A number in its original spelling. It does not survive `structuredClone`. */
export interface RawNumber {
  readonly rawJSON: string;
}

/** Older browsers lack both functions. There, `parseExactJson` rounds. */
const rawJson = JSON as unknown as {
  rawJSON(text: string): RawNumber;
  isRawJSON?(value: unknown): boolean;
};

/**
 * Finds the numbers that may not be plain: negative zero, over 15 digits, below 10^-6, with a trailing zero, or with an
 * exponent. It also matches inside strings. The lookahead only dismisses short integers sooner.
 */
const candidatePattern =
  /(?:^|[:,[])(?!\d{1,15}[,\]}])\s*((?:-0(?!\.)|-?(?:[\d.]{17}|9\d{15}|0\.0{6}|\d+\.\d*0(?!\d)|[\d.]+[eE]))[-+.\deE]*)/g;
const stepCandidateCount = 1_024;

/**
 * As `JSON.parse`, but returns a {@linkcode RawNumber} for each integer beyond 2^53 and for each number that
 * `JSON.stringify` would spell differently.
 *
 * @throws {SyntaxError}
 */
export function parseExactJson(text: string): unknown {
  return finishSteps(parseExactJsonInSteps(text));
}

/**
 * As {@linkcode parseExactJson}, but yields while it works through many numbers. Only the first step throws a `SyntaxError`.
 *
 * `JSON.parse` validates the text. If it has a raw number, it is read again here: a reviver is slower and cannot yield.
 *
 * @param convert Returns the value to use instead of a raw number.
 */
export function* parseExactJsonInSteps(
  json: string,
  convert: (text: string) => unknown = rawJson.rawJSON,
): Generator<undefined, unknown, void> {
  const rounded = JSON.parse(json);
  if (rawJson.isRawJSON === undefined) return rounded;
  const hasEscapedName = mayHaveEscapedName(json);
  for (let end = 0, outside = 0, count = 1; !hasEscapedName; count++) {
    if (count % stepCandidateCount === 0) yield;
    candidatePattern.lastIndex = Math.max(end, outside);
    const text = candidatePattern.exec(json)?.[1];
    if (text === undefined) return rounded;
    end = candidatePattern.lastIndex;
    if (isPlainNumber(text)) continue;
    while (outside < end) {
      outside = json[outside] === '"' ? jsonStringEnd(json, outside) : outside + 1;
    }
    if (outside === end) break;
  }
  const reader = new ValidJsonReader(json, convert);
  while (reader.advance()) yield;
  return reader.value;
}

/** Returns whether an item of a parsed value is a {@linkcode RawNumber}. */
export function isRawNumber(value: unknown): value is RawNumber {
  return rawJson.isRawJSON?.(value) === true;
}

/** Returns a value that `JSON.stringify` prints as the given JSON number. */
export function exactNumber(text: string): number | RawNumber {
  return isPlainNumber(text) ? Number(text) : rawJson.rawJSON(text);
}

/** Returns the nearest double for a {@linkcode RawNumber}, and any other value unchanged. */
export function roundedNumber(value: unknown): unknown {
  return isRawNumber(value) ? Number(value.rawJSON) : value;
}
