/**
 * Turns the groups and totals of a query into columns.
 *
 * @module
 */
import { cellText, csvHeaders, isNumber, toCsv } from "./result_columns.js";

/** The totals that the server computes, by the name of their parameter. */
export const totalTitles = { sum: "Sum", avg: "Mean", min: "Minimum", max: "Maximum" };

/** Splits a list of fields at the commas outside quoted names. */
export const splitFields = (text = "") => text.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? [];

/** Returns a column `{ field, valueOf }` for each group field. The value of a missing field is null. */
export const groupColumns = (fields) =>
  fields.map((field, index) => ({
    field,
    valueOf(group) {
      const value = fields.length > 1 ? group.value[index] : group.value;
      return value?.valueBase64 ?? value ?? group.valueBase64 ?? null;
    },
  }));

/** Returns a column `{ kind, field, valueOf }` for each total that a group has. */
export const totalColumns = (group = {}) =>
  Object.keys(totalTitles).flatMap((kind) =>
    Object.keys(group[kind] ?? {}).map((field) => ({
      kind,
      field,
      valueOf: (row) => row[kind][field],
    }))
  );

/** Rounds a mean for display. */
export function meanText(value) {
  const text = cellText(value), number = Number(text);
  if (!text.includes(".")) return text;
  return Math.abs(number) >= 1 ? number.toFixed(2) : String(Number(number.toPrecision(3)));
}

const rankOf = (value) => typeof value === "boolean" ? 0 : isNumber(value) ? 1 : 2;
const sortKeyOf = (value) => isNumber(value) ? Number(cellText(value)) : value;

/** Sorts by a column: booleans, numbers, then strings. Missing values come last in both directions. */
export const sortGroups = (groups, { valueOf, isDescending }) =>
  groups.toSorted((first, second) => {
    const left = valueOf(first), right = valueOf(second);
    if (left === null || right === null) return Number(left === null) - Number(right === null);
    const [low, high] = [left, right].map(sortKeyOf);
    const order = rankOf(left) - rankOf(right) || Number(low > high) - Number(low < high);
    return isDescending ? -order : order;
  });

export function groupsCsv(groups, fields) {
  const totals = totalColumns(groups[0]);
  const columns = [...groupColumns(fields), { valueOf: (group) => group.count }, ...totals];
  const names = csvHeaders(totals.map(({ field }) => field));
  return toCsv([
    [...csvHeaders(fields), "count", ...totals.map(({ kind }, at) => `${kind}(${names[at]})`)],
    ...groups.map((group) => columns.map(({ valueOf }) => valueOf(group))),
  ]);
}
