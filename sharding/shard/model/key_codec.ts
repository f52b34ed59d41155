/**
 * User keys: in the tree, in ranges, and in the bytes of commands.
 *
 * A tree key is a user key after the tag of its key space (`storage/model/key_space.ts`).
 *
 * ```
 * key in a command:     varint length, tree key
 * version in a command: u64, a safe integer
 * version in a key:     8 bytes, big-endian
 * stamped key:          key | u8 2 | versionstamp, 20 hex digits | u8 0
 * ```
 *
 * A **stamped key** ends in the versionstamp of the commit that has written it. That end is a part of a key of
 * Deno KV, a text.
 *
 * Encoding refuses a key or a version that decoding would refuse. Such an entry in the log would end
 * the process that applies it, again after every restart.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import {
  keySizeBytesMax,
  linkedKeyOf,
  linkSpace,
  userSpace,
} from "../../../storage/definitions.ts";
import { ShardError } from "./errors.ts";

const userTag = userSpace.charCodeAt(0);

/** First tree key after all user keys. */
export const userSpaceEnd: string = String.fromCharCode(userTag + 1);

/** A half-open range of keys in byte order; a bound left out is open. */
export interface KeyRange {
  /** The first key that may be in it. */
  readonly start?: string;
  /** The first key after it. */
  readonly end?: string;
}

/** Tree keys from `start` up to before `end`. */
export interface TreeRange {
  readonly start: string;
  readonly end: string;
}

/** Returns the tree key of a user key. */
export function treeKeyOf(key: string): string {
  return userSpace + key;
}

/** Returns the user key of a tree key. */
export function userKeyOf(treeKey: string): string {
  return treeKey.slice(userSpace.length);
}

/** Returns the user key that a carried tree key belongs to: its own, or that of an entry of links. */
export function carriedKeyOf(treeKey: string): string {
  return treeKey[0] === linkSpace ? linkedKeyOf(treeKey) : userKeyOf(treeKey);
}

/** Returns a range of user keys as a range of tree keys: empty unless `start` is before `end`. */
export function treeRange(range: KeyRange): TreeRange {
  return {
    start: boundTreeKey(range.start ?? ""),
    end: range.end === undefined ? userSpaceEnd : boundTreeKey(range.end),
  };
}

/** One byte more than the longest key decides every comparison with a key. */
function boundTreeKey(bound: string): string {
  return userSpace + bound.slice(0, keySizeBytesMax + 1);
}

/** Returns the range of the keys that begin with `prefix`, one character a byte. */
export function prefixRange(prefix: string): KeyRange {
  let length = prefix.length;
  while (length > 0 && prefix.charCodeAt(length - 1) === 0xff) length--;
  if (length === 0) return { start: prefix };
  const last = String.fromCharCode(prefix.charCodeAt(length - 1) + 1);
  return { start: prefix, end: prefix.slice(0, length - 1) + last };
}

/** Returns the keys that two ranges have in common; undefined if there are none. */
export function commonRange(left: KeyRange, right: KeyRange): KeyRange | undefined {
  const { start = "" } = (left.start ?? "") > (right.start ?? "") ? left : right;
  const isLeftShorter = right.end === undefined || (left.end !== undefined && left.end < right.end);
  const { end } = isLeftShorter ? left : right;
  return end === undefined || start < end ? { start, end } : undefined;
}

/** Appends a user key. @throws {ShardError} `invalid_request` */
export function encodeUserKey(out: ByteWriter, key: string): void {
  if (key.length < 1 || key.length > keySizeBytesMax) {
    const message = `Cannot use a key of ${key.length} bytes: expected 1 to ${keySizeBytesMax}`;
    throw new ShardError("invalid_request", message);
  }
  out.varint(userSpace.length + key.length);
  out.u8(userTag);
  out.latin1(key);
}

/** Reads a user key. @throws {MalformedBytesError} */
export function decodeUserKey(reader: ByteReader): string {
  const sizeBytes = reader.varint();
  if (sizeBytes <= userSpace.length || reader.u8() !== userTag) {
    throw new MalformedBytesError(`A command names a key of ${sizeBytes} bytes without a tag`);
  }
  return reader.latin1(sizeBytes - userSpace.length);
}

/** Appends a version. `ByteReader.u64` reads it. @throws {ShardError} `invalid_request` */
export function encodeVersion(out: ByteWriter, version: number): void {
  if (!Number.isSafeInteger(version) || version < 0) {
    throw new ShardError("invalid_request", `Cannot use version ${version}: it is out of range`);
  }
  out.u64(version);
}

/** Returns a version as eight characters of a tree key: they compare as versions do. */
export function versionCharacters(version: number): string {
  const high = Math.floor(version / 2 ** 32);
  const low = version >>> 0;
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  );
}

const stampLength = 22;
const stampDigits = /^[0-9a-f]{20}$/;

/** Returns the stamped key of a commit. */
export function stampedKey(key: string, version: number): string {
  return key + stampOf(version);
}

/** Returns the end of the stamped keys of a commit. */
export function stampOf(version: number): string {
  return `\x02${version.toString(16).padStart(16, "0")}0000\0`;
}

/** Returns a key without the end that a stamped key has. */
export function withoutStamp(key: string): string {
  const start = key.length - stampLength;
  const isStamped = start > 0 && key.charCodeAt(key.length - 1) === 0 &&
    key.charCodeAt(start) === 2 && stampDigits.test(key.slice(start + 1, -1));
  return isStamped ? key.slice(0, start) : key;
}

/** Reads a prefix of tree keys, the tag of user keys included. @throws {MalformedBytesError} */
export function decodeTreePrefix(reader: ByteReader): string {
  const prefix = reader.latin1Prefixed();
  if (prefix[0] !== userSpace || prefix.length > keySizeBytesMax + userSpace.length) {
    throw new MalformedBytesError(`A prefix of ${prefix.length} bytes is not one of user keys`);
  }
  return prefix;
}

/** Returns the smallest range that contains one or more ranges. */
export function hullOf(ranges: readonly KeyRange[]): KeyRange {
  const ends = ranges.map(({ end }) => end);
  return {
    start: ranges.map(({ start = "" }) => start).sort()[0],
    end: ends.includes(undefined) ? undefined : ends.sort().at(-1),
  };
}
