/**
 * Splits NDJSON and JSON into the source text of their records.
 *
 * Only boundaries are found here, and `JSON.parse` validates each record. A streaming parser would
 * return values instead of text, and so lose the spelling that an export must keep.
 *
 * @module
 */
import { LineBuffer } from "../../../client/transport.ts";
import { JsonScanner } from "../../../storage/env/mod.ts";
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
  readonly #buffer: LineBuffer;
  #line = 1;

  constructor(separator: "\n" | "\r", sizeBytesMax: number) {
    this.#buffer = new LineBuffer(separator);
    this.#separator = separator;
    this.#sizeBytesMax = sizeBytesMax;
  }

  push(text: string, records: RecordText[]): void {
    const lines = this.#buffer.push(text);
    for (const text of lines) {
      if (exceeds(text, this.#sizeBytesMax)) throw sizeError(this.#line, this.#sizeBytesMax);
      records.push({ text, line: this.#line++ });
    }
    if (this.#buffer.rest.length > this.#sizeBytesMax) {
      throw sizeError(this.#line, this.#sizeBytesMax);
    }
  }

  end(records: RecordText[]): void {
    if (this.#buffer.rest !== "") this.push(this.#separator, records);
  }
}

/** Yields top-level objects, and the objects in top-level arrays. */
export class JsonSplitter implements Splitter {
  readonly #sizeBytesMax: number;
  readonly #scanner = new JsonScanner(refuseOpenString);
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

/** Reports a line that ends inside a string. */
export function refuseOpenString(line: number): never {
  throw lineError(line, "a JSON string is not closed");
}
