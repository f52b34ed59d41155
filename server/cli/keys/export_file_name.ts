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

/** @throws {CliError} `invalid_usage` if the file name and the options disagree. */
export function chooseFormat({ file = "", format: given, columns }: FormatOptions): FormatChoice {
  const name = file.toLowerCase().replace(/\.(gz|gzip)$/, "");
  const isGzip = name !== file.toLowerCase();
  const extension = /\.([a-z\d]+)$/.exec(name)?.[1] ?? "";
  const advice = unsupported.find(([pattern]) => pattern.test(extension))?.[1];
  if (advice !== undefined) throw usageError(`Cannot write a .${extension} file. ${advice}`);
  const named = formatsByExtension.get(extension);
  const format = given ?? named ?? (columns === undefined ? "ndjson" : "csv");
  if (columns !== undefined && format !== "csv" && format !== "tsv") {
    throw usageError("--columns applies only to --format csv or tsv, and to .csv or .tsv files");
  }
  if (named === undefined || named === format) return { format, isGzip };
  // Many tools, such as mongoexport, use .json for this format.
  if (format === "ndjson" && named === "json") {
    const warning = "the file has one JSON value per line, as --format ndjson requests, and is " +
      "not one JSON document; name it .ndjson";
    return { format, isGzip, warning };
  }
  throw usageError(
    `--format ${format} does not match the extension .${extension}; ` +
      `name the file .${format}, or omit --format`,
  );
}
