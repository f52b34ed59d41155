/**
 * Finds the delimiter and the header of a table.
 *
 * The header is the row that names the fields of `--key`, or a key and a value column. That
 * distinguishes it from titles above it, and the correct delimiter from the others.
 *
 * @module
 */
import { shorten } from "../support/output.ts";
import { isCopyText } from "./copy_text.ts";
import type { Dialect, Row } from "./csv_rows.ts";
import { InputError, lineError } from "./input_error.ts";
import { keyRequired, suggestKey } from "./key_advice.ts";
import { readTable } from "./table_rows.ts";
import type { TextInput } from "./text_input.ts";
import { entryFields } from "./import_line.ts";

export interface Layout {
  readonly dialect: Dialect;
  /** The column names, without empty ones at the end. */
  readonly names: readonly string[];
  /** 0 if the file has no header. */
  readonly headerLine: number;
  /** Set for a file from `export --columns` or the dashboard. An intact one has its original quotes. */
  readonly exported?: "intact" | "resaved";
}

interface Candidate {
  readonly dialect: Dialect;
  readonly rows: readonly Row[];
  readonly header: Row;
  /** 1 if the header fits the options. With `--columns`, the number of rows that do. */
  readonly matchCount: number;
}

/** The columns that `ankylo export` writes, and `ttl`. */
export const entryColumns: readonly string[] = [...entryFields];
/** The names of the first column in `export --columns` and in the dashboard's downloads. */
export const exportKeyColumns: ReadonlySet<string> = new Set(["key", "_key", "(key)"]);
const searchedRowCount = 100;

/** @throws {InputError} if there is no usable header. */
export async function findLayout(input: TextInput): Promise<Layout> {
  const { format, options, template, context } = input;
  let found = await bestCandidate(input);
  const mayBeCopy = options.format === undefined && options.null !== false &&
    (found?.dialect.delimiter ?? (format === "tsv" ? "\t" : "")) === "\t";
  if (mayBeCopy && await isCopyText(input)) {
    found = await bestCandidate({ ...input, format: "pg-text" });
  }
  if (found === undefined) {
    throw lineError(options.headerLine ?? 1, "no header found; check the quotes and --header-line");
  }
  const { dialect, header, rows } = found;
  const names = (options.columns?.split(",") ?? header.cells).map((name) => name.trim());
  while (names.at(-1) === "") names.pop();
  const exported = options.columns === undefined ? exportKind(header, rows) : undefined;
  if (!isHeader(names, input)) {
    if (template === undefined) {
      const records = rows.filter(({ line, cells }) =>
        line > header.line && cells.length >= names.length
      )
        .map(({ cells }) => Object.fromEntries(names.map((name, index) => [name, cells[index]])));
      const key = exported === undefined ? suggestKey(records) : `copy/{${names[0]}}`;
      throw keyRequired(header.line, { key, fields: names });
    }
    const missing = template.namedFields.find((field) => columnIndex(names, field) < 0);
    throw lineError(
      header.line,
      `--key needs a column "${missing}", but the columns are: ${
        shorten(names.join(", "), 300)
      }. ` +
        "If that is not the header, use --header-line, --columns or --delimiter",
    );
  }
  if (exported === "intact" && template === undefined) {
    context.explain(
      'the column "value" becomes the whole value of each key; if it is a field that ' +
        `export --columns wrote, use --key '{${names[0]}}'`,
    );
  }
  const repeated = names.find((name, index) => name !== "" && names.indexOf(name) < index);
  if (repeated !== undefined) {
    throw lineError(
      header.line,
      `two columns are named "${repeated}"; rename them with --columns and --header-line ${header.line}`,
    );
  }
  const headerLine = options.headerLine ?? (options.columns === undefined ? header.line : 0);
  const isGuess = template?.namedFields.length === 0 &&
    (options.headerLine ?? options.columns) === undefined;
  if (isGuess) {
    context.log(
      `line ${headerLine} is read as the header; if it is data, name the columns with --columns`,
    );
  }
  context.note(
    "rows skipped above the header",
    rows.filter(({ line }) => line < headerLine).length,
  );
  return { dialect, names, headerLine, exported };
}

/** `export --columns` quotes every name but the first, which other programs have no reason to do. */
function exportKind({ cells, quoted, line }: Row, rows: readonly Row[]): Layout["exported"] {
  if (!exportKeyColumns.has(cells[0]) || cells.length < 2) return undefined;
  const isQuoted = cells.every((_, index) => index === 0 || quoted?.[index] === true);
  if (cells[0] === "(key)") return isQuoted ? "intact" : "resaved";
  const needsNoQuotes = (cell: string): boolean => !/[\s",;|]/.test(cell);
  // If all names need their quotes, the keys tell: the export quotes these too.
  const keyed = rows.filter((row) => row.line > line && needsNoQuotes(row.cells[0] ?? ""));
  const isNeedless = cells.slice(1).some(needsNoQuotes) ||
    (keyed.length > 0 && keyed.every((row) => row.quoted?.[0] === true));
  return isQuoted && isNeedless && quoted?.[0] !== true ? "intact" : undefined;
}

/** Returns the index of a column, ignoring case if no name matches exactly, or -1. */
export function columnIndex(names: readonly string[], name: string): number {
  const fold = (text: string) => text.trim().normalize().toLowerCase();
  return names.includes(name) ? names.indexOf(name) : names.map(fold).indexOf(fold(name));
}

async function bestCandidate(input: TextInput): Promise<Candidate | undefined> {
  const { head, format, options } = input;
  const { comment } = options;
  const hasQuotes = options.quotes !== false;
  if (format === "pg-text" || format === "pg-csv") {
    const copy = format === "pg-text" ? "text" : "csv";
    const delimiter = options.delimiter ?? (copy === "text" ? "\t" : ",");
    return await tryDialect({ delimiter, isPadded: false, hasQuotes, copy }, input);
  }
  const declared = options.delimiter ?? /^"?sep=(.)"?[\r\n]/i.exec(head)?.[1];
  const candidates: Candidate[] = [];
  for (const delimiter of declared ?? (format === "tsv" ? "\t,;|" : ",;\t|")) {
    const hasHeader = options.columns === undefined && candidates.some((one) => one.matchCount > 0);
    // With one column, it could not do better.
    if (hasHeader && !head.includes(delimiter)) continue;
    const dialect = { delimiter, isPadded: false, hasQuotes, comment };
    const found = await tryDialect(dialect, input);
    const isPadded = found !== undefined && found.header.cells.length > 1 &&
      found.header.cells.slice(1).every((cell, index) =>
        cell.startsWith(" ") || found.header.cells[index].endsWith(" ")
      );
    if (found === undefined) continue;
    candidates.push(isPadded && await tryDialect({ ...dialect, isPadded }, input) || found);
  }
  return candidates.sort((a, b) =>
    b.matchCount - a.matchCount || width(b.header) - width(a.header)
  )[0];
}

async function tryDialect(dialect: Dialect, input: TextInput): Promise<Candidate | undefined> {
  const { headerLine, columns } = input.options;
  const rows: Row[] = [];
  try {
    for await (
      const found of readTable(input.head.match(/[^]{1,4096}/gu) ?? [], {
        dialect,
        sizeBytesMax: Infinity,
      })
    ) {
      rows.push(...found);
      if (rows.length >= searchedRowCount + (headerLine ?? 0)) break;
    }
  } catch (error) {
    // The delimiter may be wrong, or the sample may end inside a quoted field.
    if (!(error instanceof InputError)) throw error;
  }
  const eligible = rows.filter(({ line }) => line === (headerLine ?? line));
  const widthMax = Math.max(...eligible.map(width));
  const isWide = (row: Row) => width(row) > widthMax / 2;
  const matches = eligible.filter(({ cells }) =>
    columns === undefined ? isHeader(cells, input) : cells.length === columns.split(",").length
  );
  const header = matches.find(isWide) ?? matches.at(0) ?? eligible.find(isWide);
  const matchCount = columns === undefined ? Math.min(1, matches.length) : matches.length;
  return header && { dialect, rows, header, matchCount };
}

function isHeader(cells: readonly string[], { template }: TextInput): boolean {
  const has = (name: string) => columnIndex(cells, name) >= 0;
  if (template !== undefined) return template.namedFields.every(has);
  return (has("key") || has("keyBase64")) && (has("value") || has("valueBase64")) &&
    cells.every((cell) => cell.trim() === "" || columnIndex(entryColumns, cell) >= 0);
}

function width({ cells }: Row): number {
  return cells.filter((cell) => cell.trim() !== "").length;
}
