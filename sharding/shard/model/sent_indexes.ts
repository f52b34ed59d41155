/**
 * Converts indexes for peer calls that send them as objects. There, as on disk, flags give the rules of an index.
 *
 * @module
 */
import {
  type Catalog,
  type DeclaredIndex,
  type IndexFlags,
  indexFlagsOf,
  withIndexFlags,
} from "../../../storage/mod.ts";

/** An index on the wire. A flag that is not set is omitted. */
type SentIndex = DeclaredIndex & Partial<IndexFlags>;

/** Returns an index as it is sent. */
export function sentIndex(index: DeclaredIndex): SentIndex {
  const { isExact, hasArrayPaths } = indexFlagsOf(index);
  const { legacyRules: _, ...sent } = index;
  return { ...sent, ...isExact && { isExact }, ...hasArrayPaths && { hasArrayPaths } };
}

/** Reverses {@linkcode sentIndex}. */
export function receivedIndex({ isExact, hasArrayPaths, ...index }: SentIndex): DeclaredIndex {
  return withIndexFlags(index, { isExact, hasArrayPaths });
}

/** Returns a catalog as it is sent. */
export function sentCatalog(catalog: Catalog): Catalog {
  return { ...catalog, indexes: catalog.indexes.map(sentIndex) };
}

/** Reverses {@linkcode sentCatalog}. */
export function receivedCatalog(catalog: Catalog): Catalog {
  return { ...catalog, indexes: catalog.indexes.map(receivedIndex) };
}
