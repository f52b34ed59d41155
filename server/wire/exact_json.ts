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

/**
 * Finds the numbers that may not be plain: negative zero, over 15 digits, below 10^-6, with a trailing zero, or with an
 * exponent. It also matches inside strings.
 */
const candidatePattern =
  /(?:^|[:,[])\s*((?:-0(?!\.)|-?(?:[\d.]{17}|9\d{15}|0\.0{6}|\d+\.\d*0(?!\d)|[\d.]+[eE]))[-+.\deE]*)/g;
const stepCandidateCount = 1_024;
const stepItemCount = 16_384;
/** No plain number lies in this range, so its doubles can stand for raw numbers. */
const placeholderStart = 1e16;
const placeholderEnd = 2 ** 54;

/**
 * As `JSON.parse`, but returns a {@linkcode RawNumber} for each integer beyond 2^53 and for each number that
 * `JSON.stringify` would spell differently.
 *
 * @throws {SyntaxError}
 */
export function parseExactJson(text: string): unknown {
  const steps = parseExactJsonInSteps(text);
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

/**
 * As {@linkcode parseExactJson}, but yields while it works through many numbers. Only the first step throws a `SyntaxError`.
 *
 * Raw numbers pass through `JSON.parse` as placeholders, because a reviver is slower and cannot yield.
 *
 * @param convert Returns the value to use instead of a raw number.
 */
export function* parseExactJsonInSteps(
  json: string,
  convert: (text: string) => unknown = rawJson.rawJSON,
): Generator<undefined, unknown, void> {
  const rounded = JSON.parse(json);
  if (rawJson.isRawJSON === undefined) return rounded;
  const numbers: unknown[] = [];
  const placeholders = new Map<string, string>();
  const parts: string[] = [];
  let replaced = "";
  let copied = 0;
  let outside = 0;
  for (let end = 0, count = 1;; count++) {
    if (count % stepCandidateCount === 0) {
      replaced += parts.splice(0).join("");
      yield;
    }
    candidatePattern.lastIndex = Math.max(end, outside);
    const text = candidatePattern.exec(json)?.[1];
    if (text === undefined) break;
    end = candidatePattern.lastIndex;
    if (isPlain(text)) continue;
    outside = nextOutsideString(json, outside, end);
    if (outside > end) continue;
    let placeholder = placeholders.get(text);
    if (placeholder === undefined) {
      // Printing a double this large would be slow.
      placeholder = `1${String(2 * numbers.length).padStart(16, "0")}`;
      placeholders.set(text, placeholder);
      numbers.push(convert(text));
    }
    parts.push(json.slice(copied, end - text.length), placeholder);
    copied = end;
  }
  if (numbers.length === 0) return rounded;
  return yield* restore(JSON.parse(replaced + parts.join("") + json.slice(copied)), numbers);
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
  return (Math.abs(number) <= Number.MAX_SAFE_INTEGER || text.includes("e")) &&
    String(number) === text;
}

/** Returns the first position from `target` on that is outside every string of valid JSON, as `start` is. */
function nextOutsideString(json: string, start: number, target: number): number {
  let at = start;
  for (; at < target; at++) {
    if (json[at] !== '"') continue;
    while (json[++at] !== '"') if (json[at] === "\\") at++;
  }
  return at;
}

/** Replaces the placeholders in a parsed value. */
function* restore(
  value: unknown,
  numbers: readonly unknown[],
): Generator<undefined, unknown, void> {
  const root = [value];
  const pending: object[] = [root];
  for (let count = 0; pending.length > 0;) {
    const items = pending.pop() as Record<string, unknown>;
    for (const name of Array.isArray(items) ? items.keys() : Object.keys(items)) {
      const item = items[name];
      if (typeof item === "object" && item !== null) pending.push(item);
      else if (typeof item === "number" && item >= placeholderStart && item < placeholderEnd) {
        items[name] = numbers[(item - placeholderStart) / 2];
      }
      if (++count % stepItemCount === 0) yield;
    }
  }
  return root[0];
}
