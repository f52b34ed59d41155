/**
 * Turns query results into columns, totals and CSV. Numbers keep their digits throughout.
 *
 * @module
 */
import { guardFormulas, guardJson, headerOf } from "../../../formats/column_cells.js";
import { isRawNumber } from "./ask.js";
import { nameOf, showKey } from "./key_names.js";

export const isNumber = (value) => typeof value === "number" || isRawNumber(value);
const isRecord = (value) =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !isRawNumber(value);

/** Returns a field name as the query language writes it. */
const quoteName = (name) =>
  /^[\w$@\u0080-\uffff][\w$@\u0080-\uffff-]*$/.test(name) ? name : JSON.stringify(name);

/** Returns the fields of a value by their path, such as `address.city`. A value that is no object has none. */
export function fieldsOf(value, path = "", fields = new Map()) {
  for (const [name, member] of isRecord(value) ? Object.entries(value) : []) {
    const hasMembers = isRecord(member) && Object.keys(member).length > 0;
    if (hasMembers) fieldsOf(member, `${path}${quoteName(name)}.`, fields);
    else fields.set(path + quoteName(name), member);
  }
  return fields;
}

/** Returns the paths that occur in any of the results of `fieldsOf`, in the order of their first occurrence. */
export const pathsOf = (rows) => [...new Set(rows.flatMap((fields) => [...fields.keys()]))];

/** Returns a field as text, which is empty if the field is absent. */
export const cellText = (value) => typeof value === "string" ? value : JSON.stringify(value) ?? "";

/** Exponents beyond the range of a double would make the sum arbitrarily long. */
const exponentMax = 400;

/** Returns the exact sum of a column, or undefined unless it has numbers and otherwise only missing values. */
export function totalOf(values) {
  const present = values.filter((value) => value !== undefined && value !== null);
  if (present.length === 0 || !present.every(isNumber)) return undefined;
  const terms = present.map((value) => {
    const [, whole, fraction = "", exponent = 0] = /^(-?\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(
      cellText(value),
    );
    return { digits: BigInt(whole + fraction), scale: fraction.length - Number(exponent) };
  });
  if (terms.some(({ scale }) => Math.abs(scale) > exponentMax)) return undefined;
  const scale = terms.reduce((most, term) => Math.max(most, term.scale), 0);
  const sum = terms.reduce(
    (sum, term) => sum + term.digits * 10n ** BigInt(scale - term.scale),
    0n,
  );
  const digits = String(sum < 0n ? -sum : sum).padStart(scale + 1, "0");
  const point = digits.length - scale;
  return `${sum < 0n ? "-" : ""}${digits.slice(0, point)}${scale ? "." : ""}${digits.slice(point)}`;
}

/** Returns paths without the quotes of the query language, except where an import needs them. */
export const csvHeaders = (paths) => paths.map((path) => path === "." ? path : headerOf(path));

/** Written as `null`, which an import can tell from the empty cell of a missing field. */
const storedNull = Symbol("null");
const withNull = (value) => value === null ? storedNull : value;

function csvCell(value) {
  if (value === storedNull) return "null";
  if (value === undefined || value === null) return "";
  if (isNumber(value) || typeof value === "boolean") return cellText(value);
  const text = guardFormulas(typeof value === "string" ? guardJson(value) : cellText(value));
  return `"${text.replaceAll('"', '""')}"`;
}

/** Returns rows of values as CSV. The byte order mark makes spreadsheets read it as UTF-8. */
export const toCsv = (rows) =>
  `\ufeff${rows.map((row) => `${row.map(csvCell).join(",")}\r\n`).join("")}`;

/** Returns entries as CSV that `ankylo import` reads back. */
export function entriesCsv(entries) {
  const rows = entries.map(({ value }) => fieldsOf(value)), paths = pathsOf(rows);
  const hasPlain = rows.some((fields) => fields.size === 0);
  return toCsv([
    ["(key)", ...csvHeaders(paths), ...hasPlain ? ["(value)"] : []],
    ...entries.map((entry, at) => [
      showKey(nameOf(entry)),
      ...paths.map((path) => withNull(rows[at].get(path))),
      ...hasPlain ? [rows[at].size > 0 ? undefined : entry.value ?? entry.valueBase64] : [],
    ]),
  ]);
}
