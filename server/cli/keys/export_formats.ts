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
  csv: {
    head: "key,keyBase64,value,valueBase64,contentType,versionstamp,expiresAt\r\n",
    tail: "",
    entry: csvRow,
  },
};

const encoder = new TextEncoder();
/** A spreadsheet that splits at semicolons or tabs also starts cells inside our quoted ones. */
export const formula: RegExp = /^\s*[-=+@－＝＋＠]|^[\t\r\n]|[;\t\r\n]"*[-=+@]/;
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

function csvRow(line: string): string {
  const entry: EntryFields & { versionstamp: string; expiresAt: string | null } = JSON.parse(line);
  const cells = [
    ...textOrBase64(entry.key, entry.keyBase64),
    ...textOrBase64(storedText(line, entry), entry.valueBase64),
    guarded(entry.contentType ?? ""),
    entry.versionstamp,
    entry.expiresAt ?? "",
  ];
  return `${cells.map(quotedCell).join(",")}\r\n`;
}

function textOrBase64(text: string | undefined, base64 = ""): [string, string] {
  if (text === undefined) return ["", guarded(base64)];
  const isSafe = negativeNumber.test(text) || !(formula.test(text) || unprintable.test(text));
  return isSafe ? [text, ""] : ["", encoder.encode(text).toBase64()];
}

/** Base64 and media types can start with `+` too. They get an apostrophe, which `import` removes. */
function guarded(cell: string): string {
  return cell.replace(/(^|[;\t])(?=['"]*[-=+@])/g, "$1'");
}

function quotedCell(cell: string): string {
  return /[",;\t\r\n]|^\s|\s$/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;
}
