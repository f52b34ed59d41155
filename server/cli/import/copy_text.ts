/**
 * The text format of PostgreSQL's COPY: one row per line, no quotes, and backslash escapes.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Row, RowOptions } from "./csv_rows.ts";
import { InputError, isReportedLater } from "./input_error.ts";
import { LineSplitter, type RecordText } from "./json_split.ts";
import type { TextInput } from "./text_input.ts";

export const copyNull = "\\N";

const controls: Readonly<Record<string, string>> = {
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
};

/** Yields the rows. A cell that had escapes counts as quoted, so `\\N` is not mistaken for NULL. */
export async function* readCopyRows(
  texts: AsyncIterable<string> | Iterable<string>,
  { dialect: { delimiter }, sizeBytesMax }: RowOptions,
): AsyncGenerator<Row[]> {
  const splitter = new LineSplitter("\n", sizeBytesMax);
  const lines: RecordText[] = [];
  const take = () =>
    lines.splice(0).map(({ text, line }) => rowOf(text, { delimiter, line }))
      .filter((row) => row !== undefined);
  try {
    for await (const text of texts) {
      splitter.push(text, lines);
      yield take();
    }
    splitter.end(lines);
  } catch (error) {
    if (error instanceof InputError) yield take();
    throw error;
  }
  yield take();
}

/**
 * Returns whether a tab-separated file is COPY text. That takes a NULL, and no backslash that COPY
 * would not have written. Escapes alone could be Windows paths, so they only cause a warning.
 */
export async function isCopyText({ head, scan, context }: TextInput): Promise<boolean> {
  let hasNull = false;
  let hasEscape = false;
  let hasOther = false;
  let rest = "";
  const inspect = (text: string) => {
    if (!text.includes("\\")) return;
    for (
      const [, marker, escape] of text.matchAll(/(?<![^\t\n])(\\N)(?![^\t\r\n])|\\([\\bfnrtv.])?/g)
    ) {
      if (marker !== undefined) hasNull = true;
      else if (escape !== undefined) hasEscape = true;
      else hasOther = true;
    }
  };
  try {
    for await (const piece of scan()) {
      const text = rest + piece;
      const end = text.lastIndexOf("\n") + 1 ||
        (text.length > 1_048_576 ? text.search(/.\\*.?$/s) : 0);
      inspect(text.slice(0, end));
      rest = text.slice(end);
      if (hasOther) return false;
    }
    inspect(rest);
  } catch (error) {
    if (!isReportedLater(error)) throw error;
  }
  if (hasOther) return false;
  const lines = head.split("\n").slice(0, -1).filter((line) =>
    line.trim() !== "" && !line.startsWith("\\.")
  );
  const isRegular = !head.startsWith('"') &&
    new Set(lines.map((line) => line.split("\t").length)).size === 1;
  if (hasNull && isRegular) {
    context.log(
      "reading PostgreSQL COPY text: \\N is null, and backslash escapes are decoded " +
        "(confirm with --format pg-text, or override with --format tsv --no-null)",
    );
    return true;
  }
  if (hasEscape) {
    context.log(
      "backslashes are imported unchanged; if they are escapes of PostgreSQL's COPY, use --format pg-text",
    );
  }
  return false;
}

function rowOf(
  ended: string,
  { delimiter, line }: { readonly delimiter: string; readonly line: number },
): Row | undefined {
  const text = ended.endsWith("\r") ? ended.slice(0, -1) : ended;
  if (!text.includes("\\")) return { cells: text.split(delimiter), line, quoted: undefined };
  if (text === "\\.") return undefined;
  const cells: string[] = [];
  const quoted: boolean[] = [];
  for (let start = 0, end = 0; start <= text.length; start = end += delimiter.length) {
    while (end < text.length && !text.startsWith(delimiter, end)) end += text[end] === "\\" ? 2 : 1;
    const cell = text.slice(start, end);
    const isEscaped = cell !== copyNull && cell.includes("\\");
    cells.push(isEscaped ? unescaped(cell) : cell);
    quoted.push(isEscaped);
  }
  return { cells, line, quoted };
}

function unescaped(cell: string): string {
  return cell.replaceAll(
    /(?:\\[0-7]{1,3}|\\x[\da-fA-F]{1,2})+|\\(.)/gs,
    (codes, letter?: string) => {
      if (letter !== undefined) return controls[letter] ?? letter;
      const bytes = codes.split("\\").slice(1).map((code) =>
        code.startsWith("x") ? parseInt(code.slice(1), 16) : parseInt(code, 8)
      );
      return Buffer.from(bytes).toString();
    },
  );
}
