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

interface JsonSplitOptions {
  readonly sizeBytesMax: number;
  /** The field of a top-level object that contains the records. */
  readonly field?: string;
  /** Receives each such object, with an empty array in that field. */
  onEnvelope(envelope: RecordText): void;
}

/** Yields the objects in top-level arrays, top-level objects, or the objects in one of their fields. */
export class JsonSplitter implements Splitter {
  readonly #options: JsonSplitOptions;
  readonly #fieldPattern: RegExp;
  #line = 1;
  #isInArray = false;
  /** The nesting depth in the current object; 0 between objects. */
  #depth = 0;
  #isInString = false;
  #isEscaped = false;
  /** The part of the current object that earlier chunks contained. */
  #partial = "";
  #startLine = 1;
  /** The enclosing object, up to the array that is being read. */
  #envelope = "";

  constructor(options: JsonSplitOptions) {
    this.#options = options;
    this.#fieldPattern = new RegExp(
      `${RegExp.escape(JSON.stringify(options.field ?? ""))}\\s*:\\s*\\[$`,
    );
  }

  push(text: string, records: RecordText[]): void {
    const { sizeBytesMax, field, onEnvelope } = this.#options;
    for (let at = 0; at < text.length;) {
      if (this.#depth === 0) {
        this.#readBetween(text[at++]);
        continue;
      }
      const isEnvelope = field !== undefined && !this.#isInArray;
      const start = at;
      at = this.#scan(text, at, isEnvelope);
      this.#partial += text.slice(start, at);
      if (this.#partial.length > sizeBytesMax) throw sizeError(this.#startLine, sizeBytesMax);
      if (this.#depth === 0) {
        if (exceeds(this.#partial, sizeBytesMax)) throw sizeError(this.#startLine, sizeBytesMax);
        const record = { text: this.#partial, line: this.#startLine };
        if (isEnvelope) onEnvelope(record);
        else records.push(record);
      } else if (isEnvelope && this.#depth === 2 && this.#fieldPattern.test(this.#partial)) {
        this.#envelope = this.#partial;
        this.#isInArray = true;
        this.#depth = 0;
      }
    }
  }

  end(): void {
    if (this.#depth === 0 && !this.#isInArray) return;
    const line = this.#depth === 0 ? this.#line : this.#startLine;
    throw lineError(line, "the JSON ends before its closing bracket; the file may be truncated");
  }

  #readBetween(character: string): void {
    if (character === "{") {
      this.#partial = character;
      this.#startLine = this.#line;
      this.#depth = 1;
    } else if (character === "\n") this.#line++;
    else if (character === "[" && !this.#isInArray) this.#isInArray = true;
    else if (character === "]" && this.#isInArray) {
      this.#isInArray = false;
      if (this.#envelope === "") return;
      this.#partial = `${this.#envelope}]`;
      this.#envelope = "";
      this.#depth = 1;
    } else if (!", \t\r\ufeff\x1a".includes(character)) {
      const found = "/#".includes(character) ? "a comment" : JSON.stringify(character);
      throw lineError(this.#line, `expected a JSON object but found ${found}`);
    }
  }

  /** Returns the index after the object, after the start of an envelope's array, or the end. */
  #scan(text: string, start: number, isEnvelope: boolean): number {
    for (let at = start; at < text.length; at++) {
      const character = text[at];
      if (this.#isInString) {
        if (this.#isEscaped) this.#isEscaped = false;
        else if (character === "\\") this.#isEscaped = true;
        else if (character === '"') this.#isInString = false;
        else if (character === "\n") throw lineError(this.#line, "a JSON string is not closed");
      } else if (character === '"') this.#isInString = true;
      else if (character === "\n") this.#line++;
      else if (character === "{" || character === "[") {
        if (++this.#depth === 2 && isEnvelope) return at + 1;
      } else if ((character === "}" || character === "]") && --this.#depth === 0) return at + 1;
    }
    return text.length;
  }
}

/** Removes the whitespace between the tokens of valid JSON. */
export function compactJson(json: string): string {
  let compact = "";
  let start = 0;
  for (let at = 0; at < json.length; at++) {
    if (json[at] === '"') {
      while (json[++at] !== '"') if (json[at] === "\\") at++;
    } else if (json.charCodeAt(at) <= 0x20) {
      compact += json.slice(start, at);
      start = at + 1;
    }
  }
  return compact + json.slice(start);
}
