/**
 * The state of indexes in a shard that maintains them while it replays an archive.
 *
 * An archive has only the definitions of indexes. Their entries and the progress of their builds belong to the standby.
 *
 * @module
 */
import { type Catalog, type DeclaredIndex, indexPrefix } from "../../../storage/mod.ts";
import { madeWhole } from "../model/catalog_journal.ts";
import { indexOfVersion, isBeingBuilt } from "../model/declarations.ts";

/** Returns the unique indexes that the archived cluster had completed, and therefore enforced. */
export function enforcedIndexes({ indexes, declarations = [] }: Catalog): DeclaredIndex[] {
  const unique = indexes.filter(({ isUnique, clash }) => isUnique && clash === undefined);
  const completed = new Set(unique.length === 0 ? [] : declarations.map(madeWhole));
  return unique.filter(({ version }) => completed.has(version));
}

/** Returns the indexes that a standby has yet to build. It begins a unique one once that is enforced. */
export function unbuiltIndexes(catalog: Catalog): DeclaredIndex[] {
  return catalog.indexes.filter((index) =>
    isBeingBuilt(index) && (!index.isUnique || enforcedIndexes(catalog).includes(index))
  );
}

/** Restarts the unique builds that a former primary left unfinished, because replay takes no claims for them. */
export function withRestartedBuilds(catalog: Catalog): Catalog {
  const isStale = (index: DeclaredIndex): boolean =>
    index.isUnique && isBeingBuilt(index) && index.position !== index.prefix &&
    !enforcedIndexes(catalog).includes(index);
  if (!catalog.indexes.some(isStale)) return catalog;
  const indexes = catalog.indexes.map((one) =>
    isStale(one) ? { ...one, position: one.prefix } : one
  );
  return { ...catalog, indexes };
}

/** Adds a shard's own progress to an imported catalog, and drops the entries of the indexes that it no longer has. */
export function withOwnProgress(
  imported: Catalog,
  { catalog: own, version }: { readonly catalog: Catalog; readonly version: number },
): Catalog {
  const dropped = own.indexes.filter((one) => indexOfVersion(imported, one.version) === undefined)
    .map((one) => ({ prefix: indexPrefix(one.version), version }));
  const indexes = imported.indexes.map((index) => {
    const known = indexOfVersion(own, index.version) ?? index;
    const isAhead = !isBeingBuilt(known) ||
      (isBeingBuilt(index) && known.position > index.position);
    return { ...isAhead ? known : index, arrayFields: known.arrayFields | index.arrayFields };
  });
  return { ...imported, indexes, drops: [...imported.drops, ...dropped] };
}
