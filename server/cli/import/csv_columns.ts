/**
 * Infers the type of each column from a sample of rows, and converts cells to JSON.
 *
 * Numbers are rewritten as text and never pass through a double, so they keep all their digits.
 *
 * @module
 */
import { usageError } from "../cli_error.ts";
import { shellWord, shorten } from "../output.ts";
import { columnIndex, type Layout } from "./csv_layout.ts";
import type { Row } from "./csv_rows.ts";
import { lineError } from "./input_error.ts";
import { compactJson } from "./json_split.ts";
import type { ColumnType } from "./options.ts";
import type { SourceContext } from "./source.ts";
import type { TextInput } from "./text_input.ts";

type Decimal = "point" | "comma";

export interface Column {
  readonly name: string;
  readonly type: ColumnType;
  /** Whether `--types` gave the type. */
  readonly isDeclared: boolean;
  /** Unset if nothing shows which separator the column uses. */
  readonly decimal?: Decimal;
  /** `comma` if the file's delimiter is one that locales with decimal commas use. */
  readonly usualDecimal: Decimal;
}

const integer = /^-?(?:0|[1-9]\d*)$/;
const boolean = /^(?:true|false)$/i;
/** Placeholders for missing data do not make a column textual. */
const placeholder = /^(?:|-|#?n\/?a|nan|null|none|\\N|-?inf(?:inity)?|#[a-z/0]+[!?])$/i;
/** The label of a spreadsheet's summary row. */
export const totalLabel: RegExp = /^(?:(?:grand |sub)?totals?|sum|summe|gesamt):?$/i;
const withUnit = /^-?\p{Sc}\s?-?[\d.,]+$|^-?[\d.,]+\s?[\p{Sc}%]$/u;
/** Captures the sign, integer part, fraction and exponent. */
const numberPatterns: Readonly<Record<Decimal, RegExp>> = {
  point: /^([-−+]?)(0?|[1-9]\d*|[1-9]\d{0,2}(?:[,'’\s]\d{3})+)(?:\.(\d+))?([eE][-+]?\d+)?$/,
  comma: /^([-−+]?)(0?|[1-9]\d*|[1-9]\d{0,2}(?:[.'’\s]\d{3})+)(?:,(\d+))?([eE][-+]?\d+)?$/,
};
/** Phone numbers, IP addresses and hexadecimal IDs that also match those patterns. */
const identifier = /^(?:\+[\d\s]+|\d+(?: \d+){2,}|\d+(?:\.\d+){3}|\d+[eE]\d+)$/;

/** @throws {CliError} for an unknown column in `--types`, or an ambiguous number in the sample. */
export function inferColumns(
  sample: readonly Row[],
  { layout: { names, dialect }, input: { options, context } }: {
    readonly layout: Layout;
    readonly input: TextInput;
  },
): Column[] {
  const declared = new Map<number, ColumnType>();
  for (const [name, type] of options.types ?? []) {
    if (name === "*") continue;
    const index = columnIndex(names, name);
    if (index < 0) throw usageError(`Invalid --types: there is no column "${name}"`);
    declared.set(index, type);
  }
  const usualDecimal = dialect.delimiter === "," ? "point" : "comma";
  const found = names.map((name, index): Column => {
    const cells = sample.map(({ cells }) => cells[index]?.trim() ?? "").filter((cell) =>
      !placeholder.test(cell) && !totalLabel.test(cell)
    );
    const given = declared.get(index) ?? options.types?.get("*");
    const type = given ?? inferType(cells);
    const fitting = (["point", "comma"] as const).filter((one) =>
      cells.every((cell) => numberJson(cell, one) !== undefined)
    );
    const decimal = type === "number" && fitting.length === 1 ? fitting[0] : undefined;
    if (
      given === undefined && type === "string" && cells.length > 0 &&
      cells.filter((cell) => isNumber(cell) || withUnit.test(cell)).length >= cells.length / 2
    ) {
      const example = shorten(cells.find((cell) => !isNumber(cell)) ?? "", 40);
      context.log(`column "${name}" is imported as text because of "${example}" (see --types)`);
    }
    return {
      name: name || `column${index + 1}`,
      type,
      isDeclared: given !== undefined,
      decimal,
      usualDecimal,
    };
  });
  // Other columns are evidence only if they agree with each other.
  const seen = new Set(found.flatMap(({ decimal }) => decimal ?? []));
  const shared = seen.size === 1 && (usualDecimal === "comma" || seen.has("point"))
    ? [...seen][0]
    : undefined;
  return found.map((column, index) => {
    const decimal = options.decimal ?? column.decimal ?? shared;
    if (column.type !== "number" || decimal !== undefined) return { ...column, decimal };
    const row = sample.find(({ cells }) =>
      isAmbiguous(cells[index]?.trim() ?? "", seen.has("comma") ? "comma" : usualDecimal)
    );
    if (row !== undefined) throw lineError(row.line, ambiguity(row.cells[index], column));
    return column;
  });
}

/** Returns a cell as JSON text. @throws {TypeError} if it is ambiguous or not of the declared type. */
export function cellJson(
  cell: string,
  column: Column,
  context: Pick<SourceContext, "note">,
): string {
  const { type, name } = column;
  if (type === "string") return JSON.stringify(cell);
  const text = cell.trim();
  if (text === "") return "null";
  const json = typedJson(text, column);
  if (json !== undefined) return json;
  if (column.isDeclared) {
    if (placeholder.test(text)) return "null";
    throw new TypeError(
      `"${
        shorten(cell, 40)
      }" in column "${name}" is not of type ${type}; check --types and --decimal`,
    );
  }
  context.note(`values kept as text in the ${type} column "${name}" (see --types)`);
  return JSON.stringify(cell);
}

function typedJson(text: string, column: Column): string | undefined {
  const { type, decimal, isDeclared } = column;
  if (type === "boolean") return boolean.test(text) ? text.toLowerCase() : undefined;
  if (type === "json") {
    try {
      JSON.parse(text);
      return compactJson(text);
    } catch {
      return undefined;
    }
  }
  if (integer.test(text)) return text;
  if (!isDeclared && identifier.test(text)) return undefined;
  const number = isDeclared ? text.replace(/^0+(?=\d)/, "") : text;
  if (decimal !== undefined) return numberJson(number, decimal);
  if (isAmbiguous(number, column.usualDecimal)) throw new TypeError(ambiguity(text, column));
  return numberJson(number, "point") ?? numberJson(number, "comma");
}

function inferType(cells: readonly string[]): ColumnType {
  if (cells.length === 0) return "string";
  if (cells.every(isNumber)) return "number";
  return cells.every((cell) => boolean.test(cell)) ? "boolean" : "string";
}

function isNumber(text: string): boolean {
  return !identifier.test(text) &&
    (numberJson(text, "point") ?? numberJson(text, "comma")) !== undefined;
}

function numberJson(text: string, decimal: Decimal): string | undefined {
  const match = numberPatterns[decimal].exec(plainNumber(text));
  if (match === null) return undefined;
  const [, sign, whole, fraction, exponent = ""] = match;
  if (whole === "" && fraction === undefined) return undefined;
  return (sign === "" || sign === "+" ? "" : "-") + (whole.replaceAll(/\D/g, "") || "0") +
    (fraction === undefined ? "" : `.${fraction}`) + exponent;
}

/** Rewrites full-width digits, and accounting negatives such as (7.25) and 7.25-. */
function plainNumber(text: string): string {
  if (!/[)\-０-９]$/.test(text)) return text;
  return text.normalize("NFKC").replace(/^\((\d+[.,][\d.,]+)\)$|^(\d+[.,][\d.,]+)-$/, "-$1$2");
}

/** 1,234 always has two readings. 1.234 has two where decimal commas are customary. */
function isAmbiguous(text: string, usualDecimal: Decimal): boolean {
  return /^[-−+]?[1-9]\d{0,2}[.,]\d{3}$/.test(plainNumber(text)) &&
    (usualDecimal === "comma" || text.includes(","));
}

function ambiguity(cell: string, { name }: Column): string {
  return `"${cell}" in column "${name}" could have a decimal or a thousands separator; ` +
    `use --decimal comma, --decimal point or --types ${shellWord(`${name}=string`)}`;
}
