/**
 * The coverage entry of a log segment, which states for which versions the segment has all idempotency records.
 *
 * A standby combines the entries to decide whether clients may retry across a switchover (`record_import.ts`).
 *
 * The entry is stored among the records, so an older release that consolidates segments drops it together with them.
 *
 * @module
 */
import { requestSpace } from "../../storage/mod.ts";
import type { RetryScope } from "../../sharding/backup/mod.ts";

/** All records above `from` are present, up to the version of the entry. */
export interface RecordCoverage {
  readonly from: number;
  /** The retry scope of the archived cluster, if known. */
  readonly scope?: RetryScope;
  /** Set if no record that protocol 19 has numbered still counts. */
  readonly isByPosition?: true;
}

/** The entry's key, which is shorter than that of any record. In archives: never change. */
export const coverageKey: string = requestSpace;

/**
 * Releases before 0.6.0 miss the batch records of a full backup without noticing. They read only the stored `from`,
 * which covers nothing, so they never keep a retry scope. In archives: never change.
 *
 * @param version The version of the entry.
 */
export function encodeCoverage(
  { from, scope, isByPosition }: RecordCoverage,
  version: number,
): Uint8Array {
  const batchesFrom = from === version ? undefined : from;
  return new TextEncoder().encode(
    JSON.stringify({ from: version, scope, batchesFrom, isByPosition }),
  );
}

/** @param bytes Verified by the checksum of their table. */
export function decodeCoverage(bytes: Uint8Array): RecordCoverage {
  const { from, scope, batchesFrom, isByPosition } = JSON.parse(new TextDecoder().decode(bytes));
  return { from: batchesFrom ?? from, scope, ...isByPosition && { isByPosition } };
}
