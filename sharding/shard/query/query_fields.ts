/**
 * Inspects and converts all field paths of a query.
 *
 * @module
 */
import { allTests, mapTests } from "../documents/conditions.ts";
import { type FieldPath, isWholeValue } from "../documents/fields.ts";
import type { Query } from "../documents/language.ts";
import { hasPosition } from "../documents/positions.ts";

/** Returns whether any field of a query can select an array element. */
export function queryHasPositions(query: Query): boolean {
  return hasField(query, hasPosition);
}

/** Returns whether a query has the path `.`. */
export function queryHasWholeValue(query: Query): boolean {
  return hasField(query, isWholeValue);
}

/** Returns every field that a query names. */
export function fieldsOfQuery(query: Query): FieldPath[] {
  const fields: FieldPath[] = [];
  hasField(query, (field) => {
    fields.push(field);
    return false;
  });
  return fields;
}

/** Returns a query with each field converted. */
export function mapQueryFields(
  query: Query,
  convert: <Field extends FieldPath>(field: Field) => Field,
): Query {
  const { where, order, select, group, totals } = query;
  const converted = <Part extends { readonly field: FieldPath }>(part: Part): Part => (
    { ...part, field: convert(part.field) }
  );
  return {
    ...query,
    where: mapTests(where, converted),
    order: order.map(converted),
    select: select?.map(convert),
    group: group === undefined ? undefined : convert(group),
    totals: totals &&
      { groupBy: totals.groupBy.map(convert), measures: totals.measures.map(converted) },
  };
}

function hasField(
  { where, order, select, group, totals }: Query,
  test: (field: FieldPath) => boolean,
): boolean {
  const testPart = ({ field }: { readonly field: FieldPath }): boolean => test(field);
  return allTests(where).some(testPart) || order.some(testPart) || !!select?.some(test) ||
    (group !== undefined && test(group)) ||
    (totals !== undefined && (totals.groupBy.some(test) || totals.measures.some(testPart)));
}
