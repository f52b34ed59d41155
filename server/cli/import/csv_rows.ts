/**
 * Parses delimited text into rows with line numbers.
 *
 * csv-parse examines every byte, which makes it the bottleneck for wide rows. Rows are therefore split
 * directly as long as each is one well-formed line, and csv-parse takes over at the first that is not.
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
  let line = 1;
  let rest = "";
  for (let isSimple = !options.dialect.isPadded; isSimple;) {
    const { value, done } = await input.next();
    if (done) break;
    const lines = (rest + value).split("\n");
    const rows: Row[] = [];
    let index = 0;
    for (; index < lines.length - 1; index++, line++) {
      const cells = splitLine(lines[index], options);
      if (cells === undefined) break;
      if (cells.some((cell) => cell.trim() !== "")) rows.push({ cells, line });
    }
    rest = lines.slice(index).join("\n");
    isSimple = index === lines.length - 1 &&
      rest.length <= Math.min(options.sizeBytesMax, simpleLineLengthMax);
    yield rows;
  }
  async function* remaining(): AsyncGenerator<string> {
    yield rest;
    yield* input;
  }
  yield* parseRows(remaining(), { ...options, line });
}

/** Returns the cells of a line, or `undefined` if it needs the full parser. */
function splitLine(line: string, { dialect, sizeBytesMax }: RowOptions): string[] | undefined {
  const { delimiter, hasQuotes } = dialect;
  const text = line.endsWith("\r") ? line.slice(0, -1) : line;
  if (text.includes("\r") || exceeds(text, sizeBytesMax)) return undefined;
  if (!hasQuotes || !text.includes('"')) return text.split(delimiter);
  const cells: string[] = [];
  for (let start = 0, end: number; start <= text.length; start = end + 1) {
    if (text[start] === '"') {
      end = text.indexOf('"', start + 1) + 1;
      while (end > 0 && text[end] === '"') end = text.indexOf('"', end + 1) + 1;
      if (end === 0 || (end < text.length && text[end] !== delimiter)) return undefined;
      cells.push(text.slice(start + 1, end - 1).replaceAll('""', '"'));
    } else {
      end = text.indexOf(delimiter, start);
      if (end < 0) end = text.length;
      cells.push(text.slice(start, end));
    }
  }
  return cells;
}

async function* parseRows(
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
