/**
 * The file formats of `ankylo export`. All have the fields of an NDJSON entry.
 *
 * In CSV, `value` is the stored text. A key or value that a spreadsheet could evaluate goes in its base64 column:
 * unlike a leading apostrophe, that cannot be mistaken for data.
 *
 * @module
 */
import { type EntryFields, storedBytes, storedText } from "../support/entry_text.ts";

/** Turns a stream of NDJSON lines into a file. */
export interface ExportFormat {
  readonly head: string;
  readonly tail: string;
  entry(line: string, index: number): string;
  /** Returns what the user should know about the entries so far. */
  remarks?(): readonly string[];
}

/** The formats by the value of `--format`. */
export const exportFormats: Readonly<Record<string, ExportFormat>> = {
  ndjson: { head: "", tail: "", entry: (line) => `${line}\n` },
  json: {
    head: "[",
    tail: "\n]\n",
    entry: (line, index) => `${index === 0 ? "" : ","}\n${jsonItem(line)}`,
  },
  csv: tableFormat(","),
  tsv: tableFormat("\t"),
};

const encoder = new TextEncoder();
/** A spreadsheet that splits at semicolons or tabs also starts cells inside our quoted ones. */
const formula = /^\s*[-=+@－＝＋＠]|^[\t\r\n]|[;\t\r\n]"*[-=+@]/;
const negativeNumber = /^-\d+(\.\d+)?([eE][-+]?\d+)?$/;
const unprintable = /(?![\t\r\n])[\p{Cc}\ufeff]/u;

/** A reader skips the whitespace around a JSON value, so a value that has some is written as base64. */
function jsonItem(line: string): string {
  if (!/,"value":\s|\s,"contentType":/.test(line)) return line;
  const entry: EntryFields = JSON.parse(line);
  return JSON.stringify({
    ...entry,
    value: undefined,
    valueBase64: storedBytes(line, entry).toBase64(),
  });
}

function tableFormat(delimiter: string): ExportFormat {
  const names = "key,keyBase64,value,valueBase64,contentType,versionstamp,expiresAt";
  return {
    head: `${names.replaceAll(",", delimiter)}\r\n`,
    tail: "",
    entry: (line) => tableRow(line, delimiter),
  };
}

function tableRow(line: string, delimiter: string): string {
  const entry: EntryFields & { versionstamp: string; expiresAt: string | null } = JSON.parse(line);
  const cells = [
    ...textOrBase64(entry.key, { base64: entry.keyBase64, delimiter }),
    ...textOrBase64(storedText(line, entry), { base64: entry.valueBase64, delimiter }),
    guarded(entry.contentType ?? ""),
    entry.versionstamp,
    entry.expiresAt ?? "",
  ];
  return `${cells.map(quotedCell).join(delimiter)}\r\n`;
}

function textOrBase64(
  text: string | undefined,
  { base64 = "", delimiter }: { readonly base64?: string; readonly delimiter: string },
): [string, string] {
  if (text === undefined) return ["", guarded(base64)];
  const isSafe = negativeNumber.test(text) || !(formula.test(text) || unprintable.test(text));
  // Many readers of TSV know no quotes, and take \N for null.
  const breaksRow = delimiter === "\t" && /[\t\r\n]|^\\N$/.test(text);
  return isSafe && !breaksRow ? [text, ""] : ["", encoder.encode(text).toBase64()];
}

/** Base64 and media types can start with `+` too. They get an apostrophe, which `import` removes. */
function guarded(cell: string): string {
  return cell.replace(/(^|[;\t])(?=['"]*[-=+@])/g, "$1'");
}

function quotedCell(cell: string): string {
  return /[",;\t\r\n]|^\s|\s$/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
}
