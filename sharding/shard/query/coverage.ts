/**
 * What the entries of an index prove about a query, so that a step can leave values unparsed or unread.
 *
 * An entry has the distinct values of its fields as they compare. That is all that conditions, counts and groups need.
 * Totals and `select` need the value: `[1, 1]` has the entry of `1`, and so has `1.00000000000000001`. Results also
 * show the version and the content type, which only the value has.
 *
 * @module
 */
import { isOfKey } from "../documents/conditions.ts";
import { type FieldPath, type FieldValue, valuesOf } from "../documents/fields.ts";
import { fieldIdentity, type Query } from "../documents/language.ts";
import { decodeFieldValue, fieldNamesOf, partsOf } from "../indexes/entries.ts";
import { type Path } from "./path.ts";

/** Tells whether every entry of a path, unless it is odd, meets all conditions on the value. */
export function provesConditions(path: Path, { where }: Query): boolean {
  // The entries without a value are also those of objects, which do not meet `!`.
  return where.every((one) =>
    isOfKey(one) ||
    path.met.includes(one) && !one.isNegated
  );
}

/** Tells whether a query only counts, and the entries of a path tell all that it asks of values. */
export function isCovered(
  path: Path,
  { query, wantedCount }: { readonly query: Query; readonly wantedCount: number },
): boolean {
  if (wantedCount > 0 || query.totals?.measures.length) return false;
  return provesConditions(path, query) &&
    groupFieldsOf(query).every((field) => typeof field === "number" || placeOf(path, field) >= 0);
}

/** Tells whether a query has groups by a field of the value. */
export function groupsByValue(query: Query): boolean {
  return groupFieldsOf(query).some(Array.isArray);
}

/**
 * Returns a function that gives the value of each group field of a covered query. The entry must be the only one of
 * its key.
 */
export function groupReader(
  path: Path,
  query: Query,
): (entryKey: string, key: string) => FieldValue[] {
  const fields = groupFieldsOf(query);
  const places = fields.map((field) => placeOf(path, field));
  return (entryKey, key) => {
    const parts = partsOf(entryKey, path.head);
    return fields.map((field, at) =>
      typeof field === "number"
        ? valuesOf(field, key, undefined).at(0) ?? null
        : decodeFieldValue(parts[places[at]])
    );
  };
}

function groupFieldsOf({ group, totals }: Query): readonly FieldPath[] {
  return group === undefined ? totals?.groupBy ?? [] : [group];
}

/** Returns the place of a field in the index; -1 if it is not there. */
function placeOf({ index }: Path, field: FieldPath): number {
  return index === undefined ? -1 : fieldNamesOf(index).indexOf(fieldIdentity(field));
}
