/**
 * The command line of `ankylo import`. The implementation in `import/` is loaded on demand.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { batchOperationCountMax, batchSizeBytesMax } from "../../formats/limits.ts";
import type { CliIo } from "../cli_io.ts";
import { dateOrders } from "./local_dates.ts";
import {
  type ColumnType,
  columnTypes,
  fileFormats,
  type ImportOptions,
  valueTypes,
} from "./options.ts";
import { size, wholeNumber, withServer } from "../support/verb_options.ts";

export function defineImport(command: Command, io: CliIo): void {
  command
    .argument(
      "<source...>",
      "files (optionally gzipped), - for stdin, or an etcd://, redis:// or valkey:// URL",
    )
    .addOption(
      new Option("--format <format>", "file format; detected if omitted").choices(fileFormats),
    )
    .option(
      "--key <template>",
      "build keys from the fields of records, such as 'user/{id}'; {#} is the record's number, and {#key} its name in a JSON object",
    )
    .option("--last-wins", "accept repeated keys, as in a log, and keep the last record of each")
    .option("--keep-going", "store the valid records of a source that has invalid ones")
    .option("--key-prefix <text>", "prepend this text to every key")
    .option("--prefix <prefix>", "etcd and Redis servers: read only keys with this prefix")
    .addOption(
      new Option("--follow", "etcd server: keep applying changes until interrupted").conflicts([
        "dryRun",
        "verify",
      ]),
    )
    .option(
      "--leases-as-ttl",
      "etcd server: copy no leases, and give their keys the remaining time as a TTL",
    )
    .option("--dry-run", "show the first keys, the counts and invalid records without writing")
    .addOption(
      new Option("--verify", "compare the source with the cluster without writing").conflicts(
        "dryRun",
      ),
    )
    .option(
      "--ignore <kinds>",
      "accept the loss of these kinds of data, such as stream,queue",
      (text: string, before: string[] = []) => [...before, ...text.split(",")],
    )
    .addOption(
      new Option("--value-type <type>", "type of values that have none, such as Redis strings")
        .choices(valueTypes),
    )
    .option("--resume <position>", "continue at the position that an interrupted import printed")
    .addOption(
      new Option("--skip-lines <n>", "NDJSON and CSV: resume after this line")
        .argParser(wholeNumber(0)).default(0).conflicts("resume"),
    )
    .option(
      "--encoding <encoding>",
      "encoding of text that is neither UTF-8 nor has a byte order mark, such as windows-1252",
      encoding,
    )
    .option(
      "--records <path>",
      "JSON: the array or object of records, such as hits.hits; . is the top level",
    )
    .option("--no-unwrap", "JSON: keep the type wrappers of MongoDB and DynamoDB exports")
    .option("--comment <prefix>", "NDJSON and CSV: skip lines that start with this", commentPrefix)
    .option("--delimiter <character>", "CSV: field delimiter; detected if omitted", delimiter)
    .addOption(
      new Option("--decimal <separator>", "CSV: decimal separator").choices(["point", "comma"]),
    )
    .option("--amounts", "CSV: read currency and percent columns as numbers; 12% becomes 0.12")
    .option("--nested", "CSV: import a column such as address.city as a nested field")
    .option(
      "--from-export",
      "CSV: restore the documents of export --columns; detected unless a spreadsheet saved the file",
    )
    .option("--no-from-export", "CSV: read such an export as an ordinary table")
    .option("--header-line <n>", "CSV: line of the header; detected if omitted", wholeNumber(1))
    .option("--columns <names>", "CSV: comma-separated column names for a file without a header")
    .option("--pad-rows", "CSV: treat fields missing at the end of a row as empty")
    .option(
      "--null <text>",
      "CSV: an unquoted cell that means null, such as '' or NA; repeatable",
      (text: string, before?: string[] | false) => [...before || [], text],
    )
    .option("--no-null", "CSV: infer no null markers")
    .option("--quotes", "CSV: accept quoted fields that look like whole rows")
    .option("--no-quotes", "CSV: treat quotes as ordinary characters")
    .option(
      "--types <list>",
      `CSV: column types (${
        columnTypes.join(", ")
      }), such as zip=string; * is every other column. JSON: FIELD=timestamp`,
      types,
    )
    .addOption(
      new Option(
        "--date-order <order>",
        "timestamps such as 3/1/2024: day first (dmy) or month first (mdy)",
      ).choices(dateOrders),
    )
    .addOption(
      new Option("--max-record-size <size>", "stop at a record larger than this")
        .argParser(size).default(batchSizeBytesMax, "64MiB"),
    )
    .option(
      "--batch-size <n>",
      "records per request",
      wholeNumber(1, batchOperationCountMax),
      1_000,
    )
    .option("--concurrency <n>", "number of concurrent requests", wholeNumber(1, 64), 4);
  withServer(command, [
    "import cities.ndjson",
    "import users.csv --key 'user/{id}' --dry-run",
    "import consul.json.gz --verify",
    "import etcd://127.0.0.1:2379 --follow",
    "import redis://127.0.0.1:6379/0 --prefix session:",
    "export --url https://old:4512 | ankylo import - --url https://new:4512",
  ]);
  command.action(async (sources: string[], options: ImportOptions) => {
    const { runImport } = await import("./run.ts");
    await runImport(io, sources, options);
  });
}

function encoding(label: string): string {
  try {
    return new TextDecoder(label.replace(/^latin-/i, "latin").replace(/^utf16/i, "utf-16"))
      .encoding;
  } catch {
    throw new InvalidArgumentError("Use an encoding such as utf-8, utf-16le or windows-1252");
  }
}

function commentPrefix(text: string): string {
  if (/^[^"\r\n]+$/.test(text)) return text;
  throw new InvalidArgumentError("Use the characters that start a comment, such as '#'");
}

function delimiter(text: string): string {
  if (/^(tab|\\t)$/i.test(text)) return "\t";
  if (/^[^"\r\n]$/.test(text)) return text;
  throw new InvalidArgumentError("Use one character, or the word tab");
}

function types(text: string, previous?: Map<string, ColumnType>): Map<string, ColumnType> {
  const found = new Map(previous);
  const pattern = new RegExp(`(.+?)[=:]\\s*(${columnTypes.join("|")})\\s*(?:,|$)`, "gy");
  const rest = text.replace(pattern, (_, name: string, type: ColumnType) => {
    found.set(name.trim(), type);
    return "";
  });
  if (rest === "") return found;
  throw new InvalidArgumentError(`Use COLUMN=TYPE, where TYPE is one of ${columnTypes.join(", ")}`);
}
