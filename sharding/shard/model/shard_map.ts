/**
 * Divides keys among shards: a part of the key, the **partition key**, is hashed, and each shard has a
 * range of the 2^32 hashes, in order. Those of a new cluster are equal.
 *
 * | rule       | partition key                                                                    |
 * | ---------- | -------------------------------------------------------------------------------- |
 * | `tag`      | what stands between the first `{` and the next `}`; the whole key without such text |
 * | `whole`    | the whole key                                                                    |
 * | `segments` | the first n parts of the key between "/"                                         |
 *
 * A versionstamp at the end of a stamped key (`key_codec.ts`) is no part of the whole key: the shard must be known
 * before the version. Keys with the same partition key are in the same shard. The hash is MurmurHash3, 32 bits, with seed 0. It is
 * fixed for ever: data lies where it says.
 *
 * Source: Appleby (2011), MurmurHash3_x86_32. Tags as in Redis Cluster.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";
import { type KeyRange, prefixRange, withoutStamp } from "./key_codec.ts";

/** The part of a key that decides about its shard. */
export type PartitionKeyRule =
  | { readonly kind: "tag" }
  | { readonly kind: "whole" }
  | { readonly kind: "segments"; readonly count: number };

/** A range of hashes: from `start` up to before `end`. */
export interface HashRange {
  readonly start: number;
  readonly end: number;
}

/** A shard in a map: the number by which operators know it, and its first hash. */
export interface MappedShard {
  readonly id: number;
  readonly start: number;
}

/** Number of all hashes. */
export const hashCount = 2 ** 32;

/** Returns the hash of a text, one character a byte. */
export function hashOf(text: string): number {
  const wholeEnd = text.length & ~3;
  let hash = 0;
  for (let at = 0; at < wholeEnd; at += 4) {
    const word = text.charCodeAt(at) | text.charCodeAt(at + 1) << 8 |
      text.charCodeAt(at + 2) << 16 | text.charCodeAt(at + 3) << 24;
    hash ^= scrambled(word);
    hash = Math.imul(hash << 13 | hash >>> 19, 5) + 0xe6546b64;
  }
  let rest = 0;
  for (let at = text.length - 1; at >= wholeEnd; at--) rest = rest << 8 | text.charCodeAt(at);
  hash ^= scrambled(rest) ^ text.length;
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b);
  hash = Math.imul(hash ^ hash >>> 13, 0xc2b2ae35);
  return (hash ^ hash >>> 16) >>> 0;
}

function scrambled(word: number): number {
  const mixed = Math.imul(word, 0xcc9e2d51);
  return Math.imul(mixed << 15 | mixed >>> 17, 0x1b873593);
}

/** Returns the hash that decides about the shard of a key. */
export function hashOfKey(key: string, rule: PartitionKeyRule): number {
  return hashOf(partitionKeyOf(key, rule));
}

/** Returns the partition key of a key. */
export function partitionKeyOf(key: string, rule: PartitionKeyRule): string {
  switch (rule.kind) {
    case "whole":
      return withoutStamps(key);
    case "tag":
      return tagOf(key) ?? withoutStamps(key);
    case "segments": {
      const end = segmentsEnd(key, rule.count);
      return end === undefined ? withoutStamps(key) : key.slice(0, end);
    }
  }
}

/** Returns a key without all versionstamps at its end: one more must not move it to another shard. */
function withoutStamps(key: string): string {
  const start = withoutStamp(key);
  return start === key ? key : withoutStamps(start);
}

function tagOf(text: string): string | undefined {
  const start = text.indexOf("{") + 1;
  const end = start === 0 ? -1 : text.indexOf("}", start);
  return end > start ? text.slice(start, end) : undefined;
}

/** Returns the end of the first segments; undefined if the text may go on inside them. */
function segmentsEnd(text: string, count: number): number | undefined {
  let end = -1;
  for (let found = 0; found < count; found++) {
    end = text.indexOf("/", end + 1);
    if (end < 0) return undefined;
  }
  return end;
}

/** The shards of a cluster. They are counted from 0. */
export class ShardMap {
  readonly count: number;
  readonly rule: PartitionKeyRule;
  readonly #shards: readonly MappedShard[];
  #all: ReadonlySet<number> | undefined;

  /** @param shards In the order of their hashes, or a number of equal ones. */
  constructor(shards: number | readonly MappedShard[], rule: PartitionKeyRule) {
    const count = typeof shards === "number" ? shards : shards.length;
    invariant(Number.isSafeInteger(count) && count >= 1, () => `There are 1 or more: ${count}`);
    this.#shards = typeof shards !== "number" ? shards : Array.from(
      { length: count },
      (_, place) => ({ id: place + 1, start: Math.ceil(place * hashCount / count) }),
    );
    this.count = count;
    this.rule = rule;
  }

  /** Returns the shard of a key. */
  shardOf(key: string): number {
    return this.count === 1 ? 0 : this.#shardOfHash(hashOfKey(key, this.rule));
  }

  /** Returns the number by which operators know a shard. */
  idOf(shard: number): number {
    return this.#shards[shard].id;
  }

  /** Returns the only shard that can have keys of a range; undefined if there may be several. */
  onlyShardOf(range: KeyRange): number | undefined {
    const { start = "", end } = range;
    // The rest of a list begins inside its prefix, and ends where that does.
    const prefix = start.slice(0, end?.length);
    return this.deletingShardOf(end === prefixRange(prefix).end ? { start: prefix, end } : range);
  }

  /**
   * Returns the shard that deletes a range by itself; undefined if all do it together. It misses some ranges that
   * lie in one shard. Never change it: nodes of all versions have to agree.
   */
  deletingShardOf(range: KeyRange): number | undefined {
    if (this.count === 1) return 0;
    const { start = "", end } = range;
    if (end === `${start}\0`) return this.shardOf(start);
    const partitionKey = this.#sharedPartitionKey(sharedPrefix(range));
    return partitionKey === undefined ? undefined : this.#shardOfHash(hashOf(partitionKey));
  }

  /** Returns the shards of what a command or a read touches: all of them, if it names no keys. */
  shardsOf(
    { reads = [], writes = [], range, checkedRanges = [] }: {
      readonly checkedRanges?: readonly { readonly range: KeyRange }[];
      readonly reads?: readonly string[];
      readonly writes?: readonly string[];
      readonly range?: KeyRange;
    },
  ): ReadonlySet<number> {
    const shards = new Set([...reads, ...writes].map((key) => this.shardOf(key)));
    const only = range && this.onlyShardOf(range);
    if (only !== undefined) shards.add(only);
    for (const check of checkedRanges) {
      for (const shard of this.shardsOf({ range: check.range })) shards.add(shard);
    }
    const isAnywhere = range === undefined ? shards.size === 0 : only === undefined;
    return isAnywhere ? this.#all ??= new Set(Array(this.count).keys()) : shards;
  }

  /** Returns the hashes of a shard. */
  hashesOf(shard: number): HashRange {
    return {
      start: this.#shards[shard].start,
      end: this.#shards.at(shard + 1)?.start ?? hashCount,
    };
  }

  #shardOfHash(hash: number): number {
    let [low, high] = [0, this.count - 1];
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.#shards[middle].start <= hash) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Returns the partition key that all keys with a prefix share; undefined if they may have others. */
  #sharedPartitionKey(prefix: string): string | undefined {
    const { rule } = this;
    if (rule.kind === "whole") return undefined;
    if (rule.kind === "tag") return tagOf(prefix);
    const end = segmentsEnd(prefix, rule.count);
    return end === undefined ? undefined : prefix.slice(0, end);
  }
}

/** Returns a prefix that all keys of a range have. */
function sharedPrefix({ start = "", end }: KeyRange): string {
  if (end === prefixRange(start).end) return start;
  if (end === undefined) return "";
  let length = 0;
  while (length < start.length && start[length] === end[length]) length++;
  return start.slice(0, length);
}
