/**
 * Knowledge: for each key, the writes that a cluster has met. All functions are pure.
 *
 * It is the same for whole prefixes, except while a copy goes through one, or after one was given up.
 *
 * @module
 */
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";

/** The writes that are known of the keys from `start` up to before `end`. */
export interface KnownRange extends KeyRange {
  readonly start: string;
  readonly seen: Seen;
}

/** In the order of keys, apart from each other. Of other keys nothing is known. */
export type Knowledge = readonly KnownRange[];

const nothingSeen: Seen = new Map();

/** Returns the range that has a key; undefined if there is none. */
export function rangeOf(knowledge: Knowledge, key: string): KnownRange | undefined {
  return knowledge.find(({ start, end }) => start <= key && (end === undefined || key < end));
}

/** Returns the writes of a key that are known. Keys of one range get the same object. */
export function seenOf(knowledge: Knowledge, key: string): Seen {
  return rangeOf(knowledge, key)?.seen ?? nothingSeen;
}

/** Returns all that one of two knows. */
export function united(left: Knowledge, right: Knowledge): Knowledge {
  return combined(left, right, (one, other) => {
    if (one === undefined || other === undefined) return one ?? other;
    const seen = new Map(one);
    for (const [identity, version] of other) {
      if (version > (seen.get(identity) ?? 0)) seen.set(identity, version);
    }
    return seen;
  });
}

/** Returns the same knowledge of some ranges, which lie apart, and of no other key. */
export function everywhere(ranges: readonly KeyRange[], seen: Seen): Knowledge {
  return ranges.map(({ start = "", end }) => ({ start, end, seen }))
    .sort((left, right) => left.start < right.start ? -1 : 1);
}

/** Returns what is known of some ranges, which lie apart. */
export function within(knowledge: Knowledge, ranges: readonly KeyRange[]): Knowledge {
  return combined(knowledge, everywhere(ranges, nothingSeen), (seen, isIn) => isIn && seen);
}

/** Cuts the keys at all borders of both, and gives each piece what `combine` makes of theirs. */
export function combined(
  left: Knowledge,
  right: Knowledge,
  combine: (left: Seen | undefined, right: Seen | undefined) => Seen | undefined,
): Knowledge {
  const all = [...left, ...right].flatMap(({ start, end }) => [start, end ?? start]);
  const borders = [...new Set(all)].sort();
  const ranges: KnownRange[] = [];
  for (const [place, start] of borders.entries()) {
    const seen = combine(rangeOf(left, start)?.seen, rangeOf(right, start)?.seen);
    if (seen === undefined) continue;
    const end = borders.at(place + 1);
    const last = ranges.at(-1);
    if (last?.end === start && isSame(last.seen, seen)) {
      ranges[ranges.length - 1] = { ...last, end };
    } else ranges.push({ start, end, seen });
  }
  return ranges;
}

function isSame(left: Seen, right: Seen): boolean {
  return left.size === right.size &&
    [...left].every(([identity, version]) => right.get(identity) === version);
}
