/**
 * The keys of an index, which is declared on a prefix or on a pattern (`prefix_pattern.ts`).
 *
 * An index on a pattern has the pattern's head as its `prefix`. So code that only needs a bound on its keys, such as a
 * lock or a backfill, treats both kinds alike.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { DeclaredIndex } from "./catalog.ts";
import { indexPrefix } from "./key_space.ts";
import { localPartitionOf } from "./partition.ts";
import { instanceOf, overlapsPattern } from "./prefix_pattern.ts";

/** The prefix or pattern of an index. Keys given with it are tree keys if and only if its prefix is one. */
export type IndexScope = Pick<DeclaredIndex, "prefix" | "tail">;

/** A longer segment is hashed in entries. On disk: never change. */
const plainSegmentLengthMax = 64;

/** Returns whether an index has entries for a key. */
export function coversKey({ prefix, tail }: IndexScope, key: string): boolean {
  return key.startsWith(prefix) &&
    (tail === undefined || instanceOf({ head: prefix, tail }, key) !== undefined);
}

/** Returns whether an index covers any key with a prefix. */
export function coversAnyOf({ prefix: head, tail }: IndexScope, prefix: string): boolean {
  return tail === undefined
    ? head.startsWith(prefix) || prefix.startsWith(head)
    : overlapsPattern({ head, tail }, prefix);
}

/** Returns the prefix of an index as users write it. */
export function spelledPrefix({ prefix, tail }: IndexScope): string {
  return tail === undefined ? prefix : `${prefix}*/${tail}`;
}

/** Returns the part of an index that has a tree key: one instance of a pattern, or all of another index. */
export function instanceIndex(index: DeclaredIndex, treeKey: string): DeclaredIndex | undefined {
  if (index.tail === undefined) return treeKey.startsWith(index.prefix) ? index : undefined;
  const { tail, ...rest } = index;
  const instance = instanceOf({ head: index.prefix, tail }, treeKey);
  return instance && { ...rest, ...instance };
}

/** Returns a prefix of the entries that an index has for a prefix of tree keys; undefined if it can have none. */
export function entriesUnder(
  index: IndexScope & Pick<DeclaredIndex, "version">,
  prefix: string,
): string | undefined {
  if (!coversAnyOf(index, prefix)) return undefined;
  const partition = index.tail === undefined
    ? undefined
    : localPartitionOf({ prefix: index.prefix, unit: "segment" }, prefix);
  return indexPrefix(index.version) + (partition ? encodeSegment(partition.name) : "");
}

/**
 * Returns the bytes by which entries name a segment. They have no zero, and no result is the start of another.
 * On disk: never change.
 */
export function encodeSegment(segment: string): string {
  return segment.length <= plainSegmentLengthMax && !segment.includes("\0")
    ? `${segment}/`
    : `/${createHash("sha256").update(segment, "latin1").digest("base64url")}`;
}
