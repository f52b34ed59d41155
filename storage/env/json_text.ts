/**
 * Finds the boundaries of strings and values in JSON text, for code that must keep their spelling. It does not
 * validate: `JSON.parse` does, before or afterwards.
 *
 * @module
 */
import { latin1Bytes } from "./bytes.ts";

const [quote, backslash, comma, space, lineFeed] = latin1Bytes('"\\, \n');
const [openingBrace, closingBrace, openingBracket, closingBracket] = latin1Bytes("{}[]");

/** Returns the index after the string whose opening quote is at `start`, or the length of a text that ends first. */
export function jsonStringEnd(json: string, start: number): number {
  let end = start;
  for (let isEscaped = true; isEscaped;) {
    end = json.indexOf('"', end + 1);
    if (end < 0) return json.length;
    isEscaped = false;
    for (let at = end - 1; json.charCodeAt(at) === backslash; at--) isEscaped = !isEscaped;
  }
  return end + 1;
}

/** Returns the first index from `start` on that is not whitespace. */
export function jsonSpaceEnd(json: string, start: number): number {
  let at = start;
  while (at < json.length && json.charCodeAt(at) <= space) at++;
  return at;
}

/** Returns the field name that a valid JSON string spells. */
export function jsonName(quoted: string): string {
  return quoted.includes("\\") ? JSON.parse(quoted) : quoted.slice(1, -1);
}

/** Removes the whitespace between the tokens of valid JSON. */
export function compactJson(json: string): string {
  let compact = "";
  let start = 0;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === quote) at = jsonStringEnd(json, at) - 1;
    else if (code <= space) {
      compact += json.slice(start, at);
      start = at + 1;
    }
  }
  return compact + json.slice(start);
}

/** Finds the end of a JSON value that may span chunks, and counts lines. */
export class JsonScanner {
  line = 1;
  /** Whether the last value has ended, so that `scan` starts a new one. */
  isDone = true;
  readonly #onOpenString: ((line: number) => never) | undefined;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  /** @param onOpenString Throws the error for a line that ends inside a string. Valid JSON needs none. */
  constructor(onOpenString?: (line: number) => never) {
    this.#onOpenString = onOpenString;
  }

  /** Returns the index after the value, or the end of the text. */
  scan(text: string, start: number): number {
    let depth = this.#depth;
    let end = -1;
    for (let at = start; end < 0 && at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (this.#isInString || code === quote) {
        at = this.#passString(text, this.#isInString ? at : at + 1);
        if (!this.#isInString && depth === 0) end = at + 1;
      } else if (code === openingBrace || code === openingBracket) depth++;
      else if (code === closingBrace || code === closingBracket) {
        if (depth === 0) end = at;
        else if (--depth === 0) end = at + 1;
      } else if (depth === 0) {
        if (code <= comma && ", \t\r\n".includes(text[at])) end = at;
      } else if (code === lineFeed) this.line++;
    }
    this.#depth = depth;
    this.isDone = end >= 0;
    return end < 0 ? text.length : end;
  }

  /** Returns the index of the closing quote, unless the string continues in the next chunk. */
  #passString(text: string, start: number): number {
    let at = this.#isEscaped ? start + 1 : start;
    for (; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code === quote) break;
      if (code === backslash) at++;
      else if (code === lineFeed) this.#onOpenString?.(this.line);
    }
    this.#isInString = at >= text.length;
    this.#isEscaped = at > text.length;
    return at;
  }
}
