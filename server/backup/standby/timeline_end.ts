/**
 * Lists what an archive has from a standby's position on, and finds where its timeline ends.
 *
 * The listings include the segment that ends at the position. An empty one therefore means that the archive is
 * unmounted or has lost objects, and is never mistaken for an idle primary. All functions throw `ArchiveError`, unless
 * they say otherwise.
 *
 * @module
 */
import {
  ArchiveError,
  ignoreArchiveError,
  listHistory,
  listPendingLogs,
  listSegments,
  newestEndOf,
  type ObjectStore,
  readHistory,
  type Segment,
  type SegmentListing,
} from "../../../storage/mod.ts";
import { timeOf } from "../archive_event.ts";

/** A timeline, and the version up to which a standby has replayed it. */
export interface TimelinePosition {
  /** The name of the timeline. */
  readonly past: string;
  readonly position: number;
}

/** Lists the log segments and backups of the timeline and its ancestors. */
export async function listHistoryFrom(
  store: ObjectStore,
  { past, position }: TimelinePosition,
): Promise<SegmentListing> {
  const history = await readHistory(store, past);
  return await listHistory(store, history, { above: Math.max(0, position - 1) });
}

/** Returns the newest version of a timeline. Fails if the archive lacks what the standby has replayed. */
export async function timelineEnd(store: ObjectStore, replayed: TimelinePosition): Promise<number> {
  const { segments } = await listHistoryFrom(store, replayed);
  if (segments.length > 0 || replayed.position === 0) return newestEndOf(segments);
  throw new ArchiveError("store_unavailable", missingTimeline(replayed));
}

/** Describes an archive that lacks what the standby has replayed. */
export function missingTimeline({ past, position }: TimelinePosition): string {
  return `The archive no longer contains timeline ${past} up to ${timeOf(position)}, which was ` +
    "replayed from it: it may be unmounted, emptied or replaced by an older copy";
}

/** Returns the end of a timeline and its pending logs, but at least the position. */
export async function writtenEnd(
  store: ObjectStore,
  { past, position }: TimelinePosition,
): Promise<number> {
  const { segments } = await listSegments(store, `${past}/`, { above: position });
  const logs = await listPendingLogs(store, past);
  return Math.max(position, newestEndOf(segments), ...logs.map(({ end }) => end));
}

/** Returns the {@linkcode writtenEnd}; undefined if it is not after the position, or unreadable. */
export async function laterEnd(
  store: ObjectStore,
  known: TimelinePosition,
): Promise<number | undefined> {
  const end = await writtenEnd(store, known).catch(ignoreArchiveError);
  return end === known.position ? undefined : end;
}

/** Returns the newest version in the log segments among some segments; 0 if there are none. */
export function logEndOf(segments: readonly Segment[]): number {
  return newestEndOf(segments.filter(({ job }) => job === undefined));
}
