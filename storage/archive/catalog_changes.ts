/**
 * The changes of a catalog, as pieces have them: drops of user keys, and declarations of indexes and partitions.
 *
 * Each has a version, so the rule for writes holds for them too (`segment.ts`). A tree forgets them in the end. So each
 * piece has those of its own span, and a full backup all that its trees still knew.
 *
 * @module
 */
import { byPrefix, type Declared, type Drop } from "../model/catalog.ts";
import { userSpace } from "../model/key_space.ts";

/** Changes of a catalog. A catalog has these fields too. */
export interface CatalogChanges {
  /** In the order of their prefixes, then of their versions. */
  readonly drops: readonly Drop[];
  /** In the order of their versions. */
  readonly declarations: readonly Declared[];
}

/** Returns the changes in (after, to] that an archive is to have; undefined if there is none. */
export function changesWithin(
  changes: Partial<CatalogChanges> | undefined,
  { after, to }: { readonly after: number; readonly to: number },
): CatalogChanges | undefined {
  if (changes === undefined) return undefined;
  const isInside = ({ version }: Drop | Declared) => version > after && version <= to;
  return mergeCatalogChanges([{
    // Entries of indexes are never restored.
    drops: changes.drops?.filter((drop) => isInside(drop) && drop.prefix[0] === userSpace),
    declarations: changes.declarations?.filter(isInside),
  }]);
}

/** Returns the changes of several shards or pieces, each once; undefined if there is none. */
export function mergeCatalogChanges(
  all: readonly (Partial<CatalogChanges> | undefined)[],
): CatalogChanges | undefined {
  const drops = new Map<string, Drop>();
  const declarations = new Map<string, Declared>();
  for (const changes of all) {
    for (const drop of changes?.drops ?? []) drops.set(`${drop.version} ${drop.prefix}`, drop);
    let previousVersion: number | undefined;
    // One write may end several builds.
    for (const one of changes?.declarations ?? []) {
      // A rebuild drops and creates an index at one version. Another shard may have kept only the second entry.
      if (one.version === previousVersion) declarations.delete(`${one.version} ${one.text}`);
      previousVersion = one.version;
      declarations.set(`${one.version} ${one.text}`, one);
    }
  }
  if (drops.size + declarations.size === 0) return undefined;
  return {
    drops: byPrefix([...drops.values()]),
    declarations: [...declarations.values()].sort((left, right) => left.version - right.version),
  };
}

/** Returns the changes that count in some steps of a way; undefined if there is none. */
export function changesOfSteps(
  steps: readonly {
    readonly fetched: { readonly metadata: { readonly changes?: CatalogChanges } };
    readonly after: number;
    readonly to: number;
  }[],
): CatalogChanges | undefined {
  return mergeCatalogChanges(
    steps.map((step) => changesWithin(step.fetched.metadata.changes, step)),
  );
}

/** Tells whether a value of JSON has the form of changes. */
export function isCatalogChanges(value: unknown): value is CatalogChanges {
  const { drops, declarations } = Object(value);
  const allHave = (items: unknown, field: string) =>
    Array.isArray(items) &&
    items.every((item) => Number.isSafeInteger(item?.version) && typeof item[field] === "string");
  return allHave(drops, "prefix") && allHave(declarations, "text");
}
