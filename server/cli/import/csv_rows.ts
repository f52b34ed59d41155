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
  /** True at the index of each quoted cell. Undefined if there is none. */
  readonly quoted: readonly boolean[] | undefined;
  /** True if quotes enclose a line ending. */
  readonly isMultiline?: boolean;
}

export interface Dialect {
  readonly delimiter: string;
  /** Whether spaces around delimiters are padding instead of data. */
  readonly isPadded: boolean;
  readonly hasQuotes: boolean;
  /** The start of lines to skip. */
  readonly comment?: string;
  /** The format of PostgreSQL's COPY, in which even a blank row is data. */
  readonly copy?: "text" | "csv";
}

export interface RowOptions {
  readonly dialect: Dialect;
  readonly sizeBytesMax: number;
}

const quoteAdvice = 'a quoted field is not closed properly; write a quote inside it as "", ' +
  "or use --no-quotes if quotes are ordinary characters";

/** Yields the non-empty rows. @throws {InputError} after yielding the rows before the error. */
export async function* readRows(
  texts: AsyncIterable<string> | Iterable<string>,
  { dialect, sizeBytesMax }: RowOptions,
): AsyncGenerator<Row[]> {
  const { Parser }: typeof Csv = await import("npm:csv-parse@7.0.3" as string);
  let quoted: boolean[] | undefined;
  const parser = new Parser({
    comment: dialect.comment,
    comment_no_infix: true,
    cast(cell, { quoting, index }) {
      if (quoting) (quoted ??= [])[index] = true;
      return cell;
    },
    delimiter: dialect.delimiter,
    record_delimiter: ["\r\n", "\n", "\r"],
    quote: dialect.hasQuotes ? '"' : false,
    trim: dialect.isPadded,
    relax_column_count: true,
    relax_quotes: true,
  });
  trimFieldContext(parser);
  const rows: Row[] = [];
  let error: InputError | undefined;
  let line = 1;
  let commentCount = 0;
  let readBytes = 0;
  let parsedLineCount = 0;
  /** The input since the chunk in which the last row ended. */
  let recent = "";
  let pendingLength = 0;
  // Taking rows here bypasses the stream's buffer, which would discard them on an error.
  parser.push = (cells: string[] | null) => {
    if (cells === null || error !== undefined) return true;
    const { info } = parser;
    // The parser builds a costly error for each row that is not as wide as the first, such as all below a title.
    (info as { records: number }).records = 0;
    line += info.comment_lines - commentCount;
    // The parser's own count is not exact: inside quotes, it takes CRLF for two lines.
    const isMultiline = info.lines - parsedLineCount > 1 &&
      cells.some((cell) => /[\r\n]/.test(cell));
    if (info.bytes - readBytes > sizeBytesMax && exceeds(cells.join(" "), sizeBytesMax)) {
      error = sizeError(line, sizeBytesMax);
    } else if (isMultiline && hasRunawayQuote(cells, recent)) {
      error = lineError(line, quoteAdvice);
    } else if (dialect.copy !== undefined || !isBlank(cells)) {
      rows.push({ cells, line, quoted, isMultiline });
    }
    line += isMultiline ? 1 + countLineFeeds(cells.join("")) : 1;
    quoted = undefined;
    parsedLineCount = info.lines;
    commentCount = info.comment_lines;
    readBytes = info.bytes;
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
    // The parser looks a few bytes ahead, so the next row can start in earlier chunks.
    if (line > lineBefore) [recent, pendingLength] = [previous + text, 0];
    if (pendingLength > sizeBytesMax) error ??= sizeError(line, sizeBytesMax);
    if (error !== undefined) break;
    previous = (previous + text.slice(-16)).slice(-16);
    yield rows.splice(0);
  }
  if (error === undefined) await feed();
  yield rows;
  if (error !== undefined) throw error;
}

/**
 * Gives `cast` only the facts that it reads. csv-parse copies all its counters three times for each cell, which takes
 * a third of its time in a wide table. No option avoids that, and the rows are the same without this.
 */
function trimFieldContext(parser: Csv.Parser): void {
  const { api, state } = parser as unknown as {
    readonly api: { __infoField(): object };
    readonly state: { readonly wasQuoting: boolean; readonly record: readonly string[] };
  };
  api.__infoField = () => ({ quoting: state.wasQuoting, index: state.record.length });
}

function isBlank(cells: readonly string[]): boolean {
  if (cells[0].charCodeAt(0) > 0x20 && cells[0].charCodeAt(0) < 0x7f) return false;
  return (cells.length === 1 && cells[0] === "\x1a") || cells.every((cell) => cell.trim() === "");
}

/** With `relax_quotes`, an unclosed quote swallows the rows up to the next one, and stays in the cell. */
function hasRunawayQuote(cells: readonly string[], input: string): boolean {
  return cells.some((cell) =>
    cell.startsWith('"') && /[\r\n]/.test(cell) &&
    !input.includes(`"${cell.replaceAll('"', '""')}"`)
  );
}
