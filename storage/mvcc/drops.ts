/**
 * The meaning of drops (`catalog.ts`). A drop lies **over** the tree keys that begin with its prefix, and over the
 * entries of indexes whose user key does. For reads at or above its version it **hides** their entries at or below
 * its version, as a tombstone for each of them would.
 *
 * All lists of drops are in the order of their prefixes, then of their versions.
 *
 * @module
 */
import type { Drop } from "../catalog.ts";
import { type Horizons, indexedKeyOf, indexSpace, userTreeKey } from "../key_space.ts";
import { countAtOrBefore, type TreeRange } from "./retention.ts";

const noDrops: readonly Drop[] = [];

/** Returns the drops of horizons. */
export function dropsOf({ catalog }: Horizons): readonly Drop[] {
  return catalog?.drops ?? noDrops;
}

/** Returns the drops over a tree key, newest first. */
export function dropsOver(drops: readonly Drop[], treeKey: string): readonly Drop[] {
  if (drops.length === 0) return noDrops;
  const found = withPrefixOf(drops, treeKey);
  if (treeKey[0] === indexSpace) {
    found.push(...withPrefixOf(drops, userTreeKey(indexedKeyOf(treeKey))));
  }
  return found.length > 1 ? found.sort((left, right) => right.version - left.version) : found;
}

/** Returns the version up to which the entries of a tree key are hidden from a read; 0 if none is. */
export function hiddenThrough(drops: readonly Drop[], treeKey: string, version: number): number {
  for (const drop of dropsOver(drops, treeKey)) if (drop.version <= version) return drop.version;
  return 0;
}

/** Returns the drops that may lie over keys of a range. */
export function dropsInside(drops: readonly Drop[], { start, end }: TreeRange): readonly Drop[] {
  const isInIndexes = start <= `${indexSpace}\xff` && (end === undefined || end > indexSpace);
  if (drops.length === 0 || isInIndexes) return drops;
  const last = end === undefined ? drops.length : countAtOrBefore(drops, end);
  return [
    ...withPrefixOf(drops, start).reverse(),
    ...drops.slice(countAtOrBefore(drops, start), last),
  ];
}

/** Tells whether one drop hides all entries of a table from a read. */
export function hidesAll(
  drops: readonly Drop[],
  table: { smallestKey: string; largestKey: string; newestVersion: number },
  version: number,
): boolean {
  return withPrefixOf(drops, table.smallestKey).some((drop) =>
    drop.version >= table.newestVersion && drop.version <= version &&
    table.largestKey.startsWith(drop.prefix)
  );
}

/** Returns the drops whose prefix a key begins with, in reverse order. */
function withPrefixOf(drops: readonly Drop[], key: string): Drop[] {
  const found: Drop[] = [];
  for (let slot = countAtOrBefore(drops, key) - 1; slot >= 0;) {
    const { prefix } = drops[slot];
    if (key.startsWith(prefix)) {
      found.push(drops[slot--]);
      continue;
    }
    // A prefix of the key that comes before this one is a prefix of both.
    let length = 0;
    while (key.charCodeAt(length) === prefix.charCodeAt(length)) length++;
    slot = countAtOrBefore(drops, key.slice(0, length)) - 1;
  }
  return found;
}
