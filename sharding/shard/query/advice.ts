/**
 * The index that would help a query: over the fields with `=`, then those of the order, or else one with a range.
 *
 * @module
 */
import {
  type Catalog,
  countWildcards,
  type DeclaredIndex,
  endOfPrefix,
  type IndexScope,
  localPartitionOf,
} from "../../../storage/mod.ts";
import { type KeyRange, treeRange, userKeyOf } from "../model/key_codec.ts";
import { rulePrefixSizeBytesMax } from "../model/retention_rules.ts";
import { keySpansOf } from "./key_spans.ts";
import { branchesOf, requiredTests } from "../documents/conditions.ts";
import {
  comparedText,
  type FieldCondition,
  fieldText,
  indexFieldCountMax,
  indexFieldsSizeBytesMax,
  indexFieldsText,
  type Query,
} from "../documents/language.ts";
import { fieldsOf } from "../indexes/entries.ts";
import { canNarrow, indexOver, indexPath } from "./path.ts";
import { fieldsOfQuery } from "./query_fields.ts";

/** Returns the best index: one of the catalog, or else a new one of version 0. Undefined if none helps. */
export function helpfulIndex(
  query: Query,
  { range, catalog }: { readonly range: KeyRange; readonly catalog: Catalog },
): DeclaredIndex | undefined {
  const own = indexFor(query, { range, catalog });
  if (own !== undefined) return own;
  // Alternatives need an index each.
  for (const place of query.where.keys()) {
    const each = branchesOf(query.where, place)
      .map((where) => indexFor({ ...query, where }, { range, catalog }));
    if (each.length === 0 || each.includes(undefined)) continue;
    return each.find((index) => index?.wholeVersion === 0) ?? each[0];
  }
  return undefined;
}

function indexFor(
  query: Query,
  { range, catalog }: { readonly range: KeyRange; readonly catalog: Catalog },
): DeclaredIndex | undefined {
  const { order } = query;
  const where = requiredTests(query.where);
  const keySpans = keySpansOf(range, where);
  const isInSpans = (condition: FieldCondition) =>
    JSON.stringify(keySpansOf(range, where.filter((one) => one !== condition))) !==
    JSON.stringify(keySpans);
  const narrowing = where.filter((one) => canNarrow(one) && !isInSpans(one));
  const isEqual = ({ operator }: FieldCondition) => operator === "=" || operator === "there";
  const listed = [
    ...narrowing.filter((one) => isEqual(one) && one.operands.length <= 1),
    ...order,
    ...order.length > 0 ? [] : [
      ...narrowing.filter(isEqual),
      ...narrowing.filter((one) => !isEqual(one)).slice(0, 1),
    ],
  ];
  const each = [...new Map(listed.map((one) => [comparedText(one), one])).values()];
  const fields = indexFieldsText(each.slice(0, indexFieldCountMax));
  if (fields === "" || fields.length > indexFieldsSizeBytesMax) return undefined;
  const wanted = {
    ...{ version: 0, prefix: folderOf(range), fields, isUnique: false },
    ...{ arrayFields: 0, wholeVersion: 0, position: "" },
  };
  const asked = { query, keySpans, isReverse: false };
  const best = indexPath(wanted, asked);
  return catalog.indexes.find((declared) => {
    const index = indexOver(declared, keySpans);
    if (index === undefined) return false;
    // An index with older rules is being rebuilt, and cannot be created again.
    const { met, given } = indexPath({ ...index, arrayFields: 0, legacyRules: undefined }, asked);
    return met.length >= best.met.length && given.length >= best.given.length;
  }) ?? { ...wanted, ...patternFor(wanted.prefix, catalog) };
}

/** Returns the pattern with a prefix as an instance, if partitions by segment or another index show its wildcard. */
function patternFor(prefix: string, { indexes, partitionings }: Catalog): IndexScope | undefined {
  if (countWildcards(userKeyOf(prefix)) > 0) return undefined;
  const heads = [
    ...indexes.filter(({ tail }) => tail !== undefined),
    ...partitionings.filter(({ unit }) => unit === "segment"),
  ].map((rule) => rule.prefix).filter((head) => head.length === 1 || head.endsWith("/"));
  for (const head of heads) {
    const partition = localPartitionOf({ prefix: head, unit: "segment" }, prefix);
    if (partition) return { prefix: head, tail: prefix.slice(partition.prefix.length) };
  }
  return undefined;
}

/** Returns an index over some field of a query that it cannot use until a rebuild has ended. */
export function rebuildingIndex(
  query: Query,
  { range, catalog }: { readonly range: KeyRange; readonly catalog: Catalog },
): DeclaredIndex | undefined {
  const keySpans = keySpansOf(range, query.where);
  const names = fieldsOfQuery(query).map(fieldText);
  return catalog.indexes.find((index) =>
    index.legacyRules !== undefined && indexOver(index, keySpans) !== undefined &&
    fieldsOf(index).some((field) => names.includes(fieldText(field)))
  );
}

/** Returns the longest prefix of the tree keys of a range that ends in a slash; the tag of keys if there is none. */
function folderOf(range: KeyRange): string {
  const { start, end } = treeRange(range);
  for (let length = Math.min(start.length, rulePrefixSizeBytesMax); length > 1; length--) {
    const prefix = start.slice(0, length);
    if (prefix.endsWith("/") && end <= endOfPrefix(prefix)) return prefix;
  }
  return start[0];
}
