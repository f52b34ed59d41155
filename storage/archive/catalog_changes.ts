/**
 * The catalog changes that segments carry: dropped prefixes, and declarations of indexes, partition rules and links.
 *
 * Each change has a version, and is replayed like a write. A segment has the changes in its version range. A base backup
 * has all that its trees still remembered, which includes every declaration in effect.
 *
 * @module
 */
import { byPrefix, type Declared, type Drop } from "../model/catalog.ts";
import { userSpace } from "../model/key_space.ts";

/** Some catalog changes. A whole `Catalog` also has this shape. */
export interface CatalogChanges {
  /** Sorted by prefix, and then by version. */
  readonly drops: readonly Drop[];
  /** Sorted by version. */
  readonly declarations: readonly Declared[];
}

/** Returns the changes in (after, to] that belong in an archive, or undefined if there are none. */
export function changesWithin(
  changes: Partial<CatalogChanges> | undefined,
  { after, to }: { readonly after: number; readonly to: number },
): CatalogChanges | undefined {
  if (changes === undefined) return undefined;
  const isInside = ({ version }: Drop | Declared) => version > after && version <= to;
  return mergeCatalogChanges([{
    // A restore rebuilds indexes, so only drops of user keys matter.
    drops: changes.drops?.filter((drop) => isInside(drop) && drop.prefix[0] === userSpace),
    declarations: changes.declarations?.filter(isInside),
  }]);
}

/** Combines the changes of several shards or segments without duplicates. Returns undefined if there are none. */
export function mergeCatalogChanges(
  all: readonly (Partial<CatalogChanges> | undefined)[],
): CatalogChanges | undefined {
  const drops = new Map<string, Drop>();
  const declarations = new Map<string, Declared>();
  for (const changes of all) {
    for (const drop of changes?.drops ?? []) drops.set(`${drop.version} ${drop.prefix}`, drop);
    let previousVersion: number | undefined;
    // Several declarations can share a version, as when one write fails several index builds.
    for (const one of changes?.declarations ?? []) {
      // Their order matters: a rebuild drops and creates an index at one version. If another shard has contributed only
      // the second declaration, deleting that first moves it to its place behind the drop.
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

/** Returns the changes along a route, taking from each segment only those in its step's version range. */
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

/** Validates the shape of parsed JSON. */
export function isCatalogChanges(value: unknown): value is CatalogChanges {
  const { drops, declarations } = Object(value);
  const allHave = (items: unknown, field: string) =>
    Array.isArray(items) &&
    items.every((item) => Number.isSafeInteger(item?.version) && typeof item[field] === "string");
  return allHave(drops, "prefix") && allHave(declarations, "text");
}
