/**
 * The numbers by which the query of a caller that shares an index with others is planned.
 *
 * The sizes of blocks and the samples of a shard depend on all its keys, and on when they were flushed and vacuumed.
 * For a caller with few keys they mostly describe the neighbors. So its numbers come from cursors instead, which read
 * its live entries at the version of the query. A few entries are counted, and more keys are assumed to be 1,024. An
 * index then has the share of them that a small sample shows. Entries that the sample misses are counted further.
 *
 * No bounded count can plan for a caller with many keys, where a wrong choice has no bound either. Its plans are chosen
 * from the tree's numbers for its own spans, as root's are. The figures of `explain` always come from cursors.
 *
 * Invariant: every result of `ConfinedCounts` is a function of the query and of the live keys that the caller may read.
 *
 * @module
 */
import { documentIn, entriesOf as indexEntriesOf } from "../indexes/entries.ts";
import { type CursorEntry, entriesOf } from "../model/cursor_entries.ts";
import { type TreeRange, userKeyOf } from "../model/key_codec.ts";
import type { StoreRange } from "../model/replica_store.ts";
import type { Sample, SampledEntry } from "../statistics/sample.ts";
import type { WalkedStore } from "./confined_store.ts";
import { isConfinedTo, ownerSpansOf } from "./index_scope.ts";
import { commonSpans, isInSpans } from "./key_spans.ts";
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
  /** Set for the figures of `explain`, which are counted further and never extrapolated. */
  readonly isShown?: boolean;
}

/** A number of entries, which is only a lower bound unless it is exact. */
interface Tally {
  readonly count: number;
  readonly isExact: boolean;
}

const firstCountMax = 256;
const rareCountMax = 4_096;
/** For `explain`: the entries that are counted for one path, and for all together. */
const shown = { countMax: 16_384, totalCountMax: 65_536 };
/** A count ends at so many bytes of values for each entry that it may count. */
const countedBytesPerEntry = 2_048;
/** From so many entries among a caller's keys on, the tree's numbers are used. */
const manyKeysCount = 4_096;
/** Within a factor of 4 of every number from `firstCountMax` to `manyKeysCount`. */
const assumedKeyCount = 1_024;
/** The share of entries that are too many to count, and not in the sample. */
const rareShare = 0.01;
/** A sample has so many runs of adjacent keys. */
const runCount = 8;
const runLength = 6;
/** A run of the sample ends at a larger value. */
const sampledSizeBytesMax = 32_768;
/** The bytes of a key, after the common prefix, by which the runs are spread. */
const spreadLength = 4;

/** Returns the numbers for one attempt at a plan. @throws {StorageError} */
export function confinedCounts(tree: CountedTree, scope: ConfinedScope): Counts {
  return !scope.isShown && tree.store.sizeOf(scope.within).count >= manyKeysCount
    ? treeCounts(tree, scope.keySpans, scope.paths.length)
    : new ConfinedCounts(scope);
}

class ConfinedCounts implements Counts {
  readonly #scope: ConfinedScope;
  readonly #firstCountMax: number;
  readonly #owners = new Map<string, { readonly tally: Tally; share?: number }>();
  #keys: Tally | undefined;
  #sample: readonly SampledEntry[] | undefined;

  constructor(scope: ConfinedScope) {
    this.#scope = scope;
    this.#firstCountMax = scope.isShown
      ? Math.min(shown.countMax, Math.ceil(shown.totalCountMax / scope.paths.length))
      : firstCountMax;
  }

  keyCount(): number {
    const { count, isExact } = this.#keys ??= this.#countKeys();
    return isExact || this.#scope.isShown ? count : assumedKeyCount;
  }

  ownerCount(path: Path): number {
    const { count, isExact } = this.#ownersOf(path).tally;
    if (isExact || this.#scope.isShown) return count;
    if (this.#hasFewKeys()) return assumedKeyCount;
    return this.keyCount() / (this.#keyShareOf(path) || rareShare);
  }

  entryCount(path: Path, spans: readonly TreeRange[]): number {
    const { index } = path;
    if (index === undefined) return this.keyCount();
    const first = this.#count(spans, this.#firstCountMax);
    if (first.isExact || this.#scope.isShown) return first.count;
    if (this.#hasFewKeys()) return assumedKeyCount;
    const rising = spans.toSorted((left, right) => left.start < right.start ? -1 : 1);
    const sample = this.#sampled();
    const sampledCount =
      sample.flatMap(({ key, document }) =>
        indexEntriesOf(index, key, document).keys.filter((entry) => isInSpans(rising, entry))
      ).length;
    const tally = sampledCount > 0 ? first : this.#count(spans, rareCountMax);
    if (tally.isExact) return tally.count;
    const share = sampledCount > 0 ? sampledCount / sample.length : rareShare;
    const isConfined = isConfinedTo(path, this.#scope.keySpans);
    return Math.max(tally.count, share * (isConfined ? this.keyCount() : this.ownerCount(path)));
  }

  samples(): readonly Sample[] {
    const entries = this.#sampled();
    if (entries.length === 0) return [];
    return [{ entries, weight: this.keyCount() / entries.length, ageMs: 0, changed: 0 }];
  }

  #hasFewKeys(): boolean {
    return this.keyCount() <= firstCountMax;
  }

  #countKeys(): Tally {
    const { keySpans, paths, isShown } = this.#scope;
    const first = this.#count(keySpans, this.#firstCountMax);
    if (first.isExact || isShown) return first;
    const isRare = paths.some((path) =>
      !isConfinedTo(path, keySpans) && this.#keyShareOf(path) === 0
    );
    return isRare ? this.#count(keySpans, rareCountMax) : first;
  }

  #ownerSpansOf(path: Path): readonly TreeRange[] {
    return commonSpans(ownerSpansOf(path), [this.#scope.within]);
  }

  #ownersOf(path: Path): { readonly tally: Tally; share?: number } {
    const spans = this.#ownerSpansOf(path);
    return this.#owners.getOrInsertComputed(
      JSON.stringify(spans),
      () => ({ tally: this.#count(spans, this.#firstCountMax) }),
    );
  }

  /** Returns the share of the query's keys in a sample of all that may have entries in a path. */
  #keyShareOf(path: Path): number {
    const owners = this.#ownersOf(path);
    if (owners.share !== undefined) return owners.share;
    const isOwn = this.#spread(
      this.#ownerSpansOf(path),
      ({ key }) => isInSpans(this.#scope.keySpans, key),
    );
    return owners.share = isOwn.filter(Boolean).length / Math.max(1, isOwn.length);
  }

  /** Counts some of the spans, which stand for the others. */
  #count(spans: readonly TreeRange[], countMax: number): Tally {
    const { store, version, paths } = this.#scope;
    const some = evenly(spans, spanCountMaxOf(paths.length));
    const weight = spans.length / Math.max(1, some.length);
    let count = 0;
    let leftBytes = countMax * countedBytesPerEntry;
    for (const { start, end } of some) {
      if (start >= end) continue;
      const cursor = store.cursor({ start, end, version });
      try {
        for (; cursor.isValid && count < countMax && leftBytes > 0; cursor.next()) {
          count++;
          leftBytes -= cursor.valueEnd - cursor.valueStart;
        }
        if (cursor.isValid || cursor.isPaused) return { count: count * weight, isExact: false };
      } finally {
        cursor.close();
      }
    }
    return { count: count * weight, isExact: true };
  }

  #sampled(): readonly SampledEntry[] {
    return this.#sample ??= this.#spread(this.#scope.keySpans, (entry) => {
      const { key, source, valueStart, valueEnd } = entry;
      const sizeBytes = key.length + valueEnd - valueStart;
      return { key: userKeyOf(key), document: documentIn(source, valueStart, valueEnd), sizeBytes };
    });
  }

  /** Reads runs of keys at even distances in some spans, and returns something for each key, in their order. */
  #spread<Item>(spans: readonly TreeRange[], itemOf: (entry: CursorEntry) => Item): Item[] {
    const { store, version } = this.#scope;
    const items: Item[] = [];
    const some = evenly(spans, runCount);
    for (const { start, end } of some) {
      const [first] = keysAt(store, { start, end, version });
      const [last] = first === undefined
        ? []
        : keysAt(store, { start, end, version, reverse: true });
      if (first === undefined || last === undefined) continue;
      let next = start;
      for (const place of placesBetween(first, last, Math.floor(runCount / some.length))) {
        let leftCount = runLength;
        for (
          const entry of entriesOf(store, { start: place > next ? place : next, end, version })
        ) {
          if (entry === undefined || entry.valueEnd - entry.valueStart > sampledSizeBytesMax) break;
          items.push(itemOf(entry));
          next = `${entry.key}\0`;
          if (--leftCount === 0) break;
        }
      }
    }
    return items;
  }
}

/** Yields the keys of a range, and undefined at a pause. */
function* keysAt(store: WalkedStore, range: StoreRange): Generator<string | undefined> {
  for (const entry of entriesOf(store, range)) yield entry?.key;
}

/** Returns the middles of equal parts of the way from one key to another. */
function placesBetween(first: string, last: string, count: number): string[] {
  let length = 0;
  while (length < first.length && first[length] === last[length]) length++;
  const [low, high] = [first, last].map((key) =>
    [...key.slice(length, length + spreadLength).padEnd(spreadLength, "\0")]
      .reduce((number, byte) => number * 256 + byte.charCodeAt(0), 0)
  );
  return Array.from({ length: count }, (_, part) => {
    const number = low + Math.floor((high - low) * (part + 0.5) / count);
    const bytes = [24, 16, 8, 0].map((shift) => number >>> shift & 0xff);
    return first.slice(0, length) + String.fromCharCode(...bytes);
  });
}
