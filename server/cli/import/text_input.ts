/**
 * Decodes a stream of text. A byte order mark or `--encoding` selects the encoding, and the default is UTF-8.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import type { ByteInput } from "./byte_input.ts";
import { EncodingError } from "./input_error.ts";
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
  /** The size of the input before decompression, or 0 if unknown. */
  readonly sizeBytes: number;
  /** False if `scan` has ended early, for lack of temporary space. */
  isScanComplete(): boolean;
  readonly format: FileFormat;
  readonly template: KeyTemplate | undefined;
  /** The number of lines or records that an earlier run imported. */
  readonly skipCount: number;
  readonly options: ImportOptions;
  readonly context: SourceContext;
}

/** The characters that are searched for zero bytes. */
const startLength = 1_024;
const zeroAdvice = "The input has zero bytes, so it is binary data of an unknown format, or text " +
  "that needs --encoding: utf-16le, utf-16be, or utf-8 if the zero bytes are data";

/** Returns the input with notes that `isMuted` can suppress, for records that are only read for their keys. */
export function withMutedNotes(input: TextInput, isMuted: () => boolean): TextInput {
  const { context } = input;
  const note: SourceContext["note"] = (text, count) => {
    if (!isMuted()) context.note(text, count);
  };
  const omit: SourceContext["omit"] = (...given) => {
    if (!isMuted()) context.omit(...given);
  };
  return { ...input, context: { ...context, note, omit } };
}

/**
 * Yields the text of the input without its byte order mark.
 *
 * @param given The value of `--encoding`.
 * @throws {EncodingError} at the first chunk with invalid bytes, none of which is yielded.
 */
export async function* decodeText(input: ByteInput, given?: string): AsyncGenerator<string> {
  const marked = markedEncoding(input.head);
  const encoding = marked ?? given ?? "utf-8";
  const decoder = new TextDecoder(encoding, { fatal: true });
  const mayHaveZeros = (marked ?? given)?.startsWith("utf-") === true;
  let line = 1;
  let start = "";
  let previous: Uint8Array | undefined;
  const decode = (chunk?: Uint8Array): string => {
    let text: string;
    try {
      text = decoder.decode(chunk, { stream: chunk !== undefined });
    } catch (cause) {
      line += countLineFeeds(validStart(chunk, { encoding, previous }));
      const advice = marked !== undefined
        ? "although its byte order mark says so; save the file again"
        : "so name its encoding, such as --encoding windows-1252, windows-1250, shift_jis or utf-16le";
      const message = `line ${line}: the text is not valid ${encoding.toUpperCase()}, ${advice}`;
      throw new EncodingError("invalid_line", message, { cause });
    }
    if (start === "") text = text.replace(/^\ufeff+/, "");
    if (start.length < startLength) {
      start += text.slice(0, startLength - start.length);
      // In UTF-16, ASCII is also valid UTF-8, but with a zero byte beside each character.
      if (!mayHaveZeros && /^[^\n]*\0|\n\0/.test(start)) {
        throw new EncodingError("unsupported_format", zeroAdvice);
      }
    }
    line += countLineFeeds(text);
    previous = chunk;
    return text;
  };
  for await (const chunk of input.chunks) {
    const text = decode(chunk);
    if (text !== "") yield text;
  }
  const rest = decode();
  if (rest !== "") yield rest;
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

/** Returns the text of a chunk up to its first invalid bytes, which the decoder's error does not locate. */
function validStart(
  chunk: Uint8Array | undefined,
  { encoding, previous }: { readonly encoding: string; readonly previous?: Uint8Array },
): string {
  const decoder = new TextDecoder(encoding);
  // A character may have started there.
  decoder.decode(previous, { stream: true });
  return decoder.decode(chunk).split("\ufffd", 1)[0];
}
