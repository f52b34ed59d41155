/**
 * The spellings of currency amounts and percentages in tables.
 *
 * @module
 */
import { shorten } from "../support/output.ts";

export interface Amount {
  /** The number with its separators, and a leading minus if it is negative. */
  readonly number: string;
  /** A currency, `%`, or empty for an accounting negative such as (500). */
  readonly unit: string;
}

/** Other letters beside a symbol may be a factor, as in 5 M€. */
const unitPattern =
  "(?:US|CA|AU|NZ|HK|MX|NT|CN|JP|[ACRS])[$¥]|\\p{Sc}|[%％]|[A-Z]{3}(?![\\d.,])|[kK]r\\.?|Fr\\.|zł|Kč|Ft|lei|円|元";
/** Splits a cell into its digits and what surrounds them. `12,-` is a whole amount. */
const parts = new RegExp(
  `^([-−+(\\s]*)(?:(${unitPattern})([-−+(\\s]*))?` +
    "(?:(\\d(?:[\\d.,'’\\s]*\\d)?|[.,]\\d+)(?:[.,][-–]{1,2})?)?" +
    `([-−–—)\\s]*)(?:(${unitPattern})([-−)\\s]*))?$`,
  "u",
);
const indianGroups = /^[1-9]\d?(?:,\d\d)+,\d{3}(?:\.\d+)?$/;
/** Bounds the backtracking of `parts`. */
const lengthMax = 64;

let currencyCodes: ReadonlySet<string> | undefined;

/** Returns undefined unless a trimmed cell is a number with a unit or in parentheses. */
export function parseAmount(cell: string): Amount | undefined {
  const text = cell.replaceAll(/[\s\u200e\u200f]+/g, " ");
  const match = text.length > lengthMax ? null : parts.exec(text);
  if (match === null) return undefined;
  const [, first, before, second = "", digits, third, after, fourth = ""] = match;
  if (before !== undefined && after !== undefined) return undefined;
  const unit = (before ?? after ?? "").replace("％", "%");
  if (/^[A-Z]{3}$/.test(unit)) {
    if (!(currencyCodes ??= new Set(Intl.supportedValuesOf("currency"))).has(unit)) {
      return undefined;
    }
  }
  const signs = `${first}${second}#${third}${fourth}`.replaceAll(" ", "").replaceAll("−", "-");
  if (unit === "" && signs !== "(#)") return undefined;
  // The accounting format shows zero as a dash beside the currency.
  if (digits === undefined) {
    return /^(?:-#|#[-–—])$/.test(signs) && unit !== "%" ? { number: "0", unit } : undefined;
  }
  const number = indianGroups.test(digits) ? digits.replaceAll(",", "") : digits;
  if (signs === "#" || signs === "+#") return { number, unit };
  return ["-#", "#-", "(#)"].includes(signs) ? { number: `-${number}`, unit } : undefined;
}

/** Returns whether the name of a column states a currency, as in `Price (€)` or `net_eur`. */
export function namesCurrency(name: string): boolean {
  // Many other codes are also words, so they count only in brackets.
  return /\p{Sc}|(?<![a-z])(?:eur|usd|gbp|chf)(?![a-z])/iu.test(name) ||
    (name.match(/(?<=[([])[A-Z]{3}(?=[)\]])/g) ?? []).some((code) => parseAmount(`1 ${code}`));
}

/** Returns the JSON of an amount, given that of its number. A percentage becomes a fraction. */
export function amountJson(json: string, unit: string): string {
  if (unit !== "%") return json;
  const [, sign, whole, fraction = ""] = /^(-?)(\d+)(?:\.(\d+))?$/.exec(json) ?? [];
  const digits = whole.padStart(3, "0");
  return `${sign}${digits.slice(0, -2)}.${digits.slice(-2)}${fraction}`;
}

/**
 * Checks that the numbers of a column have one unit. A number without a unit fits a currency, but
 * beside percentages, 5 could mean 5% or 500%.
 */
export class ColumnUnit {
  unit = "";
  #unitCell = "";
  #plainCell: string | undefined;

  /** Returns a description of the conflict if the cell does not fit the earlier ones. */
  add(cell: string, unit: string): string | undefined {
    if (unit === "") {
      if (this.unit !== "%" && this.#plainCell !== undefined) return undefined;
      if (!/[1-9]/.test(cell)) return undefined;
      if (this.unit === "%") return conflict(this.#unitCell, cell);
      this.#plainCell = cell;
    } else if (this.unit === "") {
      if (unit === "%" && this.#plainCell !== undefined) return conflict(this.#plainCell, cell);
      [this.unit, this.#unitCell] = [unit, cell];
    } else if (unit !== this.unit) return conflict(this.#unitCell, cell);
    return undefined;
  }
}

function conflict(first: string, second: string): string {
  return `mixes currencies or units, such as "${shorten(first, 40)}" and "${shorten(second, 40)}"`;
}
