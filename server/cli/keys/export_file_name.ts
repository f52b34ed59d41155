/**
 * Chooses the format of an export, so that the extension of its file describes the content.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";

export interface FormatChoice {
  readonly format: string;
  readonly isGzip: boolean;
  readonly warning?: string;
}

interface FormatOptions {
  readonly file?: string;
  readonly format?: string;
  readonly columns?: string;
}

const formatsByExtension: ReadonlyMap<string, string> = new Map([
  ["ndjson", "ndjson"],
  ["jsonl", "ndjson"],
  ["json", "json"],
  ["csv", "csv"],
  ["tsv", "tsv"],
  ["tab", "tsv"],
]);

/** Extensions that promise a format which cannot be written, with the advice for each. */
const unsupported: readonly (readonly [RegExp, string])[] = [
  [/^(xls[xmb]?|ods|numbers)$/, "Use a .csv file, which spreadsheets open"],
  [
    /^(zip|7z|rar|tar|t[gbx]z2?|bz2|xz|zstd?|lz4|lzma|br|gz)$/,
    "To compress the file, use .ndjson.gz",
  ],
  [
    /^(parquet|avro|orc|arrow|feather|bson|cbor|msgpack|xml|ya?ml|toml|html?|pdf|docx?|sql|sqlite3?|rdb)$/,
    "Use .ndjson, .json, .csv or .tsv",
  ],
];

/**
 * An explicit `--format` is obeyed, with a warning if the file name promises another one.
 *
 * @throws {CliError} `invalid_usage` if the format that the file name promises cannot be written.
 */
export function chooseFormat({ file = "", format: given, columns }: FormatOptions): FormatChoice {
  const name = file.toLowerCase().replace(/\.(gz|gzip)$/, "");
  const isGzip = name !== file.toLowerCase();
  const extension = /\.([a-z\d]+)$/.exec(name)?.[1] ?? "";
  const advice = unsupported.find(([pattern]) => pattern.test(extension))?.[1];
  if (advice !== undefined && given === undefined) {
    throw usageError(`Cannot write a .${extension} file. ${advice}`);
  }
  const named = formatsByExtension.get(extension);
  const format = given ?? named ?? (columns === undefined ? "ndjson" : "csv");
  if (columns !== undefined && format !== "csv" && format !== "tsv") {
    throw usageError("--columns applies only to --format csv or tsv, and to .csv or .tsv files");
  }
  if (advice === undefined && (named ?? format) === format) return { format, isGzip };
  const warning = `the file contains ${format.toUpperCase()}, as --format requests, which does ` +
    `not match its extension .${extension}; name it .${format}`;
  return { format, isGzip, warning };
}
