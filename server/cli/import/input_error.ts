/**
 * Errors in a file that prevent reading the rest of it.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { CliError } from "../support/cli_error.ts";
import { sizeText } from "../support/output.ts";

export class InputError extends CliError {}

/** Bytes that are not text in the encoding in use. Unlike other faults, they put the whole input in doubt. */
export class EncodingError extends InputError {}

/** Returns whether a look ahead may ignore an error, because the import reports it after the rows that precede it. */
export function isReportedLater(error: unknown): boolean {
  return error instanceof InputError && !(error instanceof EncodingError);
}

export function lineError(line: number, cause: string): InputError {
  return new InputError("invalid_line", `line ${line}: ${cause}`);
}

export function sizeError(line: number, sizeBytesMax: number): InputError {
  return lineError(
    line,
    `the record exceeds ${
      sizeText(sizeBytesMax)
    }; check for an unclosed quote or bracket, or raise --max-record-size`,
  );
}

/** Returns whether a text exceeds a size in UTF-8. */
export function exceeds(text: string, sizeBytesMax: number): boolean {
  return text.length * 3 > sizeBytesMax && Buffer.byteLength(text) > sizeBytesMax;
}
