/**
 * Turns the cluster's writes into log segments, for the timeline and for a pending log (`pending_shipping.ts`).
 *
 * @module
 */
import {
  EntryKind,
  isDeclared,
  type RetentionRule,
  type Segment,
  writeLogSegment,
} from "../../../storage/mod.ts";
import {
  type ChangeSpan,
  type LogPart,
  readLog,
  ShardError,
  shareWithin,
  shippingSlices,
} from "../../../sharding/backup/mod.ts";
import { coverageKey, encodeCoverage } from "../record_coverage.ts";
import { newestAppliedVersion, type TimelineContext } from "./archive_context.ts";

/** A log segment that is ready for upload. */
export interface EncodedSegment {
  readonly segment: Segment;
  readonly bytes: Uint8Array;
}

/** The clock of a shard's leader may be this far behind the archiver's. */
export const clockSkewMicros = 100_000;

/**
 * Returns the end of the next segment: a _closed_ version, at or below which nothing can commit any more.
 *
 * @param wanted If set, the end advances to this version and to about the present, even if nothing was written.
 */
export async function closeVersion(
  context: TimelineContext,
  wanted: number | undefined,
): Promise<number> {
  const { replica } = context;
  try {
    if (wanted !== undefined) {
      await context.awaitClosed(Math.max(wanted, replica.versionNow - clockSkewMicros));
    } else if (newestAppliedVersion(context) > replica.closedVersion) {
      await context.currentVersion(); // Closes the versions of all acknowledged writes.
    }
  } catch (error) {
    // While a shard has no leader, the versions that are closed already can still be archived.
    if (!(error instanceof ShardError)) throw error;
  }
  return replica.closedVersion;
}

/** Reads as much of a span as fits into a segment. Returns undefined if VACUUM has passed its start. */
export function readPart(context: TimelineContext, span: ChangeSpan): Promise<LogPart | undefined> {
  const share = shareWithin(context.segmentSizeBytesMax);
  return readLog({ ...context, owner: context.target, share }, span);
}

/** Encodes a part of the log that begins after the version `from`. @throws {StorageError} */
export async function encodePart(
  context: TimelineContext,
  { writes, records, changes, through: to }: LogPart,
  from: number,
): Promise<EncodedSegment> {
  const { folder, scratch, clock, replica, retryScope, cluster: { clusterId } } = context;
  const segment = { folder, from, to, job: undefined };
  // This entry tells a standby from which version the segment has all idempotency records.
  const recordsFrom = records === undefined ? to : from;
  const isByPosition = context.isByPosition?.(to) || undefined;
  const value = encodeCoverage({ from: recordsFrom, scope: retryScope(), isByPosition }, to);
  const coverage = { key: coverageKey, version: to, kind: EntryKind.value, value };
  const bytes = await writeLogSegment(segment, writes.concat(coverage, records ?? []), {
    scratch,
    clock,
    metadata: { clusterId, rules: withoutHorizons(replica.horizons.rules), changes },
    ...shippingSlices({ after: from, through: replica.versionNow }),
  });
  return { segment, bytes };
}

/** Omits the rules' VACUUM horizons, which keep advancing, so that two archivers encode a span identically. */
function withoutHorizons(rules: readonly RetentionRule[]): readonly RetentionRule[] {
  return rules.filter(isDeclared).map((rule) => ({
    prefix: rule.prefix,
    ...rule.pattern && { pattern: rule.pattern },
    retentionMicros: rule.retentionMicros,
    versionCount: rule.versionCount,
    isRetired: false,
    version: 0,
  }));
}
