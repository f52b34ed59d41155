/**
 * Finds what came after a timeline. A standby needs this to follow a new primary, and a restore to know whether the
 * end of a timeline is really the latest state.
 *
 * @module
 */
import { fetchManifest } from "./fetched_segment.ts";
import { listSegments } from "./history.ts";
import { oldestVersionOf } from "./manifest.ts";
import { ignoreArchiveError, type ObjectStore } from "./object_store.ts";
import { type PromotionRecord, promotionsOf } from "./promotion_records.ts";
import { isBaseBackup, segmentName } from "./segment.ts";
import {
  type ListedTimeline,
  listTimelineRecords,
  startOf,
  type TimelineParent,
} from "./timeline.ts";

/** A later timeline, or a promoted standby that has none in this archive. */
export interface Successor {
  /** Undefined if only a promotion record exists. */
  readonly timeline: string | undefined;
  /** The URL of one of the successor's nodes, from its promotion record. */
  readonly url: string | undefined;
  /** The promotion that began the successor, if any. It may have branched off a different timeline. */
  readonly parent: TimelineParent | undefined;
  readonly beganAt: number;
  /** True if the old timeline was still written alongside the successor, which therefore has not replaced it. */
  readonly isConcurrent: boolean;
}

/** A cluster that has archived nothing for this long is not running. An idle one archives once a minute. */
export const idleMicrosMax = 120_000_000;

/**
 * Returns the later timelines, newest first, and then the promoted standbys without one. If there is no successor,
 * this costs one LIST request.
 *
 * @param request.end The newest version of the timeline.
 * @throws {ArchiveError}
 */
export async function successorsOf(
  store: ObjectStore,
  { timeline, end }: { readonly timeline: string; readonly end: number },
): Promise<readonly Successor[]> {
  const records = await listTimelineRecords(store, { since: timeline, isLenient: true });
  const promotions = await promotionsOf(store, timeline);
  const old = records.find(({ name, clusterId }) => name === timeline && clusterId !== undefined);
  // If the timeline's own record is lost or unreadable, the names decide: they begin with the time.
  const later = records.filter((record) =>
    record.parent?.timeline === timeline ||
    (old === undefined ? record.name > timeline : startOf(record) > startOf(old))
  );
  const successors: Successor[] = [];
  for (const record of later) {
    const { name, clusterId, origin, parent, beganAt } = record;
    const isSameCluster = origin === timeline || (old !== undefined && clusterId === old.clusterId);
    const isConcurrent = !await isReplacement(store, record, { end, isSameCluster });
    const url = promotions.find(({ successorId }) => successorId === clusterId)?.successor;
    successors.push({ timeline: name, url, parent, beganAt, isConcurrent });
  }
  const unarchived = promotions
    .filter(({ successorId }) => !later.some(({ clusterId }) => clusterId === successorId));
  return [...successors, ...unarchived.map((promotion) => successorFrom(promotion, end))];
}

/** Tells whether a timeline that ends at `end` was still written after a standby of it had been promoted. */
export function outlivesPromotion(end: number, { cause, promotedAt }: TimelineParent): boolean {
  // A paused primary archives empty segments until its demotion, and its clock may be ahead of the successor's.
  return end > promotedAt + (cause === "switchover" ? idleMicrosMax : 0);
}

function successorFrom(promotion: PromotionRecord, end: number): Successor {
  const { timeline, version, successor: url, switchoverId } = promotion;
  const cause = switchoverId === undefined ? "failover" : "switchover";
  // An unreadable record has no time, so nothing shows that the timeline has outlived it.
  const parent = { timeline, version, cause, promotedAt: promotion.promotedAt || end } as const;
  const isConcurrent = outlivesPromotion(end, parent);
  return { timeline: undefined, url, parent, beganAt: version, isConcurrent };
}

/** Tells whether the applications of a timeline that ends at `end` may have moved on to a later one. */
async function isReplacement(
  store: ObjectStore,
  later: ListedTimeline,
  { end, isSameCluster }: { readonly end: number; readonly isSameCluster: boolean },
): Promise<boolean> {
  const overlapMicros = end - startOf(later);
  if (overlapMicros >= idleMicrosMax) {
    // Of two clones that ran side by side, the one that wrote last has survived.
    return isSameCluster &&
      (await listSegments(store, `${later.name}/`, { above: end })).segments.length > 0;
  }
  if (overlapMicros <= 0 || isSameCluster || later.parent !== undefined) return true;
  // A short overlap: a restored cluster has started early, or an unrelated one shares the archive.
  return !await beganEmpty(store, later);
}

/** Tells whether a timeline's first base backup proves that its cluster began without data. */
async function beganEmpty(store: ObjectStore, { name, beganAt }: ListedTimeline): Promise<boolean> {
  const first = (await listSegments(store, `${name}/`)).segments.find(isBaseBackup);
  if (first === undefined) return false;
  const manifest = await fetchManifest(segmentName(first), store).catch(ignoreArchiveError);
  return manifest !== undefined && oldestVersionOf([manifest]) >= beganAt;
}
