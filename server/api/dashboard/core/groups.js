/**
 * Turns the groups and totals of a query into columns.
 *
 * @module
 */
import { cellText, csvHeaders, isNumber, toCsv } from "./result_columns.js";
import { count, many } from "./words.js";

/** The totals that the server computes, by the name of their parameter. */
export const totalTitles = { sum: "Sum", avg: "Mean", min: "Minimum", max: "Maximum" };

/** Splits a list of fields at the commas outside quoted names. */
export const splitFields = (text = "") => text.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? [];

/** Returns a column `{ field, valueOf }` for each group field. The value of an object or a missing field is null. */
export const groupColumns = (fields) =>
  fields.map((field, index) => ({
    field,
    valueOf(group) {
      const value = fields.length > 1 ? group.value[index] : group.value;
      return value?.valueBase64 ?? value ?? group.valueBase64 ?? null;
    },
  }));

const identityOf = ({ value, valueBase64 }) => JSON.stringify([value, valueBase64]);

/**
 * Returns the groups with `objectCounts`, which tells for each null field how many entries have an object there.
 *
 * `groupsWith(field)` returns the groups of only the entries that have the field, in which null means an object. If
 * it fails, the counts of that field stay undefined.
 */
export async function withObjectCounts(groups, fields, groupsWith) {
  const counted = groups.map((group) => ({ ...group, objectCounts: [] }));
  for (const [index, { field, valueOf }] of groupColumns(fields).entries()) {
    const nulls = counted.filter((group) => valueOf(group) === null);
    if (nulls.length === 0) continue;
    const isKeySegment = field.startsWith("/");
    const present = isKeySegment ? [] : await groupsWith(field).catch(() => undefined);
    if (!present) continue;
    const counts = new Map(present.map((group) => [identityOf(group), group.count]));
    for (const group of nulls) group.objectCounts[index] = counts.get(identityOf(group)) ?? 0;
  }
  return counted;
}

/** Returns what the entries of a group have in the field at `index`, whose value is null. */
export function nullText(group, index) {
  const objectCount = group.objectCounts?.[index];
  if (objectCount === undefined) return "(missing or object)";
  if (objectCount === 0) return "(missing)";
  if (objectCount === group.count) return "(object)";
  return `(${many(objectCount, "object")}, ${count(group.count - objectCount)} missing)`;
}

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
  const labels = groupColumns(fields).map(({ valueOf }, index) => ({
    valueOf: (group) =>
      valueOf(group) ?? (group.objectCounts?.[index] ? nullText(group, index) : null),
  }));
  const columns = [...labels, { valueOf: (group) => group.count }, ...totals];
  const names = csvHeaders(totals.map(({ field }) => field));
  return toCsv([
    [...csvHeaders(fields), "count", ...totals.map(({ kind }, at) => `${kind}(${names[at]})`)],
    ...groups.map((group) => columns.map(({ valueOf }) => valueOf(group))),
  ]);
}
