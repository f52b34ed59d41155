/**
 * Decodes a stream of text.
 *
 * A byte order mark or `--encoding` selects the encoding. Otherwise, UTF-16 is recognized by its zero
 * bytes, and the first non-ASCII text decides between UTF-8 and Windows-1252. Text that contradicts
 * that choice is replaced by a marker, so that only the affected records are rejected.
 *
 * @module
 */
import { Buffer, isAscii, isUtf8 } from "node:buffer";
import type { ByteInput } from "./byte_input.ts";
import { InputError } from "./input_error.ts";
import type { KeyTemplate } from "./key_template.ts";
import type { FileFormat, ImportOptions } from "./options.ts";
import type { SourceContext } from "./source.ts";

/** The input of a reader for a text format. */
export interface TextInput {
  readonly texts: AsyncIterable<string>;
  /** Reads the same text ahead of `texts`, any number of times. */
  scan(): AsyncIterable<string>;
  /** The start of `texts`. */
  readonly head: string;
  readonly format: FileFormat;
  readonly template: KeyTemplate | undefined;
  /** The number of lines or records that an earlier run imported. */
  readonly skipCount: number;
  readonly options: ImportOptions;
  readonly context: SourceContext;
}

/** Stands for undecodable text. It is random so that no file contains it. */
export const undecodable: string = `\uffff${crypto.randomUUID()}`;
export const undecodableReason: string =
  "the text is not UTF-8 throughout, or does not match the " +
  "file's encoding; specify one with --encoding, such as --encoding windows-1252";

/** Returns the input with notes that `isMuted` can suppress, for records that are only read for their keys. */
export function withMutedNotes(input: TextInput, isMuted: () => boolean): TextInput {
  const { context } = input;
  const note: SourceContext["note"] = (text, count) => {
    if (!isMuted()) context.note(text, count);
  };
  return { ...input, context: { ...context, note } };
}

interface TextOptions {
  readonly encoding?: string;
  log(text: string): void;
}

/** Yields the text of the input without its byte order mark. */
export async function* decodeText(input: ByteInput, options: TextOptions): AsyncGenerator<string> {
  const encoding = markedEncoding(input.head) ?? options.encoding ?? unmarkedUtf16(input.head);
  const texts = encoding === undefined || encoding === "utf-8"
    ? decodeUtf8OrWestern(input.chunks, { ...options, encoding })
    : decodeAs(input.chunks, encoding);
  let isFirst = true;
  for await (const text of texts) {
    if (text === "") continue;
    yield isFirst ? text.replace(/^\ufeff+/, "") : text;
    isFirst = false;
  }
}

export function countLineFeeds(text: string): number {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) count++;
  return count;
}

function markedEncoding(head: Buffer): string | undefined {
  const start = head.toString("hex", 0, 3);
  if (start.startsWith("fffe")) return "utf-16le";
  if (start.startsWith("feff")) return "utf-16be";
  return start === "efbbbf" ? "utf-8" : undefined;
}

function unmarkedUtf16(head: Buffer): string | undefined {
  const zeros = [0, 0];
  const sample = head.subarray(0, 1_024);
  sample.forEach((byte, index) => zeros[index % 2] += Number(byte === 0));
  if (Math.abs(zeros[0] - zeros[1]) <= sample.length / 8) return undefined;
  return zeros[1] > zeros[0] ? "utf-16le" : "utf-16be";
}

async function* decodeAs(
  chunks: AsyncIterable<Uint8Array>,
  encoding: string,
): AsyncGenerator<string> {
  const strict = new TextDecoder(encoding, { fatal: true });
  let line = 1;
  const decode = (chunk?: Uint8Array) => {
    try {
      const text = strict.decode(chunk, { stream: chunk !== undefined });
      line += countLineFeeds(text);
      return text;
    } catch (cause) {
      line += countLineFeeds(new TextDecoder(encoding).decode(chunk).split("\ufffd", 1)[0]);
      const message = `The text near line ${line} is not valid ${encoding}; check --encoding`;
      throw new InputError("invalid_line", message, { cause });
    }
  };
  for await (const chunk of chunks) yield decode(chunk);
  yield decode();
}

async function* decodeUtf8OrWestern(
  chunks: AsyncIterable<Uint8Array>,
  { encoding, log }: TextOptions,
): AsyncGenerator<string> {
  const utf8 = new TextDecoder("utf-8", { ignoreBOM: true });
  const western = new TextDecoder("windows-1252");
  let line = 1;
  for await (const bytes of wholeCharacters(chunks)) {
    const isPlain = isAscii(bytes);
    if (isPlain || (encoding !== western.encoding && isUtf8(bytes))) {
      const text = utf8.decode(bytes);
      if (!isPlain) encoding = utf8.encoding;
      if (encoding === undefined) line += countLineFeeds(text);
      yield text;
      continue;
    }
    const lines = bytes.toString("latin1").split("\n");
    const kinds = lines.map(classify);
    if (encoding === undefined) {
      const isWestern = !kinds.includes("utf-8") && !kinds.includes("unknown");
      encoding = isWestern ? western.encoding : utf8.encoding;
      if (isWestern) {
        log(
          `line ${
            line + kinds.indexOf(encoding)
          } is not UTF-8; reading the file as Windows-1252 (override with --encoding)`,
        );
      }
    }
    const decoded = (encoding === utf8.encoding ? utf8 : western).decode(bytes).split("\n");
    yield decoded.map((text, index) =>
      kinds[index] === "ascii" || kinds[index] === encoding
        ? text
        : text.replaceAll(encoding === utf8.encoding ? /\ufffd+/g : /[\x80-\uffff]+/g, undecodable)
    ).join("\n");
  }
}

/** Returns the likely encoding of a line, given with one character per byte. */
function classify(line: string): string {
  if (!/[\x80-\xff]/.test(line)) return "ascii";
  if (isUtf8(Buffer.from(line, "latin1"))) return "utf-8";
  // Unassigned bytes, whole words without ASCII, and UTF-8 letters are implausible in Western text.
  const isOther = /[\x81\x8d\x8f\x90\x9d]|[\xc0-\xff]{5}|[\x80-\xff]{8}|\xc3[\x9f-\xbf]/.test(line);
  return isOther ? "unknown" : "windows-1252";
}

/** Moves chunk boundaries so that they split neither a UTF-8 sequence nor a short line. */
async function* wholeCharacters(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const bytes = Buffer.concat([rest, chunk]);
    let end = bytes.lastIndexOf(0x0a) + 1;
    if (end === 0 && bytes.length > 4_096) {
      end = bytes.length - 1;
      while (end > bytes.length - 4 && (bytes[end] & 0xc0) === 0x80) end--;
    }
    rest = bytes.subarray(end);
    yield bytes.subarray(0, end);
  }
  yield rest;
}
