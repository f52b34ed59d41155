/**
 * The numbers by which a query is planned, and their estimates from the blocks and samples of a tree. A few of many
 * spans stand for the others.
 *
 * @module
 */
import { mapReads, sumOfSizes } from "../../../storage/mod.ts";
import { type KeyRange, type TreeRange, userKeyOf, userSpaceEnd } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import type { Sample } from "../statistics/sample.ts";
import { ownerSpansOf } from "./index_scope.ts";
import type { Path } from "./path.ts";

/** The numbers for one query. All methods may throw a `StorageError`. */
export interface Counts {
  /** Estimates the keys in the query's spans. */
  keyCount(): number;
  /** Estimates the keys that may have entries in a path. */
  ownerCount(path: Path): number;
  /** Estimates the entries that a path has in some spans. */
  entryCount(path: Path, spans: readonly TreeRange[]): number;
  /** Returns samples of the query's keys, if there are any. */
  samples(): readonly Sample[];
}

/** A tree with its samples. */
export interface CountedTree {
  readonly store: Pick<ReadStore, "sizeOf">;
  samplesOf(range: KeyRange): readonly Sample[] | undefined;
}

/** Spans that are counted for all paths together. */
const countedSpanCountMax = 64;

/** Returns the number of spans that are counted for each of some paths. */
export function spanCountMaxOf(pathCount: number): number {
  return Math.ceil(countedSpanCountMax / pathCount);
}

/** Returns the numbers for a caller that may read all keys. They are of the tree as it is now. */
export function treeCounts(
  tree: CountedTree,
  keySpans: readonly TreeRange[],
  pathCount: number,
): Counts {
  const countOf = (spans: readonly TreeRange[]): number => {
    const some = evenly(spans, spanCountMaxOf(pathCount));
    const { count } = sumOfSizes(mapReads(some, (span) => tree.store.sizeOf(span)));
    return count * spans.length / Math.max(1, some.length);
  };
  let keyCount: number | undefined;
  const ownerCounts = new Map<string, number>();
  return {
    keyCount: () => keyCount ??= countOf(keySpans),
    ownerCount(path) {
      const spans = ownerSpansOf(path);
      return ownerCounts.getOrInsertComputed(JSON.stringify(spans), () => countOf(spans));
    },
    entryCount: ({ index }, spans) =>
      index === undefined ? keyCount ??= countOf(keySpans) : countOf(spans),
    samples() {
      if (keySpans.length === 0) return [];
      const [{ start }, { end }] = [keySpans[0], keySpans[keySpans.length - 1]];
      const last = end === userSpaceEnd ? undefined : userKeyOf(end);
      return tree.samplesOf({ start: userKeyOf(start), end: last }) ?? [];
    },
  };
}

/** Returns at most so many items, at even distances. */
export function evenly<Item>(items: readonly Item[], count: number): readonly Item[] {
  if (items.length <= count) return items;
  const some: Item[] = [];
  for (let at = 0.5; at < count; at++) some.push(items[Math.floor(at * items.length / count)]);
  return some;
}
