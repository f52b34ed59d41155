/**
 * Parses delimited text into rows with line numbers.
 *
 * @module
 */
import type * as Csv from "npm:csv-parse@7.0.3";
import { exceeds, type InputError, lineError, sizeError } from "./input_error.ts";
import { countLineFeeds } from "./text_input.ts";

export interface Row {
  readonly cells: readonly string[];
  /** The line on which the row starts. */
  readonly line: number;
}

export interface Dialect {
  readonly delimiter: string;
  /** Whether spaces around delimiters are padding instead of data. */
  readonly isPadded: boolean;
  readonly hasQuotes: boolean;
}

const quoteAdvice = 'a quoted field is not closed properly; write a quote inside it as "", ' +
  "or use --no-quotes if quotes are ordinary characters";

/** Yields the non-empty rows. @throws {InputError} after yielding the rows before the error. */
export async function* readRows(
  texts: AsyncIterable<string> | Iterable<string>,
  { dialect, sizeBytesMax }: { readonly dialect: Dialect; readonly sizeBytesMax: number },
): AsyncGenerator<Row[]> {
  const { Parser }: typeof Csv = await import("npm:csv-parse@7.0.3" as string);
  const parser = new Parser({
    delimiter: dialect.delimiter,
    record_delimiter: ["\r\n", "\n", "\r"],
    quote: dialect.hasQuotes ? '"' : false,
    trim: dialect.isPadded,
    relax_column_count: true,
    relax_quotes: true,
  });
  const rows: Row[] = [];
  let line = 1;
  let error: InputError | undefined;
  /** The input since the chunk in which the last row ended. */
  let recent = "";
  let pendingLength = 0;
  // Taking rows here bypasses the stream's buffer, which would discard them on an error.
  parser.push = (cells: string[] | null) => {
    if (cells === null || error !== undefined) return true;
    const joined = cells.join(" ");
    const breakCount = countLineFeeds(joined);
    if (exceeds(joined, sizeBytesMax)) error = sizeError(line, sizeBytesMax);
    else if (breakCount > 0 && hasRunawayQuote(cells, recent)) error = lineError(line, quoteAdvice);
    else if (joined.trim() !== "" && joined !== "\x1a") rows.push({ cells, line });
    line += 1 + breakCount;
    return true;
  };
  // The callbacks below receive the same error.
  parser.on("error", () => {});
  const feed = async (text?: string) => {
    const failure = await new Promise<unknown>((resolve) =>
      text === undefined ? parser.end(resolve as () => void) : parser.write(text, resolve)
    );
    if (failure) error ??= lineError(line, quoteAdvice);
  };
  let previous = "";
  for await (const text of texts) {
    const lineBefore = line;
    recent += text;
    pendingLength += text.length;
    await feed(text);
    // The parser looks a few bytes ahead, so the next row can start in the previous chunk.
    if (line > lineBefore) [recent, pendingLength] = [previous.slice(-16) + text, 0];
    if (pendingLength > sizeBytesMax) error ??= sizeError(line, sizeBytesMax);
    if (error !== undefined) break;
    previous = text;
    yield rows.splice(0);
  }
  if (error === undefined) await feed();
  yield rows;
  if (error !== undefined) throw error;
}

/** With `relax_quotes`, an unclosed quote swallows the rows up to the next one, and stays in the cell. */
function hasRunawayQuote(cells: readonly string[], input: string): boolean {
  return cells.some((cell) =>
    cell.startsWith('"') && cell.includes("\n") &&
    !input.includes(`"${cell.replaceAll('"', '""')}"`)
  );
}
