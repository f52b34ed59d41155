/**
 * The options of `ankylo import`.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";
import type { ServerVerbOptions } from "../support/verb_options.ts";
import type { DateOrder } from "./local_dates.ts";

export const fileFormats = [
  "ndjson",
  "json",
  "csv",
  "tsv",
  "pg-text",
  "pg-csv",
  "etcd",
  "consul",
  "deno-kv",
] as const;
export type FileFormat = typeof fileFormats[number];

export const columnTypes = ["string", "number", "boolean", "json", "timestamp"] as const;
export type ColumnType = typeof columnTypes[number];

export const valueTypes = ["auto", "text", "json", "binary"] as const;
export type ValueType = typeof valueTypes[number];

/** The formats with columns. */
export const tables: readonly string[] = ["csv", "tsv", "pg-text", "pg-csv"];

export interface ImportOptions extends ServerVerbOptions {
  readonly format?: FileFormat;
  readonly key?: string;
  readonly lastWins?: boolean;
  readonly keepGoing?: boolean;
  readonly keyPrefix?: string;
  readonly records?: string;
  readonly encoding?: string;
  readonly delimiter?: string;
  readonly decimal?: "point" | "comma";
  readonly headerLine?: number;
  readonly columns?: string;
  readonly types?: ReadonlyMap<string, ColumnType>;
  readonly dateOrder?: DateOrder;
  readonly amounts?: boolean;
  readonly nested?: boolean;
  /** Unset if the header decides whether the file is an export of columns. */
  readonly fromExport?: boolean;
  readonly padRows?: boolean;
  readonly quotes?: boolean;
  /** False if no cell is a null marker. */
  readonly null?: readonly string[] | false;
  readonly comment?: string;
  readonly valueType?: ValueType;
  readonly unwrap?: boolean;
  readonly ignore?: readonly string[];
  readonly prefix?: string;
  readonly follow?: boolean;
  readonly leasesAsTtl?: boolean;
  readonly dryRun?: boolean;
  readonly verify?: boolean;
  readonly resume?: string;
  readonly skipLines: number;
  readonly maxRecordSize: number;
  readonly batchSize: number;
  readonly concurrency: number;
}

/** The options that apply to some kinds of source only. */
const scopes: Partial<Record<keyof ImportOptions, readonly string[]>> = {
  format: fileFormats,
  encoding: fileFormats.filter((format) => format !== "deno-kv"),
  lastWins: fileFormats,
  key: ["ndjson", "json", ...tables],
  skipLines: ["ndjson", ...tables],
  records: ["json"],
  delimiter: tables,
  decimal: ["csv", "tsv"],
  headerLine: tables,
  columns: tables,
  types: ["ndjson", "json", ...tables],
  amounts: tables,
  nested: tables,
  fromExport: ["csv", "tsv"],
  padRows: tables,
  quotes: ["csv", "tsv", "pg-csv"],
  unwrap: ["ndjson", "json"],
  null: tables,
  comment: ["ndjson", "csv", "tsv"],
  valueType: [...tables, "etcd", "consul", "server"],
  prefix: ["server"],
  follow: ["server"],
};

/** The options that shape the documents of `--key`. */
const documentOptions: readonly string[] = ["decimal", "amounts", "nested", "fromExport", "unwrap"];
/** The values of options that were not given. */
const defaults: Partial<ImportOptions> = { skipLines: 0, unwrap: true };

/** @throws {CliError} for an option that this kind of source would ignore. */
export function refuseOtherOptions(options: ImportOptions, kind: FileFormat | "server"): void {
  if (options.valueType !== undefined && options.key !== undefined) {
    throw usageError("--value-type does not apply with --key, which stores JSON; use --types");
  }
  const types = [...options.types?.values() ?? []];
  if (options.dateOrder !== undefined && !types.includes("timestamp")) {
    throw usageError(
      "--date-order applies only to timestamps; name them, as in --types at=timestamp",
    );
  }
  if ((kind === "json" || kind === "ndjson") && options.types !== undefined) {
    const isValid = options.key !== undefined && !options.types.has("*") &&
      types.every((type) => type === "timestamp");
    if (!isValid) {
      throw usageError(
        `--types does not apply to ${kind} input, except as FIELD=timestamp with --key`,
      );
    }
  }
  for (const [name, kinds] of Object.entries(scopes)) {
    const value = options[name as keyof ImportOptions];
    if (value === undefined || value === defaults[name as keyof ImportOptions]) continue;
    const words = name.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`);
    const flag = `--${value === false ? "no-" : ""}${words}`;
    if (!kinds.includes(kind)) {
      throw usageError(
        `${flag} does not apply to ${kind} input, only to ${kinds.join(", ")} input`,
      );
    }
    if (options.key === undefined && documentOptions.includes(name)) {
      throw usageError(`${flag} applies only with --key`);
    }
  }
}
