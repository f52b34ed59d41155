/**
 * Reads the lines of a response, a file or a pipe.
 *
 * @module
 */
import { LineBuffer } from "../../../client/transport.ts";
import { CliError } from "./cli_error.ts";

/** The longest accepted line: the largest value as base64, and some room. */
const lineLengthMax = 67_108_864;

/**
 * Yields the lines of a stream without their line breaks. The last line needs none.
 *
 * @throws {CliError} for a line that is too long, and for bytes that are not UTF-8.
 */
export async function* readLines(stream: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  const buffer = new LineBuffer();
  for await (const chunk of stream) {
    const lines = buffer.push(decode(decoder, chunk));
    if (buffer.rest.length > lineLengthMax) {
      throw new CliError("invalid_line", `Input line exceeds ${lineLengthMax} characters`);
    }
    yield* lines;
  }
  const rest = buffer.rest + decode(decoder);
  if (rest !== "") yield rest;
}

function decode(decoder: TextDecoder, chunk?: Uint8Array): string {
  try {
    return chunk === undefined ? decoder.decode() : decoder.decode(chunk, { stream: true });
  } catch (error) {
    throw new CliError("invalid_line", "Input is not UTF-8", { cause: error });
  }
}
