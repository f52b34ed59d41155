/**
 * Parses delimited text into rows with line numbers.
 *
 * csv-parse examines every byte, which makes it the bottleneck for wide rows. Rows are therefore split
 * directly with the same result. csv-parse takes over at a huge, malformed or unterminated row.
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

const simpleLineLengthMax = 1_048_576;
const quoteAdvice = 'a quoted field is not closed properly; write a quote inside it as "", ' +
  "or use --no-quotes if quotes are ordinary characters";

/** Yields the non-empty rows. @throws {InputError} after yielding the rows before the error. */
export async function* readRows(
  texts: AsyncIterable<string> | Iterable<string>,
  options: RowOptions,
): AsyncGenerator<Row[]> {
  const { dialect, sizeBytesMax } = options;
  const { comment, copy } = dialect;
  const input = (async function* () {
    yield* texts;
  })();
  const splitRow = rowSplitter(dialect);
  let line = 1;
  let rest = "";
  for (let isSimple = true; isSimple;) {
    const { value, done } = await input.next();
    if (done) break;
    const text = rest + value;
    const rows: Row[] = [];
    let start = 0;
    for (;;) {
      const row: SplitCells = { cells: [], line, quoted: undefined };
      const isComment = comment !== undefined && text.startsWith(comment, start);
      const end = isComment ? endOfLine(text, start) : splitRow(text, start, row);
      if (end === "incomplete") break;
      if (
        end === "malformed" ||
        ((end - start) * 3 > sizeBytesMax && exceeds(text.slice(start, end), sizeBytesMax))
      ) {
        isSimple = false;
        break;
      }
      if (!isComment && (copy !== undefined || !isBlank(row.cells))) rows.push(row);
      line += row.quoted === undefined ? 1 : 1 + countLineFeeds(text.slice(start, end));
      start = end + (text.startsWith("\r\n", end) ? 2 : 1);
    }
    rest = text.slice(start);
    isSimple &&= rest.length <= Math.min(sizeBytesMax, simpleLineLengthMax);
    yield rows;
  }
  async function* remaining(): AsyncGenerator<string> {
    yield rest;
    yield* input;
  }
  yield* parseRows(remaining(), { ...options, line });
}

interface SplitCells {
  readonly cells: string[];
  readonly line: number;
  quoted: boolean[] | undefined;
}

/** Appends the cells of the row at `start`, and returns the index of its line ending. */
type SplitRow = (
  text: string,
  start: number,
  row: SplitCells,
) => number | "incomplete" | "malformed";

function isBlank(cells: readonly string[]): boolean {
  if (cells[0].charCodeAt(0) > 0x20 && cells[0].charCodeAt(0) < 0x7f) return false;
  return (cells.length === 1 && cells[0] === "\x1a") || cells.every((cell) => cell.trim() === "");
}

function endOfLine(text: string, start: number): number | "incomplete" {
  const length = text.slice(start).search(/\n|\r[^]/);
  return length < 0 ? "incomplete" : start + length;
}

function rowSplitter({ delimiter, hasQuotes, isPadded }: Dialect): SplitRow {
  const delimiterCode = delimiter.charCodeAt(0);
  const endOfCell = (text: string, start: number): number => {
    for (let at = start; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code === delimiterCode || code === 0x0a || code === 0x0d) return at;
    }
    return text.length;
  };
  return (text, start, row) => {
    if (delimiter.length !== 1) return "malformed";
    const { cells } = row;
    for (let end: number;; start = end + 1) {
      while (isPadded && text[start] !== delimiter && /[^\S\r\n]/.test(text.charAt(start))) start++;
      if (hasQuotes && text[start] === '"') {
        let closed = text.indexOf('"', start + 1) + 1;
        while (closed > 0 && text[closed] === '"') closed = text.indexOf('"', closed + 1) + 1;
        if (closed === 0) return "incomplete";
        end = endOfCell(text, closed);
        const inner = text.slice(start + 1, closed - 1);
        const cell = inner.includes('"') ? inner.replaceAll('""', '"') : inner;
        (row.quoted ??= [])[cells.length] = true;
        const tail = text.slice(closed, end);
        if ((isPadded ? tail.trim() : tail) === "") cells.push(cell);
        else if (isPadded || /[\r\n]/.test(cell)) return "malformed";
        else cells.push(`"${cell}"${tail}`);
      } else {
        end = endOfCell(text, start);
        cells.push(isPadded ? text.slice(start, end).trimEnd() : text.slice(start, end));
      }
      if (text[end] === delimiter) continue;
      // A final CR may be half of a CRLF.
      return text[end] === "\n" || end + 1 < text.length ? end : "incomplete";
    }
  };
}

/** Like `readRows`, using only csv-parse. */
export async function* parseRows(
  texts: AsyncIterable<string>,
  { dialect, sizeBytesMax, line }: RowOptions & { readonly line: number },
): AsyncGenerator<Row[]> {
  const { Parser }: typeof Csv = await import("npm:csv-parse@7.0.3" as string);
  let quoted: boolean[] | undefined;
  let commentCount = 0;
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
  const rows: Row[] = [];
  let error: InputError | undefined;
  /** The input since the chunk in which the last row ended. */
  let recent = "";
  let pendingLength = 0;
  // Taking rows here bypasses the stream's buffer, which would discard them on an error.
  parser.push = (cells: string[] | null) => {
    if (cells === null || error !== undefined) return true;
    line += parser.info.comment_lines - commentCount;
    commentCount = parser.info.comment_lines;
    const joined = cells.join(" ");
    const breakCount = countLineFeeds(joined);
    if (exceeds(joined, sizeBytesMax)) error = sizeError(line, sizeBytesMax);
    else if (hasRunawayQuote(cells, recent)) error = lineError(line, quoteAdvice);
    else if (dialect.copy !== undefined || !isBlank(cells)) rows.push({ cells, line, quoted });
    quoted = undefined;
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
    cell.startsWith('"') && /[\r\n]/.test(cell) &&
    !input.includes(`"${cell.replaceAll('"', '""')}"`)
  );
}
