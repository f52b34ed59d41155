/**
 * The meaning of drops (`catalog.ts`). A drop lies **over** the tree keys that begin with its prefix, and over the
 * entries of indexes whose user key does. For reads at or above its version it **hides** their entries at or below
 * its version, as a tombstone for each of them would.
 *
 * Once the horizon of a key has reached a drop, merges remove what it hides there. No rule keeps a number of those
 * versions. Once the horizons have **passed** a drop, a tree may forget it (`compaction/dropped.ts`). Replicas do so
 * at different times: **no decision may depend on a drop that is passed**.
 *
 * All lists of drops are in the order of their prefixes, then of their versions.
 *
 * Tables are therefore valid only with the catalog of their own applied state. Copying individual
 * entries needs care: a repair omits what the receiver's passed drops hide, and resharding sends
 * the drops before each round.
 *
 * @module
 */
import type { Catalog, DeclaredIndex, Drop } from "../model/catalog.ts";
import { entriesUnder } from "../model/index_patterns.ts";
import {
  type Horizons,
  indexPrefix,
  indexSpace,
  keyOfOwner,
  userSpace,
} from "../model/key_space.ts";
import {
  countAtOrBefore,
  endOfPrefix,
  ruleHorizonOf,
  rulesIn,
  touchesPrefix,
  type TreeRange,
  withPrefixOf,
} from "./retention.ts";

/** The keys of a table, with both ends, and their newest version. */
export interface KeySpan {
  readonly smallestKey: string;
  readonly largestKey: string;
  readonly newestVersion: number;
}

interface IndexedPrefix {
  readonly start: string;
  readonly prefix: string;
  /** Undefined if it was dropped. */
  readonly declared?: DeclaredIndex;
}

const noDrops: readonly Drop[] = [];
const knownIndexes = new WeakMap<Catalog, readonly IndexedPrefix[]>();

/** Returns the drops of horizons. */
export function dropsOf({ catalog }: Horizons): readonly Drop[] {
  return catalog?.drops ?? noDrops;
}

/** Tells whether the watermark, and the rules of all keys under a drop, have reached it. Floors do not count. */
export function isPassed(
  { prefix, version }: Drop,
  horizons: Pick<Horizons, "userVersion" | "rules">,
): boolean {
  if (version > horizons.userVersion) return false;
  // The catalog has forgotten the prefix of a dropped index.
  const keys = prefix[0] === indexSpace ? userSpace : prefix;
  // Much cheaper, and decides for the thousands of drops that one long rule can keep.
  if (version > ruleHorizonOf(horizons, keys)) return false;
  const { covering, inside } = rulesIn(horizons, { start: keys, end: endOfPrefix(keys) });
  return version <= (covering?.version ?? version) &&
    inside.every((rule) => version <= rule.version);
}

/** Returns the drops that are not passed. These are the same on all replicas. */
export function standingDrops(horizons: Horizons): readonly Drop[] {
  return dropsOf(horizons).filter((drop) => !isPassed(drop, horizons));
}

/** Returns the indexes, dropped ones too: the start of their entries, and a prefix of their user keys. */
export function indexesOf({ catalog }: Horizons): readonly IndexedPrefix[] {
  if (catalog === undefined) return [];
  return knownIndexes.getOrInsertComputed(catalog, () => [
    ...catalog.indexes.map((declared) => ({
      start: indexPrefix(declared.version),
      prefix: declared.prefix,
      declared,
    })),
    ...catalog.drops.filter(({ prefix }) => prefix[0] === indexSpace)
      .map(({ prefix }) => ({ start: prefix, prefix: userSpace })),
  ]);
}

/** Tells whether a drop may lie over keys of a range. */
export function mayLieOver({ prefix }: Drop, range: TreeRange, horizons: Horizons): boolean {
  return touchesPrefix(range, prefix) ||
    indexesOf(horizons).some(({ start, declared }) => {
      if (prefix[0] !== userSpace || !touchesPrefix(range, start)) return false;
      const entries = declared === undefined ? start : entriesUnder(declared, prefix);
      return entries !== undefined && touchesPrefix(range, entries);
    });
}

/** Returns the drops over a tree key, newest first. */
export function dropsOver(drops: readonly Drop[], treeKey: string): readonly Drop[] {
  if (drops.length === 0) return noDrops;
  const found = unsortedDropsOver(drops, treeKey);
  return found.length > 1 ? found.sort((left, right) => right.version - left.version) : found;
}

/** Returns the version up to which the entries of a tree key are hidden from a read; 0 if none is. */
export function hiddenThrough(drops: readonly Drop[], treeKey: string, version: number): number {
  if (drops.length === 0) return 0;
  let newest = 0;
  for (const drop of unsortedDropsOver(drops, treeKey)) {
    if (drop.version <= version && drop.version > newest) newest = drop.version;
  }
  return newest;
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
  table: KeySpan,
  version: number,
): boolean {
  return withPrefixOf(drops, table.smallestKey).some((drop) =>
    drop.version >= table.newestVersion && drop.version <= version &&
    table.largestKey.startsWith(drop.prefix)
  );
}

function unsortedDropsOver(drops: readonly Drop[], treeKey: string): Drop[] {
  const found = withPrefixOf(drops, treeKey);
  if (treeKey[0] === indexSpace) {
    found.push(...withPrefixOf(drops, keyOfOwner(treeKey)));
  }
  return found;
}
