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
 * exponent. It also matches inside strings. The lookahead only dismisses short integers sooner.
 */
const candidatePattern =
  /(?:^|[:,[])(?!\d{1,15}[,\]}])\s*((?:-0(?!\.)|-?(?:[\d.]{17}|9\d{15}|0\.0{6}|\d+\.\d*0(?!\d)|[\d.]+[eE]))[-+.\deE]*)/g;
/** The `JSON.parse` of V8 15.0 can replace a field name that has an escape with a name from earlier JSON. */
const escapedNamePattern = /\\.[^"\\]*"\s*:/;
const stepCandidateCount = 1_024;
const stepTokenCount = 2_048;
/** Shorter spellings, such as 1.0, tend to repeat, so they share one converted value. */
const sharedLengthMax = 8;
/** V8 keeps the whole body alive for a longer slice of it. */
const slicedLengthMax = 12;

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
  const hasEscapedName = json.includes("\\") && escapedNamePattern.test(json);
  for (let end = 0, outside = 0, count = 1; !hasEscapedName; count++) {
    if (count % stepCandidateCount === 0) yield;
    candidatePattern.lastIndex = Math.max(end, outside);
    const text = candidatePattern.exec(json)?.[1];
    if (text === undefined) return rounded;
    end = candidatePattern.lastIndex;
    if (isPlain(text)) continue;
    outside = nextOutsideString(json, outside, end);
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

type Container = unknown[] | Record<string, unknown>;

/** Builds the value of JSON that is known to be valid. */
class ValidJsonReader {
  readonly #json: string;
  readonly #convert: (text: string) => unknown;
  readonly #shared = new Map<string, unknown>();
  readonly #root: unknown[] = [];
  readonly #open: Container[] = [this.#root];
  /** The field whose value comes next. */
  #name: string | undefined;
  #at = 0;

  constructor(json: string, convert: (text: string) => unknown) {
    this.#json = json;
    this.#convert = convert;
  }

  get value(): unknown {
    return this.#root[0];
  }

  /** Reads one step. Returns false at the end. */
  advance(): boolean {
    const json = this.#json;
    for (let count = 0; count < stepTokenCount && this.#at < json.length; count++) {
      const char = json[this.#at];
      if (char === '"') this.#add(this.#string());
      else if (char === "-" || isDigit(json.charCodeAt(this.#at))) this.#add(this.#number());
      else {
        // Separators, whitespace and the remaining letters of literals need no action.
        this.#at++;
        if (char === "," || char === ":") continue;
        if (char === "{" || char === "[") {
          const container = char === "{" ? {} : [];
          this.#add(container);
          this.#open.push(container);
        } else if (char === "}" || char === "]") this.#open.pop();
        else if (char === "t" || char === "f") this.#add(char === "t");
        else if (char === "n") this.#add(null);
      }
    }
    return this.#at < json.length;
  }

  #add(value: unknown): void {
    const parent = this.#open[this.#open.length - 1];
    const name = this.#name;
    this.#name = undefined;
    if (Array.isArray(parent)) parent.push(value);
    else if (name === undefined) this.#name = value as string;
    else if (name !== "__proto__") parent[name] = value;
    else {Object.defineProperty(parent, name, {
        value,
        enumerable: true,
        writable: true,
        configurable: true,
      });}
  }

  #string(): string {
    const json = this.#json;
    const start = this.#at;
    let end = start;
    for (let isEscaped = true; isEscaped;) {
      end = json.indexOf('"', end + 1);
      isEscaped = false;
      for (let at = end - 1; json[at] === "\\"; at--) isEscaped = !isEscaped;
    }
    this.#at = end + 1;
    const text = json.slice(start + 1, end);
    return text.length > slicedLengthMax || text.includes("\\")
      ? JSON.parse(json.slice(start, end + 1))
      : text;
  }

  #number(): unknown {
    const json = this.#json;
    const start = this.#at;
    let at = json[start] === "-" ? start + 1 : start;
    const sign = at === start ? 1 : -1;
    let units = 0;
    let scale = 1;
    for (; isDigit(json.charCodeAt(at)); at++) units = 10 * units + (json.charCodeAt(at) - 0x30);
    if (json[at] === ".") {
      for (; isDigit(json.charCodeAt(++at)); scale *= 10) {
        units = 10 * units + (json.charCodeAt(at) - 0x30);
      }
    }
    const hasExponent = json[at] === "e" || json[at] === "E";
    if (hasExponent) { for (at += 2; isDigit(json.charCodeAt(at));) at++; }
    this.#at = at;
    // Up to 15 digits, both integers are exact, so their quotient is correctly rounded.
    const size = units / scale;
    const isCanonical = scale === 1 ? units > 0 || sign > 0 : json[at - 1] !== "0" && size >= 1e-6;
    if (isCanonical && !hasExponent && at - start <= 15) return sign * size;
    const text = json.slice(start, at);
    const isShared = text.length <= sharedLengthMax;
    let value = isShared ? this.#shared.get(text) : undefined;
    if (value !== undefined) return value;
    const isRaw = !hasExponent && scale === 1 && size >= 1e16 || !isPlain(text);
    value = isRaw ? this.#convert(text) : Number(text);
    if (isShared) this.#shared.set(text, value);
    return value;
  }
}

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}
