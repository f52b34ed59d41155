/**
 * The key spaces of a tree. The first character of a tree key is the tag of its space.
 *
 * ```
 * "c" + version (8 bytes, big-endian)                      a change record
 * "e" + version (8 bytes, big-endian) + user key           a key whose value expires
 * "h" + name                                               the claim on a value of a unique index
 * "i" + version (8 bytes, big-endian) + values + 0 + key   an entry of a declared index; the values have no 0
 * "k" + user key                                           the value of a client's key
 * "l" + attempt (16 bytes) + user key                      what a transaction over several trees holds
 * "md" + version (8 bytes, big-endian) + user key          a linked key whose record is due
 * "me" + name of a write (16 bytes) + user key             the envelope of a write that is not shown
 * "mk" + lease id + user key                               a member of a client lease
 * "ml" + lease id                                          a client lease; both belong to `leaseKeyOf` the id
 * "mr" + user key                                          the record of a linked key
 * "ms" + name                                              a state of links; it belongs to the key ""
 * "mx" + user key                                          the marker of a key with lost writes
 * "r" + key length (2 bytes, big-endian) + first key + id  a remembered request
 * ```
 *
 * A tree key is a latin1 string, one character a byte. On disk since format 1: never change a tag.
 *
 * | space | entries that VACUUM may drop |
 * | --- | --- |
 * | user | of those at or below the key's horizon all but the newest; that one too if it is a tombstone or has expired at the horizon, and no deeper file may hold the key |
 * | index | as of its user key, but no rule keeps a number of them |
 * | claim, link | as of a user key under no rule |
 * | lock | all but the newest; that one too if it is a tombstone and no deeper file may hold the key |
 * | user, under a rule that counts | the same, but the rule's number of newest entries always stays |
 * | user, index, under a drop | also all that it hides, once it is at or below the key's horizon |
 * | change, request | all at or below the horizon of their space |
 * | expiry | all that expire at or below the horizon of expiries; those that are obsolete as of it |
 *
 * The horizon of a user key is that of the longest rule whose prefix it begins with, or the watermark. So a reader of
 * a key with its record needs a hold that is not narrow (`mvcc/snapshot.ts`): that keeps both.
 *
 * @module
 */
import { latin1Prepend } from "../env/mod.ts";
import type { Catalog, Drop } from "./catalog.ts";
import type { PrefixPattern } from "./prefix_pattern.ts";

/** The tag of what a piece of an archive's log says of itself. Never in a tree. */
export const archiveSpace = "a";
/** The tag of change records. */
export const changeSpace = "c";
/** The tag of the index of expiries. */
export const expirySpace = "e";
/** The tag of the claims of unique indexes. */
export const claimSpace = "h";
/** The tag of the entries of declared indexes. */
export const indexSpace = "i";
/** The tag of user keys. */
export const userSpace = "k";
/** The tag of locks. */
export const lockSpace = "l";
/** The tag of what links and leases keep beside user keys. */
export const linkSpace = "m";
/** The parts of that space. */
export const linkSpaces = {
  due: "md",
  envelope: "me",
  leaseMember: "mk",
  lease: "ml",
  record: "mr",
  state: "ms",
  marker: "mx",
} as const;

/** The tree keys that archives carry: user keys and entries of links. The locks between them do not count. */
export const carriedKeys = { start: userSpace, end: "n" } as const;

/** The tag of remembered requests. */
export const requestSpace = "r";

/** The tree keys of idempotency records. */
export const requestKeys = { start: requestSpace, end: "s" } as const;

/** The life of an idempotency record, in microseconds of versions: ten minutes. */
export const requestMemoryMicros = 600_000_000;

/** A retention rule for the user keys under a prefix, with its current horizon. */
export interface RetentionRule {
  /** The tag of user keys, then the first bytes of the keys. */
  readonly prefix: string;
  /** Set if the prefix is a pattern. From peer protocol 20. */
  readonly pattern?: PrefixPattern;
  /** Set if nobody declared it: it has the term of a pattern, for keys whose horizon differs from the pattern's. */
  readonly isDerived?: true;
  /** Of a rule by time: the age up to which versions stay readable, in microseconds. */
  readonly retentionMicros: number | undefined;
  /** Of a rule that counts: the number of newest versions to keep of each key; else 0. */
  readonly versionCount: number;
  /** True after the rule was removed. It keeps its horizon until that of its keys would not fall. */
  readonly isRetired: boolean;
  /** The horizon, in place of the watermark. Never falls. */
  readonly version: number;
  /**
   * Of a rule that counts: the oldest version at which the entries below its horizon can be read,
   * because no other rule has dropped any above. Computed by the tree. In its input it tells of gaps
   * in entries that were copied from another tree.
   */
  readonly countedFrom?: number;
  /**
   * Of a derived rule that counts: the version of a drop of all its keys. Replicas forget the drop itself at different
   * times.
   */
  readonly droppedVersion?: number;
}

/** The horizon of each key space: VACUUM drops nothing above it. Never falls; 0 keeps everything. */
export interface Horizons {
  /** For user keys under no rule: the watermark. */
  readonly userVersion: number;
  /** For the index of expiries: no watch begins below it any more. */
  readonly expiryVersion: number;
  /** In order of their prefixes, each prefix once. */
  readonly rules: readonly RetentionRule[];
  readonly changeVersion: number;
  readonly requestVersion: number;
  /** The drops whose keys are erased (`mvcc/floors.ts`); left out without any. From peer protocol 20. */
  readonly floors?: readonly Drop[];
  /** Left out until something is declared. */
  readonly catalog?: Catalog;
}

const versionSizeBytes = 8;

/** The length of the id of a lease. */
export const leaseIdLength = 24;
const leaseKeyPrefix = "\xff\xfdlease ";
const leaseShardDigitCount = 8;

/** Returns the key that decides the shard of a lease, and under which it is locked. On disk: never change. */
export function leaseKeyOf(id: string): string {
  return leaseKeyPrefix + id.slice(0, leaseShardDigitCount);
}

/** Tells whether a key may be one that `leaseKeyOf` returns. */
export function isLeaseKey(key: string): boolean {
  return key.startsWith(leaseKeyPrefix);
}

/** Returns the start of all entries of the index that was declared at a version. */
export function indexPrefix(version: number): string {
  const bytes = new Uint8Array(versionSizeBytes);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(version));
  return indexSpace + String.fromCharCode(...bytes);
}

/** Tells whether a tree key keeps old versions for readers: a user key, or what belongs to one. */
export function hasHistory(treeKey: string): boolean {
  const space = treeKey[0];
  return space === userSpace || space === indexSpace || space === claimSpace ||
    space === linkSpace;
}

/** Returns the user key that a tree key in the space of links belongs to. */
export function linkedKeyOf(treeKey: string): string {
  const part = treeKey.slice(0, linkSpaces.state.length);
  if (part === linkSpaces.state) return "";
  if (part === linkSpaces.lease || part === linkSpaces.leaseMember) {
    return leaseKeyOf(treeKey.slice(part.length));
  }
  const versionCount = part === linkSpaces.due ? 1 : part === linkSpaces.envelope ? 2 : 0;
  return treeKey.slice(part.length + versionCount * versionSizeBytes);
}

/** Returns the user key that an entry of an index is for. */
export function indexedKeyOf(entryKey: string): string {
  return entryKey.slice(indexedKeyStart(entryKey));
}

function indexedKeyStart(entryKey: string): number {
  return entryKey.indexOf("\0", indexSpace.length + versionSizeBytes) + 1;
}

/** Returns the tree key whose horizon a tree key has: for an entry of an index its user key, else itself. */
export function keyOfOwner(treeKey: string): string {
  return treeKey[0] === indexSpace
    ? latin1Prepend(userSpace, treeKey, indexedKeyStart(treeKey))
    : treeKey;
}

/** Returns the tree key of a user key. */
export function userTreeKey(key: string): string {
  return userSpace + key;
}

/** The limit of a user key. */
export const keySizeBytesMax = 2_048;

/** The limit of a value unless the operator sets another one. */
export const valueSizeBytesDefault = 1_048_576;

/** The highest limit that an operator can set for values. */
export const valueSizeBytesCeiling = 16_777_216;
