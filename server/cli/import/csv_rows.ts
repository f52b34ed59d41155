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
}

export interface Dialect {
  readonly delimiter: string;
  /** Whether spaces around delimiters are padding instead of data. */
  readonly isPadded: boolean;
  readonly hasQuotes: boolean;
}

interface RowOptions {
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
  const input = (async function* () {
    yield* texts;
  })();
  const splitRow = rowSplitter(options.dialect);
  let line = 1;
  let rest = "";
  for (let isSimple = true; isSimple;) {
    const { value, done } = await input.next();
    if (done) break;
    const text = rest + value;
    const rows: Row[] = [];
    let start = 0;
    for (;;) {
      const cells: string[] = [];
      const end = splitRow(text, start, cells);
      if (end === "incomplete") break;
      if (end === "malformed" || exceeds(text.slice(start, end), options.sizeBytesMax)) {
        isSimple = false;
        break;
      }
      const isEndMark = cells.length === 1 && cells[0] === "\x1a";
      if (!isEndMark && cells.some((cell) => cell.trim() !== "")) rows.push({ cells, line });
      line += 1 + countLineFeeds(text.slice(start, end));
      start = end + (text.startsWith("\r\n", end) ? 2 : 1);
    }
    rest = text.slice(start);
    isSimple &&= rest.length <= Math.min(options.sizeBytesMax, simpleLineLengthMax);
    yield rows;
  }
  async function* remaining(): AsyncGenerator<string> {
    yield rest;
    yield* input;
  }
  yield* parseRows(remaining(), { ...options, line });
}

/** Appends the cells of the row at `start`, and returns the index of its line ending. */
type SplitRow = (
  text: string,
  start: number,
  cells: string[],
) => number | "incomplete" | "malformed";

function rowSplitter({ delimiter, hasQuotes, isPadded }: Dialect): SplitRow {
  const unquoted = new RegExp(`[^${RegExp.escape(delimiter)}\\r\\n]*`, "y");
  const endOfCell = (text: string, start: number): number => {
    unquoted.lastIndex = start;
    unquoted.test(text);
    return unquoted.lastIndex;
  };
  return (text, start, cells) => {
    if (delimiter.length !== 1) return "malformed";
    for (let end: number;; start = end + 1) {
      while (isPadded && text[start] !== delimiter && /[^\S\r\n]/.test(text.charAt(start))) start++;
      if (hasQuotes && text[start] === '"') {
        let closed = text.indexOf('"', start + 1) + 1;
        while (closed > 0 && text[closed] === '"') closed = text.indexOf('"', closed + 1) + 1;
        if (closed === 0) return "incomplete";
        end = endOfCell(text, closed);
        const cell = text.slice(start + 1, closed - 1).replaceAll('""', '"');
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
  const parser = new Parser({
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
    const joined = cells.join(" ");
    const breakCount = countLineFeeds(joined);
    if (exceeds(joined, sizeBytesMax)) error = sizeError(line, sizeBytesMax);
    else if (hasRunawayQuote(cells, recent)) error = lineError(line, quoteAdvice);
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
    cell.startsWith('"') && /[\r\n]/.test(cell) &&
    !input.includes(`"${cell.replaceAll('"', '""')}"`)
  );
}
