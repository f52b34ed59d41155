/**
 * Confines the use of an index that tenants share: which keys the entries of a path belong to.
 *
 * @module
 */
import { partitionPoint } from "../../../storage/env/mod.ts";
import { type Catalog, type DeclaredIndex, endOfPrefix } from "../../../storage/mod.ts";
import { prefixRange, type TreeRange, userKeyOf } from "../model/key_codec.ts";
import { bareKeyOf } from "./confined_store.ts";
import { keySpansOf } from "./key_spans.ts";
import type { Path } from "./path.ts";

/** The keys that a caller may read, and those that it queries. */
export interface Confinement {
  readonly within: TreeRange;
  readonly keySpans: readonly TreeRange[];
}

/** Returns the keys that may have entries in the spans of a path. Conditions on key segments narrow them. */
export function ownerSpansOf({ index, met }: Path): readonly TreeRange[] {
  return keySpansOf(prefixRange(userKeyOf(index?.prefix ?? "")), met);
}

/** Returns whether a caller may read all entries of a path, apart from those that `confined_store.ts` skips. */
export function isReadable(path: Path, { within, keySpans }: Confinement): boolean {
  // Without this test, a query of no keys would name every index of the cluster.
  if (keySpans.length === 0) return path.index === undefined || coversIndex(within, path.index);
  return path.isInKeySpans ||
    ownerSpansOf(path).every((span) =>
      contains(within, span) || (isSingleKey(span) && span.start === bareKeyOf(within))
    );
}

/** Returns whether a range has all keys of an index. */
export function coversIndex(within: TreeRange, { prefix }: DeclaredIndex): boolean {
  return contains(within, { start: prefix, end: endOfPrefix(prefix) });
}

/**
 * Returns whether a range has indexes, and shares none with other keys, as an application's does. Its samples and the
 * blocks of its indexes then describe its own keys.
 */
export function ownsIndexes(within: TreeRange, { indexes }: Catalog): boolean {
  const touched = indexes.filter(({ prefix }) =>
    prefix < within.end && (within.start <= prefix || within.start.startsWith(prefix))
  );
  return touched.length > 0 && touched.every((index) => coversIndex(within, index));
}

/** Returns whether a path has entries only for the spans of keys, apart from single keys. */
export function isConfinedTo(path: Path, keySpans: readonly TreeRange[]): boolean {
  return path.isInKeySpans || (keySpans.length > 0 &&
    ownerSpansOf(path).every((span) => isSingleKey(span) || isInOneOf(keySpans, span)));
}

function isInOneOf(spans: readonly TreeRange[], span: TreeRange): boolean {
  const next = spans.at(partitionPoint(spans, ({ end }) => end <= span.start));
  return next !== undefined && contains(next, span);
}

function contains(outer: TreeRange, inner: TreeRange): boolean {
  return outer.start <= inner.start && inner.end <= outer.end;
}

function isSingleKey({ start, end }: TreeRange): boolean {
  return end === `${start}\0`;
}
