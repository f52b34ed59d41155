/**
 * Confines the use of an index that tenants share: which keys the entries of a path belong to, and what the planner
 * knows about one instance of a pattern.
 *
 * @module
 */
import { partitionPoint } from "../../../storage/env/mod.ts";
import { type DeclaredIndex, endOfPrefix, EntryKind } from "../../../storage/mod.ts";
import { arrayMarkerPrefix, fieldsOf, headOf } from "../indexes/entries.ts";
import { prefixRange, type TreeRange, userKeyOf } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { keySpansOf } from "./key_spans.ts";
import type { Path } from "./path.ts";

/** The keys that a caller may read, and the data in which it queries them. */
export interface Confinement {
  readonly within: TreeRange;
  readonly keySpans: readonly TreeRange[];
  readonly store: Pick<ReadStore, "entry">;
  readonly version: number;
}

/** Returns an instance without the array fields that only other instances have. @throws {StorageError} */
export function withOwnArrays(
  index: DeclaredIndex,
  store: Pick<ReadStore, "isVacant">,
): DeclaredIndex {
  if (index.segment === undefined || index.arrayFields === 0) return index;
  let { arrayFields } = index;
  for (const place of fieldsOf(index).keys()) {
    const bit = 1 << place;
    if (arrayFields & bit && store.isVacant?.(arrayMarkerPrefix(headOf(index), place))) {
      arrayFields &= ~bit;
    }
  }
  return { ...index, arrayFields };
}

/** Returns the keys that may have entries in the spans of a path. Conditions on key segments narrow them. */
export function ownerSpansOf({ index, met }: Path): readonly TreeRange[] {
  return keySpansOf(prefixRange(userKeyOf(index?.prefix ?? "")), met);
}

/** Returns whether all entries of a path belong to keys that the caller may read. @throws {StorageError} */
export function isReadable(path: Path, { within, keySpans, store, version }: Confinement): boolean {
  // Without this test, a query of no keys would name every index of the cluster.
  if (keySpans.length === 0) return contains(within, prefixSpanOf(path));
  return path.isInKeySpans || ownerSpansOf(path).every((span) =>
    contains(within, span) ||
    // The key `t/acme` has the same second segment as the keys under `t/acme/`. It may have a shorter
    // retention, at which `get` would fail.
    (isSingleKey(span) && `${span.start}/` === within.start &&
      store.entry(span.start, version)?.kind !== EntryKind.value)
  );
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

function prefixSpanOf({ index }: Path): TreeRange {
  const start = index?.prefix ?? "";
  return { start, end: endOfPrefix(start) };
}

function contains(outer: TreeRange, inner: TreeRange): boolean {
  return outer.start <= inner.start && inner.end <= outer.end;
}

function isSingleKey({ start, end }: TreeRange): boolean {
  return end === `${start}\0`;
}
