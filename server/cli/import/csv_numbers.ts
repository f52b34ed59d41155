/**
 * The spellings of numbers and missing values in tables.
 *
 * Numbers are rewritten as text and never pass through a double, so they keep all their digits.
 *
 * @module
 */

export type Decimal = "point" | "comma";

/** A number that is valid JSON as it stands. */
export const plainNumber: RegExp = /^-?(?:0|[1-9]\d*)(?:\.\d+)?$/;
/** A finite number as a database prints it. */
export const databaseNumber: RegExp = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]\d+)?$/;
/** Placeholders for missing data. */
export const placeholder: RegExp = /^(?:-|#?n\/?a|nan|null|none|\\N|#[a-z/0]+[!?])$/i;
/** Numbers that JSON cannot express. */
export const nonFinite: RegExp = /^(?:nan|-?inf(?:inity)?)$/i;
/** The label of a spreadsheet's summary row. */
export const totalLabel: RegExp = /^(?:(?:grand |sub)?totals?|sum|summe|gesamt):?$/i;
/** Phone numbers, IP addresses and hexadecimal IDs that also match the patterns of numbers. */
export const identifier: RegExp = /^(?:\+[\d\s]+|\d+(?: \d+){2,}|\d+(?:\.\d+){3}|\d+[eE]\d+)$/;

/** Captures the sign, integer part, fraction and exponent. */
const numberPatterns: Readonly<Record<Decimal, RegExp>> = {
  point: /^([-−+]?)(0?|[1-9]\d*|[1-9]\d{0,2}(?:[,'’\s]\d{3})+)(?:\.(\d+))?([eE][-+]?\d+)?$/,
  comma: /^([-−+]?)(0?|[1-9]\d*|[1-9]\d{0,2}(?:[.'’\s]\d{3})+)(?:,(\d+))?([eE][-+]?\d+)?$/,
};

/** Returns the JSON of a number, or undefined if the text is none with this separator. */
export function numberJson(text: string, decimal: Decimal): string | undefined {
  const match = numberPatterns[decimal].exec(normalized(text));
  if (match === null) return undefined;
  const [, sign, whole, fraction, exponent = ""] = match;
  if (whole === "" && fraction === undefined) return undefined;
  const digits = whole.length < 5 ? whole : whole.replaceAll(/\D/g, "");
  return (sign === "" || sign === "+" ? "" : "-") + (digits || "0") +
    (fraction === undefined ? "" : `.${fraction}`) + exponent;
}

/** 1,234 always has two readings. 1.234 has two where decimal commas are customary. */
export function isAmbiguous(text: string, usualDecimal: Decimal): boolean {
  return /^[-−+]?[1-9]\d{0,2}[.,]\d{3}$/.test(normalized(text)) &&
    (usualDecimal === "comma" || text.includes(","));
}

/** Rewrites full-width digits, and accounting negatives such as (7.25) and 7.25-. */
function normalized(text: string): string {
  if (!/[)\-０-９]$/.test(text)) return text;
  return text.normalize("NFKC").replace(/^\((\d+[.,][\d.,]+)\)$|^(\d+[.,][\d.,]+)-$/, "-$1$2");
}
