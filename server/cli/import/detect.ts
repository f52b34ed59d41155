/**
 * Recognizes a file format from the start of the file.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import { InputError, lineError } from "./input_error.ts";
import type { FileFormat, ImportOptions } from "./options.ts";

/** Signatures in hexadecimal, and the advice for each. */
const unsupported: readonly (readonly [RegExp, string])[] = [
  [
    /^(5245444953|56414c4b4559)(3\d){3}/,
    "a Redis RDB file. Load it into a Redis server, then run `ankylo import redis://HOST:PORT`",
  ],
  [
    /^2a3\d0d0a24/,
    "a Redis append-only file. Load it into a Redis server, then run `ankylo import redis://HOST:PORT`",
  ],
  [/^.{32}edda0ced/, "an etcd snapshot. Restore it, then run `ankylo import etcd://HOST:PORT`"],
  [/^6d6574612e6a736f6e00/, "a Consul snapshot. Import the output of `consul kv export` instead"],
  [/^.{514}7573746172(00|202000)/, "a tar archive. Extract it first"],
  [/^(504b0304|d0cf11e0)/, "a ZIP archive or a spreadsheet. Extract it, or save the sheet as CSV"],
  [
    /^(28b52ffd|fd377a585a|425a683\d3141)/,
    "compressed with zstd, xz or bzip2. Decompress it into `ankylo import -`",
  ],
  [/^5047434f50590aff/, "in the binary format of PostgreSQL's COPY. Use its text or CSV format"],
  [/^5047444d50/, "a pg_dump archive. Export each table with COPY"],
  [/^5041523115/, "a Parquet file. Convert it to CSV or NDJSON"],
  [/^(fffe0000|0000feff)/, "encoded in UTF-32. Save it as UTF-8"],
];
const headLength = 65_536;

/** @throws {InputError} for a known kind of file that cannot be imported. */
export function refuseUnsupported(head: Buffer): void {
  const start = head.toString("hex", 0, 512);
  const found = unsupported.find(([signature]) => signature.test(start));
  if (found !== undefined) throw new InputError("unsupported_format", `The input is ${found[1]}`);
}

export function isSqlite(head: Buffer): boolean {
  return head.toString("latin1", 0, 16) === "SQLite format 3\0";
}

/** One line of NDJSON suffices, so that a slow producer on stdin is not kept waiting. */
export function isEnoughToDetect(texts: readonly string[]): boolean {
  const head = texts.join("");
  return head.length >= headLength || /^\{.*\}\r?\n/.test(head);
}

export function detectTextFormat(
  head: string,
  { name, options }: { readonly name: string; readonly options: ImportOptions },
): FileFormat {
  if (options.records !== undefined) return "json";
  const { comment } = options;
  if (comment !== undefined) {
    head = head.split("\n").filter((line) => !line.startsWith(comment)).join("\n");
  }
  const text = head.trimStart();
  const extension = /\.(csv|tsv)(\.gz)?$/i.exec(name)?.[1].toLowerCase();
  const table = extension === "tsv" ? "tsv" : "csv";
  if (options.delimiter !== undefined || options.columns !== undefined) return table;
  if (text === "") return extension === undefined ? "ndjson" : table;
  if (/^(```|\/[/*]|#).*\s+(\[\s*\{|\{\s*"header"|\{[\r\n])/.test(text)) {
    throw lineError(1, "remove the comment or Markdown fence around the JSON");
  }
  const hasKeys = options.key === undefined;
  const etcd = /^\{\s*("(count|more)"\s*:\s*\w+\s*,\s*)*("header"\s*:\s*\{|"kvs"\s*:\s*\[)/;
  if (hasKeys && etcd.test(text)) return "etcd";
  if (/^\[\s*(\{|\]\s*$)/.test(text)) {
    const first = /^\[\s*\{((?:"(?:[^"\\]|\\.)*"|[^"{}])*)/.exec(text)?.[1] ?? "";
    const isConsul = /"key"\s*:/i.test(first) && /"flags"\s*:/i.test(first);
    return hasKeys && isConsul ? "consul" : "json";
  }
  const hasObjectLine = /^\{\s*".*\}[ \t]*$/m.test(text);
  if (text.startsWith("{")) {
    return !hasObjectLine && /^\{.*(?<!\}[ \t]*)[\r\n]\s*["{]/.test(text) ? "json" : "ndjson";
  }
  if (/^[^\n]*[^\t-\uffff]/.test(text) && !hasObjectLine) {
    throw new InputError("unsupported_format", "The input is binary data of an unknown format");
  }
  if (extension !== undefined) return table;
  // In a quoted CSV field, the quote after the brace would be doubled.
  if (hasObjectLine && /^\{\s*"[^"]/m.test(text)) return "ndjson";
  if (/\.(ndjson|jsonl)(\.gz)?$/i.test(name)) return "ndjson";
  return text.startsWith("[") || /\.json(\.gz)?$/i.test(name) ? "json" : table;
}
