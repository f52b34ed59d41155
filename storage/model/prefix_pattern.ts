/**
 * Prefixes in which one segment is a wildcard, so that a rule applies to each partition by segment.
 *
 * A pattern and the keys given with it are both tree keys, or neither is.
 *
 * @module
 */
import { localPartitionOf } from "./partition.ts";

/** The text before and after the wildcard segment and its slash. */
export interface PrefixPattern {
  /** Empty, or ends with a slash. */
  readonly head: string;
  readonly tail: string;
}

/** The prefix that a pattern has for one value of its segment. */
export interface PatternInstance {
  readonly segment: string;
  readonly prefix: string;
}

const wildcard = /(?<=^|\/)\*\//g;

/** Returns the number of wildcard segments in a prefix of user keys. A pattern has one. */
export function countWildcards(prefix: string): number {
  return prefix.match(wildcard)?.length ?? 0;
}

/** Splits a prefix of user keys at its first wildcard segment; undefined if it has none. */
export function parsePattern(prefix: string): PrefixPattern | undefined {
  const place = prefix.search(wildcard);
  return place < 0 ? undefined : { head: prefix.slice(0, place), tail: prefix.slice(place + 2) };
}

/** Returns the instance that contains a key, or all keys of a prefix; undefined if none does. */
export function instanceOf(
  { head, tail }: PrefixPattern,
  key: string,
): PatternInstance | undefined {
  const partition = localPartitionOf({ prefix: head, unit: "segment" }, key);
  if (partition === undefined || !key.startsWith(tail, partition.prefix.length)) return undefined;
  return { segment: partition.name, prefix: partition.prefix + tail };
}

/** Returns whether some key with a prefix is in an instance. */
export function overlapsPattern({ head, tail }: PrefixPattern, prefix: string): boolean {
  if (!prefix.startsWith(head)) return head.startsWith(prefix);
  const partition = localPartitionOf({ prefix: head, unit: "segment" }, prefix);
  if (partition === undefined) return prefix[head.length] !== "/";
  const instance = partition.prefix + tail;
  return instance.startsWith(prefix) || prefix.startsWith(instance);
}

/** For a key under the head but in no instance, returns a greater key up to which no instance has any. */
export function seekInstance({ head, tail }: PrefixPattern, key: string): string {
  const partition = localPartitionOf({ prefix: head, unit: "segment" }, key);
  if (partition === undefined) return `${key}\0`;
  const instance = partition.prefix + tail;
  // "0" is the character after the slash.
  return key < instance ? instance : `${head}${partition.name}0`;
}
