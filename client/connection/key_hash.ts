/**
 * The hash that assigns a key to a shard.
 *
 * The client is packaged alone, so this duplicates `sharding/shard/model/shard_map.ts`. A
 * test compares the two.
 *
 * @module
 */

/** The part of a key that is hashed. */
export interface PartitionRule {
  readonly kind: "tag" | "whole" | "segments";
  /** Number of segments. */
  readonly count?: number;
}

const encoder = new TextEncoder();
const stampLength = 22;
/** Larger than any valid key. */
const bytes = new Uint8Array(4_096);
const words = new DataView(bytes.buffer);

/** Returns the 32-bit MurmurHash3, with seed 0, of the partition key in UTF-8. */
export function hashOfKey(key: string, rule: PartitionRule): number {
  const { written } = encoder.encodeInto(partitionKeyOf(key, rule), bytes);
  const tailStart = written & ~3;
  let hash = 0;
  for (let at = 0; at < tailStart; at += 4) {
    hash ^= scramble(words.getInt32(at, true));
    hash = Math.imul(hash << 13 | hash >>> 19, 5) + 0xe6546b64;
  }
  let tail = 0;
  for (let at = written - 1; at >= tailStart; at--) tail = tail << 8 | bytes[at];
  hash ^= scramble(tail) ^ written;
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b);
  hash = Math.imul(hash ^ hash >>> 13, 0xc2b2ae35);
  return (hash ^ hash >>> 16) >>> 0;
}

function scramble(word: number): number {
  const mixed = Math.imul(word, 0xcc9e2d51);
  return Math.imul(mixed << 15 | mixed >>> 17, 0x1b873593);
}

function partitionKeyOf(key: string, { kind, count = 1 }: PartitionRule): string {
  if (kind === "tag") {
    const start = key.indexOf("{") + 1;
    const end = start && key.indexOf("}", start);
    if (end > start) return key.slice(start, end);
  } else if (kind === "segments") {
    const segments = key.split("/", count + 1);
    if (segments.length > count) return segments.slice(0, count).join("/");
  }
  // Trailing versionstamps are not hashed.
  while (
    key.length > stampLength && key.endsWith("\0") && key.at(-stampLength) === "\x02" &&
    /^[0-9a-f]+$/.test(key.slice(1 - stampLength, -1))
  ) {
    key = key.slice(0, -stampLength);
  }
  return key;
}
