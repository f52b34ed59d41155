/**
 * Finds where the timeline of a standby ends in its archive, and whether the primary has moved to another one.
 *
 * @module
 */
import {
  ArchiveError,
  fetchManifest,
  isBaseBackup,
  listPendingLogs,
  listSegments,
  listTimelineRecords,
  type ObjectStore,
  type Segment,
  segmentName,
  type TimelineRecord,
} from "../../../storage/mod.ts";
import { timeOf } from "../archive_event.ts";

/** A timeline, and the version up to which a standby has replayed it. */
export interface TimelinePosition {
  readonly past: string;
  readonly position: number;
}

/** The end of a timeline, as its listing shows it. */
export interface TimelineEnd {
  /** The segments and backups that end at or after the position. */
  readonly segments: readonly Segment[];
  /** The newest version in them; 0 if there is none. */
  readonly end: number;
}

/** A timeline that took over from another. */
export interface Successor {
  readonly name: string;
  readonly beganAt: number;
  /** Its newest version. */
  readonly end: number;
  /** The version at which a promotion branched it off the other one. */
  readonly branchVersion?: number;
}

/** A running cluster archives at least once a minute. */
export const idleMicrosMax = 120_000_000;

/**
 * Lists the end of a timeline.
 *
 * @throws {ArchiveError} `store_unavailable` if it lacks what the standby has replayed: the empty listing of an
 * unmounted directory must not pass for an idle primary. Also the store's errors.
 */
export async function timelineEnd(
  store: ObjectStore,
  { past, position }: TimelinePosition,
): Promise<TimelineEnd> {
  const { segments } = await listSegments(store, `${past}/`, { above: Math.max(0, position - 1) });
  if (segments.length === 0 && position > 0) {
    throw new ArchiveError(
      "store_unavailable",
      `The archive no longer contains timeline ${past} up to ${timeOf(position)}, which was ` +
        "replayed from it: it may be unmounted, emptied or replaced by an older copy",
    );
  }
  return { segments, end: endOf(segments) };
}

/** Returns the end of a timeline, or the position if that is later. @throws {ArchiveError} */
export async function endBeyond(
  store: ObjectStore,
  { past, position }: TimelinePosition,
): Promise<number> {
  const { segments } = await listSegments(store, `${past}/`, { above: position });
  return Math.max(position, endOf(segments));
}

/** Returns the end of a timeline and its pending logs, if the archive can be read and continues beyond the position. */
export async function laterEnd(
  store: ObjectStore,
  { past, position }: TimelinePosition,
): Promise<number | undefined> {
  try {
    const own = await endBeyond(store, { past, position });
    const logs = await listPendingLogs(store, past);
    const end = Math.max(own, ...logs.map(({ end }) => end));
    return end > position ? end : undefined;
  } catch (error) {
    if (error instanceof ArchiveError) return undefined;
    throw error;
  }
}

/**
 * Returns the later timelines on which the primary or its replacement may have continued, newest first. The timeline
 * of another cluster does not count if this one went on beside it: for two minutes, or at all if that cluster began
 * without data.
 *
 * @param timeline.end The newest version of the timeline.
 * @throws {ArchiveError}
 */
export async function successorsOf(
  store: ObjectStore,
  { past, end }: { readonly past: string; readonly end: number },
): Promise<readonly Successor[]> {
  const all: readonly (Partial<TimelineRecord> & Pick<TimelineRecord, "name" | "beganAt">)[] =
    await listTimelineRecords(store, {
      since: past,
      isLenient: true,
    });
  const own = all.find(({ name }) => name === past);
  const successors: Successor[] = [];
  for (const { name, beganAt, clusterId, origin, parent } of all) {
    // Names begin with the time, and a bucket's lifecycle rule may have deleted the timeline's own record.
    const isLater = own?.clusterId === undefined ? name > past : beganAt > own.beganAt;
    if (!isLater) continue;
    const { segments } = await listSegments(store, `${name}/`, { above: end });
    const isSameCluster = origin === past ||
      (clusterId !== undefined && clusterId === own?.clusterId);
    const hasReplaced = end < (parent?.promotedAt ?? beganAt) + idleMicrosMax &&
      (isSameCluster || parent !== undefined || end <= beganAt ||
        !await beganEmpty(store, { name, beganAt }));
    if (hasReplaced || (isSameCluster && segments.length > 0)) {
      const branch = parent?.timeline === past && { branchVersion: parent.version };
      successors.push({ name, beganAt, end: Math.max(beganAt, endOf(segments)), ...branch });
    }
  }
  return successors;
}

/** Tells whether a timeline is known to have no older writes. A restore and a promotion preserve versions. */
async function beganEmpty(
  store: ObjectStore,
  { name, beganAt }: Pick<TimelineRecord, "name" | "beganAt">,
): Promise<boolean> {
  const { segments } = await listSegments(store, `${name}/`);
  const [first] = segments.filter(isBaseBackup).sort((left, right) => left.to - right.to);
  if (first === undefined) return false;
  try {
    const { tables } = await fetchManifest(segmentName(first), store);
    return tables.every(({ meta }) => meta.oldestVersion >= beganAt);
  } catch (error) {
    if (error instanceof ArchiveError) return false;
    throw error;
  }
}

function endOf(segments: readonly Segment[]): number {
  return segments.reduce((end, { to }) => Math.max(end, to), 0);
}
