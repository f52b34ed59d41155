/**
 * Splits out the records that `--records` names, at any depth, without holding the file in memory.
 *
 * @module
 */
import { JsonScanner } from "../../../storage/env/mod.ts";
import { exceeds, lineError, sizeError } from "./input_error.ts";
import { type RecordText, refuseOpenString, type Splitter } from "./json_split.ts";

interface PathOptions {
  readonly sizeBytesMax: number;
  /** Names and array indexes, separated by dots. Empty for the top level. */
  readonly path: string;
  /** Receives each top-level value without its records, and whether it had the path. */
  onEnvelope(envelope: RecordText, isFound: boolean): void;
}

/** An open array or object on the path. */
interface Frame {
  readonly isArray: boolean;
  /** The path from here to the records. Empty if the items are the records. */
  readonly rest: string;
  index: number;
  /** The name of the member whose value comes next. */
  name: string | undefined;
}

/** Larger values beside the path are skipped unchecked. */
const siblingLengthMax = 1_048_576;

export class JsonPathSplitter implements Splitter {
  readonly #options: PathOptions;
  readonly #scanner = new JsonScanner(refuseOpenString);
  readonly #frames: Frame[] = [];
  /** What the scanner is reading, if anything. */
  #role: "name" | "record" | "sibling" | "skipped" | undefined;
  #partial = "";
  #startLine = 1;
  #envelope = "";
  #envelopeLine = 1;
  #isFound = false;

  constructor(options: PathOptions) {
    this.#options = options;
  }

  push(text: string, records: RecordText[]): void {
    const { sizeBytesMax } = this.#options;
    for (let at = 0; at < text.length;) {
      if (this.#role === undefined && this.#readBetween(text[at])) {
        at++;
        continue;
      }
      const start = at;
      at = this.#scanner.scan(text, at);
      if (this.#role !== "skipped") this.#partial += text.slice(start, at);
      if (
        this.#role === "sibling" && this.#partial.length > Math.min(siblingLengthMax, sizeBytesMax)
      ) {
        [this.#role, this.#partial] = ["skipped", "null"];
      }
      if (this.#partial.length > sizeBytesMax) throw sizeError(this.#startLine, sizeBytesMax);
      if (this.#scanner.isDone) this.#endValue(records);
    }
  }

  end(): void {
    if (this.#frames.length === 0) return;
    const line = this.#role === undefined ? this.#scanner.line : this.#startLine;
    throw lineError(line, "the JSON ends before its closing bracket; the file may be truncated");
  }

  /** Returns false if the character starts a value for the scanner. */
  #readBetween(character: string): boolean {
    const frame = this.#frames.at(-1);
    if (character === "\n") this.#scanner.line++;
    else if (" \t\r\ufeff\x1a".includes(character)) return true;
    else if (character === "," || (character === ":" && frame?.name !== undefined)) {
      if (frame?.rest) this.#append(character);
    } else if (frame?.name === undefined && character === (frame?.isArray ? "]" : "}") && frame) {
      this.#close(character);
    } else {
      const isName = frame?.isArray === false && frame.name === undefined;
      const rest = frame === undefined ? this.#options.path : isName ? undefined : restAfter(frame);
      if (rest !== undefined && "[{".includes(character)) return this.#open(character, rest);
      const expected = isName ? /"/ : frame?.rest === "" && frame.isArray ? /\{/ : /[-\d"[{tfn]/;
      if (frame === undefined || !expected.test(character)) {
        const found = "/#".includes(character) ? "a comment" : JSON.stringify(character);
        throw lineError(
          this.#scanner.line,
          `expected a JSON ${isName ? "field" : "object"} but found ${found}`,
        );
      }
      this.#role = isName ? "name" : frame.rest === "" ? "record" : "sibling";
      this.#startLine = this.#scanner.line;
      return false;
    }
    return true;
  }

  #open(bracket: string, rest: string): true {
    if (this.#frames.length === 0) this.#envelopeLine = this.#scanner.line;
    this.#frames.push({ isArray: bracket === "[", rest, index: 0, name: undefined });
    this.#isFound ||= rest === "";
    this.#append(bracket);
    return true;
  }

  #close(bracket: string): void {
    this.#frames.pop();
    this.#append(bracket);
    if (this.#frames.length > 0) return this.#advance();
    this.#options.onEnvelope({ text: this.#envelope, line: this.#envelopeLine }, this.#isFound);
    [this.#envelope, this.#isFound] = ["", false];
  }

  #endValue(records: RecordText[]): void {
    const { sizeBytesMax } = this.#options;
    const frame = this.#frames[this.#frames.length - 1];
    const [role, text, line] = [this.#role, this.#partial, this.#startLine];
    [this.#role, this.#partial] = [undefined, ""];
    if (frame.rest !== "") this.#append(text);
    if (role === "record") {
      if (exceeds(text, sizeBytesMax)) throw sizeError(line, sizeBytesMax);
      records.push({ text, line, name: frame.name });
    }
    if (role !== "name") return this.#advance();
    try {
      frame.name = JSON.parse(text);
    } catch {
      throw lineError(line, "the name of a JSON field is invalid");
    }
  }

  #advance(): void {
    const frame = this.#frames[this.#frames.length - 1];
    frame.index++;
    frame.name = undefined;
  }

  #append(text: string): void {
    const { sizeBytesMax } = this.#options;
    this.#envelope += text;
    if (this.#envelope.length > sizeBytesMax) throw sizeError(this.#envelopeLine, sizeBytesMax);
  }
}

/** Returns the path that remains inside the next item, or undefined if the path leads elsewhere. */
function restAfter({ isArray, rest, index, name }: Frame): string | undefined {
  if (rest === "") return undefined;
  // Without an index, the path continues in every item, such as each page of a response.
  if (isArray && !/^\d+(\.|$)/.test(rest)) return rest;
  const step = name ?? String(index);
  return rest === step || rest.startsWith(`${step}.`) ? rest.slice(step.length + 1) : undefined;
}
