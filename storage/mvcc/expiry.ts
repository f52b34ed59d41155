/**
 * The expiry of values. A value of a user key may name a version from which on it has expired. So do its entries
 * in declared indexes.
 *
 * The version of a read decides, never a clock: so all replicas agree at any time. From its expiry on
 * a value is to readers what a tombstone is, and VACUUM drops it like one. So nothing has to be
 * written when a key expires.
 *
 * The state machine decides which values expire: it sets a bit of its choice in their first byte, and
 * the next eight bytes are the version, little-endian. That bit is `TableOptions.expiryFlag`, plain
 * data, so that merges in a Worker know it too.
 *
 * @module
 */
import { EntryKind } from "../model/cursor.ts";
import { getU64 } from "../env/mod.ts";
import { expirySpace, indexSpace, userSpace } from "../model/key_space.ts";

const versionSizeBytes = 8;
const userSpaceCode = userSpace.charCodeAt(0);
const indexSpaceCode = indexSpace.charCodeAt(0);

/**
 * Returns the version at which an entry expires; `Infinity` for one that stays and for a tombstone.
 * Called for each entry of a merge, so it takes no object.
 */
export function expiryOf(
  key: string,
  kind: EntryKind,
  source: Uint8Array,
  valueStart: number,
  valueEnd: number,
  expiryFlag: number | undefined,
): number {
  if (expiryFlag === undefined || kind !== EntryKind.value) return Infinity;
  if (valueEnd - valueStart <= versionSizeBytes || (source[valueStart] & expiryFlag) === 0) {
    return Infinity;
  }
  const space = key.charCodeAt(0);
  return space === userSpaceCode || space === indexSpaceCode
    ? getU64(source, valueStart + 1)
    : Infinity;
}

/** Returns the version in a key of the index of expiries; `Infinity` for a short key. */
export function dueOf(indexKey: string): number {
  const end = expirySpace.length + versionSizeBytes;
  if (indexKey.length < end) return Infinity;
  let due = 0;
  for (let index = expirySpace.length; index < end; index++) {
    due = due * 256 + indexKey.charCodeAt(index);
  }
  return due;
}

/** Returns the tree key of the value that an entry of the index of expiries is for. */
export function expiringKeyOf(indexKey: string): string {
  return userSpace + indexKey.slice(expirySpace.length + versionSizeBytes);
}
