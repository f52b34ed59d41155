/**
 * Splits NDJSON and JSON into the source text of their records.
 *
 * Only boundaries are found here, and `JSON.parse` validates each record. A streaming parser would
 * return values instead of text, and so lose the spelling that an export must keep.
 *
 * @module
 */
import { exceeds, lineError, sizeError } from "./input_error.ts";

export interface RecordText {
  readonly text: string;
  readonly line: number;
  /** Set for a member of an object of records. */
  readonly name?: string;
}

export interface Splitter {
  /** Appends the records that `text` completes. They remain valid if this throws. */
  push(text: string, records: RecordText[]): void;
  end(records: RecordText[]): void;
}

/** Yields every line, including empty ones. */
export class LineSplitter implements Splitter {
  readonly #separator: string;
  readonly #sizeBytesMax: number;
  #rest = "";
  #line = 1;

  constructor(separator: string, sizeBytesMax: number) {
    this.#separator = separator;
    this.#sizeBytesMax = sizeBytesMax;
  }

  push(text: string, records: RecordText[]): void {
    const lines = text.split(this.#separator);
    lines[0] = this.#rest + lines[0];
    this.#rest = lines.pop() ?? "";
    for (const text of lines) {
      if (exceeds(text, this.#sizeBytesMax)) throw sizeError(this.#line, this.#sizeBytesMax);
      records.push({ text, line: this.#line++ });
    }
    if (this.#rest.length > this.#sizeBytesMax) throw sizeError(this.#line, this.#sizeBytesMax);
  }

  end(records: RecordText[]): void {
    if (this.#rest !== "") this.push(this.#separator, records);
  }
}

/** Yields top-level objects, and the objects in top-level arrays. */
export class JsonSplitter implements Splitter {
  readonly #sizeBytesMax: number;
  readonly #scanner = new ValueScanner();
  #isInArray = false;
  /** The part of the current object that earlier chunks contained. */
  #partial = "";
  #startLine = 1;

  constructor(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  push(text: string, records: RecordText[]): void {
    const sizeBytesMax = this.#sizeBytesMax;
    for (let at = 0; at < text.length;) {
      if (this.#scanner.isDone) {
        if (text[at] !== "{") {
          this.#readBetween(text[at++]);
          continue;
        }
        [this.#partial, this.#startLine] = ["", this.#scanner.line];
      }
      const start = at;
      at = this.#scanner.scan(text, at);
      this.#partial += text.slice(start, at);
      if (this.#partial.length > sizeBytesMax) throw sizeError(this.#startLine, sizeBytesMax);
      if (!this.#scanner.isDone) continue;
      if (exceeds(this.#partial, sizeBytesMax)) throw sizeError(this.#startLine, sizeBytesMax);
      records.push({ text: this.#partial, line: this.#startLine });
    }
  }

  end(): void {
    if (this.#scanner.isDone && !this.#isInArray) return;
    const line = this.#scanner.isDone ? this.#scanner.line : this.#startLine;
    throw lineError(line, "the JSON ends before its closing bracket; the file may be truncated");
  }

  #readBetween(character: string): void {
    if (character === "\n") this.#scanner.line++;
    else if (character === "[" && !this.#isInArray) this.#isInArray = true;
    else if (character === "]" && this.#isInArray) this.#isInArray = false;
    else if (!", \t\r\ufeff\x1a".includes(character)) {
      const found = "/#".includes(character) ? "a comment" : JSON.stringify(character);
      throw lineError(this.#scanner.line, `expected a JSON object but found ${found}`);
    }
  }
}

/** Finds the end of a JSON value that may span chunks, and counts lines. */
export class ValueScanner {
  line = 1;
  /** Whether the last value has ended, so that `scan` starts a new one. */
  isDone = true;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  /** Returns the index after the value, or the end of the text. */
  scan(text: string, start: number): number {
    this.isDone = true;
    for (let at = start; at < text.length; at++) {
      const character = text[at];
      if (this.#isInString) {
        if (this.#isEscaped) this.#isEscaped = false;
        else if (character === "\\") this.#isEscaped = true;
        else if (character === '"') {
          this.#isInString = false;
          if (this.#depth === 0) return at + 1;
        } else if (character === "\n") throw lineError(this.line, "a JSON string is not closed");
      } else if (character === '"') this.#isInString = true;
      else if (character === "{" || character === "[") this.#depth++;
      else if (this.#depth === 0) {
        if (",]} \t\r\n".includes(character)) return at;
      } else if (character === "\n") this.line++;
      else if ((character === "}" || character === "]") && --this.#depth === 0) return at + 1;
    }
    this.isDone = false;
    return text.length;
  }
}

/** Removes the whitespace between the tokens of valid JSON. */
export function compactJson(json: string): string {
  let compact = "";
  let start = 0;
  for (let at = 0; at < json.length; at++) {
    let code = json.charCodeAt(at);
    if (code === 0x22) {
      while ((code = json.charCodeAt(++at)) !== 0x22) if (code === 0x5c) at++;
    } else if (code <= 0x20) {
      compact += json.slice(start, at);
      start = at + 1;
    }
  }
  return compact + json.slice(start);
}
