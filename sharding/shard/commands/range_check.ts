/**
 * Range checks: no key of a range was written, deleted or dropped after a version, and none has expired.
 *
 * The proposer does the work that grows with the range or with the age of the version (`../writes/range_validation.ts`). It
 * moves `since` up to a fresh closed version, and records the next expiry as `validUntil`. The keys that can expire
 * change only by a write, which fails the check anyway. So applying reads only the change records of the time that
 * the command was in flight. Each part then locks the range against writers until it is settled (`locks.ts`).
 *
 * ```
 * varint length, start | u8 1 if it has an end | [varint length, end] | u64 since | u64 valid until
 * ```
 *
 * `tests/models/shards/ranges.ts` has a model of this.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, type Steps } from "../../../storage/env/mod.ts";
import { dropsOf, type Horizons, type ReadTask, userSpace } from "../../../storage/mod.ts";
import { ChangeKind, changesOf } from "../model/change_record.ts";
import {
  commonRange,
  encodeVersion,
  type KeyRange,
  prefixRange,
  userKeyOf,
} from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";

/** Holds if nothing in a range has changed after the version `since`. */
export interface RangeCheck {
  readonly range: KeyRange;
  readonly since: number;
  /** It fails from this version on; 0 if it has failed already. The proposer sets it. */
  readonly validUntil?: number;
}

/** Comparisons of a key with a range in one step. */
const comparisonsPerStep = 512;

/** Appends a range. */
export function encodeRange(out: ByteWriter, { start = "", end }: KeyRange): void {
  out.latin1Prefixed(start);
  out.u8(end === undefined ? 0 : 1);
  if (end !== undefined) out.latin1Prefixed(end);
}

/** Reads a range. @throws {MalformedBytesError} */
export function decodeRange(reader: ByteReader): KeyRange {
  const start = reader.latin1Prefixed();
  return reader.u8() === 0 ? { start } : { start, end: reader.latin1Prefixed() };
}

/** Appends a range check. One that was not validated fails. */
export function encodeRangeCheck(
  out: ByteWriter,
  { range, since, validUntil = 0 }: RangeCheck,
): void {
  encodeRange(out, range);
  encodeVersion(out, since);
  encodeVersion(out, validUntil);
}

/** Reads a range check. @throws {MalformedBytesError} */
export function decodeRangeCheck(reader: ByteReader): RangeCheck {
  return { range: decodeRange(reader), since: reader.u64(), validUntil: reader.u64() };
}

/** Returns those of some validated checks that fail at a version, which is that of the command being applied. */
export function* failedRangeChecks(
  checks: readonly RangeCheck[],
  { store, horizons, version }: {
    readonly store: Pick<ReadStore, "cursor">;
    readonly horizons: Horizons;
    readonly version: number;
  },
): Steps<Set<RangeCheck>> {
  const failed = checks.filter((check) =>
    version >= (check.validUntil ?? 0) || check.since < oldestRecorded(horizons) ||
    isDropped(check, { horizons, through: version })
  );
  const open = checks.filter((check) => !failed.includes(check));
  return new Set([...failed, ...yield* writtenRanges(open, { store, through: version })]);
}

/** Returns the version above which every replica has all change records. An import writes none. */
export function oldestRecorded({ changeVersion, userVersion }: Horizons): number {
  return Math.max(changeVersion, userVersion);
}

/** Returns whether a partition that overlaps the range of a check was dropped. */
export function isDropped(
  { range, since }: RangeCheck,
  { horizons, through }: { readonly horizons: Horizons; readonly through: number },
): boolean {
  return dropsOf(horizons).some(({ prefix, version }) =>
    since < version && version <= through && prefix[0] === userSpace &&
    commonRange(range, prefixRange(userKeyOf(prefix))) !== undefined
  );
}

/** Returns the checks in whose ranges the change records have a write. */
export function* writtenRanges(
  checks: readonly RangeCheck[],
  { store, through, task }: {
    readonly store: Pick<ReadStore, "cursor">;
    readonly through: number;
    readonly task?: ReadTask;
  },
): Steps<Set<RangeCheck>> {
  const written = new Set<RangeCheck>();
  const after = Math.min(...checks.map(({ since }) => since));
  if (after >= through) return written;
  let comparisonCount = 0;
  for (const commit of changesOf(store, { after, through }, task)) {
    if (commit === undefined) {
      yield;
      continue;
    }
    for (const { key, kind } of commit.changes) {
      for (const check of kind === ChangeKind.link ? [] : checks) {
        if (commit.version > check.since && contains(check.range, key)) written.add(check);
      }
      if (written.size === checks.length) return written;
      comparisonCount += checks.length;
      if (comparisonCount < comparisonsPerStep) continue;
      comparisonCount = 0;
      yield;
    }
  }
  return written;
}

/** Returns whether a key is in a range. */
export function contains({ start = "", end }: KeyRange, key: string): boolean {
  return start <= key && (end === undefined || key < end);
}
