/**
 * Estimates the entries of many spans from a few of them.
 *
 * @module
 */
import { mapReads, sumOfSizes } from "../../../storage/mod.ts";
import type { TreeRange } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Estimates the entries of some spans. @throws {StorageError} */
export function countOf(
  spans: readonly TreeRange[],
  store: Pick<ReadStore, "sizeOf">,
  spanCountMax: number = 16,
): number {
  const some = evenly(spans, spanCountMax);
  const { count } = sumOfSizes(mapReads(some, (span) => store.sizeOf(span)));
  return count * spans.length / Math.max(1, some.length);
}

/** Returns at most so many items, at even distances. */
export function evenly<Item>(items: readonly Item[], count: number): readonly Item[] {
  if (items.length <= count) return items;
  const some: Item[] = [];
  for (let at = 0.5; at < count; at++) some.push(items[Math.floor(at * items.length / count)]);
  return some;
}
