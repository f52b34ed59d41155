/**
 * The numbers by which the query of a caller that shares an index with others is planned.
 *
 * The sizes of blocks and the samples of a shard depend on all its keys, and on when they were flushed and vacuumed.
 * For a caller with few keys they mostly describe the neighbors. So its numbers come from cursors instead, which read
 * its live entries at the version of the query. A count stops at a limit. The planner raises the limit only
 * for the path that looks cheapest, so no path is counted much beyond the cost of the best.
 *
 * For a caller with many keys, that would take too long for one turn. Its plans are chosen from the tree's numbers for
 * its own spans, as root's are. The figures of `explain` always come from cursors.
 *
 * Invariant: every result of `ConfinedCounts` is a function of the query and of the live keys that the caller may read.
 *
 * @module
 */
import type { TreeRange } from "../model/key_codec.ts";
import type { Sample } from "../statistics/sample.ts";
import type { WalkedStore } from "./confined_store.ts";
import { ownerSpansOf } from "./index_scope.ts";
import { commonSpans } from "./key_spans.ts";
import type { Path } from "./path.ts";
import {
  type CountedTree,
  type Counts,
  evenly,
  spanCountMaxOf,
  treeCounts,
} from "./span_counts.ts";

/** The query that is planned, and the data in which it runs. */
export interface ConfinedScope {
  /** From `storeForPlan`. */
  readonly store: WalkedStore;
  readonly within: TreeRange;
  readonly keySpans: readonly TreeRange[];
  readonly paths: readonly Path[];
  readonly version: number;
  /** The limit at which counts stop at first. */
  readonly firstCountMax: number;
  /** Set for the figures of `explain`, which are counted further and never extrapolated. */
  readonly isShown?: boolean;
}

/** A count that can be continued. */
interface Tally {
  /** The spans that are left, the next one last. The count is complete if there are none. */
  readonly left: TreeRange[];
  /** The number of spans that each counted one stands for. */
  readonly weight: number;
  count: number;
  sizeBytes: number;
}

/** For `explain`: the entries that are counted for one path, and for all together. */
const shown = { countMax: 16_384, totalCountMax: 65_536 };
/** A count ends at so many bytes of values for each entry that it may count. */
const countedBytesPerEntry = 2_048;
/** From so many entries among a caller's keys on, the tree's numbers are used. */
const manyKeysCount = 4_096;
/** An unfinished count is taken for so many times itself. That saves reads, and bounds the loss by this factor. */
const unfinishedFactor = 2;
/** For the share of a group of ties or of a prefix, if the keys were too many to count. */
const assumedKeyCount = 1_024;

/** Returns the numbers for one attempt at a plan. @throws {StorageError} */
export function confinedCounts(tree: CountedTree, scope: ConfinedScope): Counts {
  return !scope.isShown && tree.store.sizeOf(scope.within).count >= manyKeysCount
    ? treeCounts(tree, scope.keySpans, scope.paths.length)
    : new ConfinedCounts(scope);
}

/** Counts by cursors. All methods may throw a `StorageError`. */
export class ConfinedCounts implements Counts {
  readonly #scope: ConfinedScope;
  readonly #firstCountMax: number;
  readonly #countMaxes = new Map<Path, number>();
  readonly #tallies = new Map<string, Tally>();
  readonly #unfinished = new Set<Path>();

  constructor(scope: ConfinedScope) {
    this.#scope = scope;
    this.#firstCountMax = scope.isShown
      ? Math.min(shown.countMax, Math.ceil(shown.totalCountMax / scope.paths.length))
      : scope.firstCountMax;
  }

  keyCount(): number {
    return this.#keysIn(this.#scope.keySpans);
  }

  ownerCount(path: Path): number {
    return this.#keysIn(commonSpans(ownerSpansOf(path), [this.#scope.within]));
  }

  entryCount(path: Path, spans: readonly TreeRange[]): number {
    const countMax = this.#countMaxOf(path);
    const { left, count, weight } = this.#count(spans, countMax);
    if (left.length === 0 || this.#scope.isShown) return count * weight;
    this.#unfinished.add(path);
    // Large values that have ended a count stand for as much work as entries.
    return unfinishedFactor * Math.max(countMax, count * weight);
  }

  samples(): readonly Sample[] {
    return [];
  }

  /** Tells whether a count of a path has stopped at its limit. */
  isUnfinished(path: Path): boolean {
    return this.#unfinished.has(path);
  }

  /** Raises the limit of a path, if that may be why it is expected to examine no more. Returns false otherwise. */
  countFurther(path: Path, examinedCount: number): boolean {
    const countMax = this.#countMaxOf(path);
    if (examinedCount < countMax || countMax >= manyKeysCount) return false;
    if (!this.#unfinished.delete(path)) return false;
    this.#countMaxes.set(path, Math.ceil(1.5 * countMax));
    return true;
  }

  #countMaxOf(path: Path): number {
    return this.#countMaxes.get(path) ?? this.#firstCountMax;
  }

  #keysIn(spans: readonly TreeRange[]): number {
    const { left, count, weight } = this.#count(spans, this.#firstCountMax);
    return Math.max(count * weight, left.length === 0 || this.#scope.isShown ? 0 : assumedKeyCount);
  }

  /** Counts some of the spans, which stand for the others. It continues an earlier count of them. */
  #count(spans: readonly TreeRange[], countMax: number): Tally {
    const { store, version, paths } = this.#scope;
    const some = evenly(spans, spanCountMaxOf(paths.length));
    const tally = this.#tallies.getOrInsertComputed(JSON.stringify([spans.length, some]), () => ({
      left: some.filter(({ start, end }) => start < end).reverse(),
      weight: spans.length / Math.max(1, some.length),
      count: 0,
      sizeBytes: 0,
    }));
    const { left } = tally;
    const hasRoom = () =>
      tally.count < countMax && tally.sizeBytes < countMax * countedBytesPerEntry;
    while (left.length > 0 && hasRoom()) {
      const { start, end } = left[left.length - 1];
      const cursor = store.cursor({ start, end, version });
      try {
        for (; cursor.isValid && hasRoom(); cursor.next()) {
          tally.count++;
          tally.sizeBytes += cursor.valueEnd - cursor.valueStart;
        }
        // After too many dead entries, the count is never continued.
        if (cursor.isPaused) tally.sizeBytes = Infinity;
        else if (cursor.isValid) left[left.length - 1] = { start: cursor.key, end };
        else left.pop();
      } finally {
        cursor.close();
      }
    }
    return tally;
  }
}
