/**
 * Parses JSON whose field names are chosen by users.
 *
 * The `JSON.parse` of V8 15.0 can replace a field name that has an escape with a name from earlier JSON, so replicas
 * could read one document differently: https://issues.chromium.org/issues/521080746. It is still suitable for
 * validation, for single strings, and for objects with fixed names.
 *
 * @module
 */
import { jsonStringEnd } from "./json_text.ts";
import { ignoring } from "./errors.ts";

const escapedNamePattern = /\\.[^"\\]*"\s*:/;
const stepTokenCount = 2_048;
/** Shorter spellings, such as 1.0, tend to repeat, so they share one converted value. */
const sharedLengthMax = 8;
/** V8 keeps the whole body alive for a longer slice of it. */
const slicedLengthMax = 12;

/** As `JSON.parse`, but reads escaped field names correctly. It does not recurse. @throws {SyntaxError} */
export function parseUserJson(json: string): unknown {
  const value: unknown = JSON.parse(json);
  return mayHaveEscapedName(json) ? readValidJson(json, Number) : value;
}

/** Runs a {@linkcode ValidJsonReader} to its end. */
export function readValidJson(json: string, convert: (text: string) => unknown): unknown {
  const reader = new ValidJsonReader(json, convert);
  while (reader.advance());
  return reader.value;
}

/** Returns false only if no field name in valid JSON has an escape. */
export function mayHaveEscapedName(json: string): boolean {
  return json.includes("\\") && escapedNamePattern.test(json);
}

/** Returns whether a JSON number keeps its spelling as a double, and is not written as an integer beyond 2^53. */
export function isPlainNumber(text: string): boolean {
  const number = Number(text);
  return (Math.abs(number) <= Number.MAX_SAFE_INTEGER || text.includes("e")) &&
    String(number) === text;
}

type Container = unknown[] | Record<string, unknown>;

/** Builds the value of JSON that is known to be valid. `convert` reads each number that is not plain. */
export class ValidJsonReader {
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
    else {
      Object.defineProperty(parent, name, {
        value,
        enumerable: true,
        writable: true,
        configurable: true,
      });
    }
  }

  #string(): string {
    const json = this.#json;
    const start = this.#at;
    const end = this.#at = jsonStringEnd(json, start);
    const text = json.slice(start + 1, end - 1);
    return text.length > slicedLengthMax || text.includes("\\")
      ? JSON.parse(json.slice(start, end))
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
    const isRaw = !hasExponent && scale === 1 && size >= 1e16 || !isPlainNumber(text);
    value = isRaw ? this.#convert(text) : Number(text);
    if (isShared) this.#shared.set(text, value);
    return value;
  }
}

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}

/** Returns the value of a JSON text; undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  return ignoring(Error, () => JSON.parse(text));
}

/** Tells whether a value is an object other than an array. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
