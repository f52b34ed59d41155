/**
 * Converts the cells of a typed column to JSON and to parts of keys.
 *
 * @module
 */
import { compactJson, tryParseJson } from "../../../storage/env/mod.ts";
import { shellWord, shorten } from "../support/output.ts";
import { type Amount, amountJson, ColumnUnit, parseAmount } from "./csv_amounts.ts";
import type { NullRules } from "./csv_evidence.ts";
import {
  type Decimal,
  identifier,
  isAmbiguous,
  nonFinite,
  numberJson,
  placeholder,
  plainNumber,
  totalLabel,
} from "./csv_numbers.ts";
import type { DateOrder } from "./local_dates.ts";
import type { ColumnType } from "./options.ts";
import type { SourceContext } from "./source.ts";
import { declaredTimestamp } from "./timestamps.ts";

export interface Column extends NullRules {
  readonly name: string;
  readonly type: ColumnType;
  /** Whether `--types` gave the type. */
  readonly isDeclared: boolean;
  /** Unset if nothing shows which separator the column uses. */
  readonly decimal?: Decimal;
  /** `comma` if the file's delimiter is one that locales with decimal commas use. */
  readonly usualDecimal: Decimal;
  /** Whether all of its numbers are integers, even if written as 1.0. */
  readonly isWhole: boolean;
  /** Set if the column mixes units, so that none of its amounts may become a number. */
  readonly unitConflict?: string;
  readonly dateOrder?: DateOrder;
}

/** @throws {TypeError} if the cell is ambiguous, or not of the declared type. */
export type ConvertCell = (cell: string, isQuoted: boolean) => string;

type Notes = Pick<SourceContext, "note">;

const needsEscape = /[^ !#-[\]-\ud7ff\ue000-\uffff]/;

/** Returns a function from a cell to its JSON text. */
export function cellConverter(column: Column, context: Notes): ConvertCell {
  const { type, name, markers, isDeclared, isExact } = column;
  if (type === "string") {
    return (cell, isQuoted) =>
      !isQuoted && markers.includes(cell)
        ? "null"
        : needsEscape.test(cell)
        ? JSON.stringify(cell)
        : `"${cell}"`;
  }
  const hasPlainNumbers = type === "number" && column.decimal !== "comma";
  const keep = `(keep the column as text with ${typesFlag(name, "string")})`;
  const nullNote = `placeholders such as NA imported as null in column "${name}" ${keep}`;
  const textNote = `values kept as text in the ${type} column "${name}"`;
  const amountNote = `amounts imported as numbers in column "${name}"`;
  const percentNote = `percentages imported as fractions (12% as 0.12) in column "${name}"`;
  // Fully declared columns are not inspected in advance, so each cell is also checked here.
  const units = new ColumnUnit();
  const timeRules = { dateOrder: column.dateOrder, note: context.note };
  const requireUnit = (cell: string, unit: string): void => {
    const conflict = (unit === "" ? undefined : column.unitConflict) ?? units.add(cell, unit);
    if (conflict !== undefined) throw new TypeError(`column "${name}" ${conflict} ${keep}`);
  };
  const numberCell = (text: string): string | undefined => {
    const plain = typedJson(text, column);
    const amount = plain === undefined ? parseAmount(text) : undefined;
    const json = amount === undefined ? plain : amountNumber(amount, column);
    if (json === undefined) return undefined;
    requireUnit(text, amount?.unit ?? "");
    if (amount === undefined) return json;
    context.note(amount.unit === "%" ? percentNote : amountNote);
    return amountJson(json, amount.unit);
  };
  return (cell, isQuoted) => {
    if (!isQuoted && markers.includes(cell)) return "null";
    if (hasPlainNumbers && plainNumber.test(cell)) {
      requireUnit(cell, "");
      return cell;
    }
    const text = cell.trim();
    if (text === "") return "null";
    const json = type === "number"
      ? numberCell(text)
      : type === "timestamp"
      ? JSON.stringify(declaredTimestamp(text, timeRules))
      : typedJson(text, column);
    if (json !== undefined) return json;
    if ((column.hasPlaceholders || (isDeclared && !isExact)) && placeholder.test(text)) {
      context.note(nullNote);
      return "null";
    }
    if (isDeclared && !(type === "number" && nonFinite.test(text))) {
      throw new TypeError(
        `"${shorten(cell, 40)}" in column "${name}" is not of type ${type}; ` +
          `if it means NULL, use --null ${shellWord(shorten(cell, 100))}, or else ${
            type === "timestamp"
              ? "check --date-order, or write it as 2026-03-01T10:00:00Z"
              : "check --types and --decimal"
          }`,
      );
    }
    context.note(textNote);
    return JSON.stringify(cell);
  };
}

/** Returns a function from a cell to its part of a key. That is empty for null. */
export function keyPartConverter(column: Column, context: Notes): ConvertCell {
  const { type, name, markers, isWhole } = column;
  const asText = typesFlag(name, "string");
  const wholeNote = `keys in which an ID such as 1.0 became 1 (keep it with ${asText})`;
  return (cell, isQuoted) => {
    if (!isQuoted && markers.includes(cell)) return "";
    if (type === "timestamp") return declaredTimestamp(cell.trim(), column) ?? cell;
    if (type === "string" || /^\d+$/.test(cell)) return cell;
    const text = cell.trim();
    if (totalLabel.test(text)) {
      throw new TypeError(`"${cell}" looks like a summary row; remove it, or use ${asText}`);
    }
    if (/^\d[.,]\d+E\+\d\d$/.test(cell)) {
      throw new TypeError(
        `${cell} in key column "${name}" looks like an ID that a spreadsheet rounded; ` +
          `export the column as text, or use ${asText}`,
      );
    }
    if (!isWhole || !/^-?\d+\.0+$/.test(text)) return text;
    context.note(wholeNote);
    return text.slice(0, text.indexOf("."));
  };
}

export function typesFlag(name: string, type: ColumnType): string {
  return `--types ${shellWord(`${name}=${type}`)}`;
}

export function ambiguity(cell: string, name: string): string {
  return `"${cell}" in column "${name}" could have a decimal or a thousands separator; ` +
    `use --decimal comma, --decimal point or ${typesFlag(name, "string")}`;
}

function amountNumber({ number, unit }: Amount, column: Column): string | undefined {
  const { decimal, isExact, name } = column;
  // PostgreSQL formats money for the server's locale, so 1.250 can be a whole amount.
  if (isExact && unit !== "%" && /^-?[1-9]\d{0,2}\.\d{3}$/.test(number)) return undefined;
  if (decimal !== undefined) return numberJson(number, decimal);
  if (isAmbiguous(number, unit === "%" ? column.usualDecimal : "comma")) {
    throw new TypeError(ambiguity(number, name));
  }
  return numberJson(number, "point") ?? numberJson(number, "comma");
}

function typedJson(text: string, column: Column): string | undefined {
  const { type, decimal, isDeclared } = column;
  if (type === "boolean") {
    if (/^(?:t|true|y|yes|on|1)$/i.test(text)) return "true";
    return /^(?:f|false|n|no|off|0)$/i.test(text) ? "false" : undefined;
  }
  if (type === "json") {
    return tryParseJson(text) === undefined ? undefined : compactJson(text);
  }
  if (/^-?(?:0|[1-9]\d*)$/.test(text)) return text;
  if (!isDeclared && identifier.test(text)) return undefined;
  const number = isDeclared ? text.replace(/^0+(?=\d)/, "") : text;
  if (decimal !== undefined) return numberJson(number, decimal);
  if (isAmbiguous(number, column.usualDecimal)) throw new TypeError(ambiguity(text, column.name));
  return numberJson(number, "point") ?? numberJson(number, "comma");
}
