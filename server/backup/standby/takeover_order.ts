/**
 * Orders takeovers by the numbers of their records, so that no clocks are compared.
 * `tests/models/fencing/record_order.ts` and `late_record.ts` have the models.
 *
 * Simultaneous takeovers may have another order in each timeline. Neither then fences the other, and both report a
 * split brain. All functions throw `ArchiveError`.
 *
 * @module
 */
import {
  type ListedTimeline,
  type ObjectStore,
  type PromotionRecord,
  takeoversOf,
} from "../../../storage/mod.ts";

/** The timelines to read, and a test for the records of this cluster's takeover. */
export interface OwnTakeover {
  readonly timelines: readonly string[];
  isOwn(record: PromotionRecord): boolean;
}

/** Tells whether a timeline belongs to the successor of a record, and is not from before its takeover. */
export function isTimelineOf(
  { successorId, promotedAt, writerId }: PromotionRecord,
  { clusterId, parent }: ListedTimeline,
): boolean {
  // A former primary that is promoted again has earlier timelines. A recovery has a new ID.
  return successorId === clusterId && (writerId !== undefined || promotedAt === parent?.promotedAt);
}

/** Returns the records before and after those of this cluster. A timeline without one of its own gives no order. */
export async function recordsAround(
  store: ObjectStore,
  { timelines, isOwn }: OwnTakeover,
): Promise<Record<"before" | "after", readonly PromotionRecord[]>> {
  const lists = (await Promise.all(timelines.map((timeline) => takeoversOf(store, timeline))))
    .filter((records) => records.some(isOwn));
  return {
    before: lists.flatMap((records) => records.slice(0, records.findIndex(isOwn))),
    after: lists.flatMap((records) => records.slice(records.findIndex(isOwn) + 1)),
  };
}

/**
 * Tells whether a record follows this cluster's in its timeline, and its takeover precedes this cluster's in none.
 *
 * @param own.theirs The timeline of the record's successor. If this cluster has addressed it, it came first.
 */
export async function isLaterTakeover(
  store: ObjectStore,
  record: PromotionRecord,
  { theirs, ...own }: OwnTakeover & { readonly theirs?: string },
): Promise<boolean> {
  // A recovery has an ID of its own, and its records may differ in their time.
  const isSame = ({ successorId, promotedAt, writerId }: PromotionRecord): boolean =>
    successorId === record.successorId &&
    (promotedAt === record.promotedAt || (writerId !== undefined && record.writerId !== undefined));
  const { after } = await recordsAround(store, { ...own, timelines: [record.timeline] });
  if (!after.some(isSame)) return false;
  if (theirs !== undefined && (await takeoversOf(store, theirs)).some(own.isOwn)) return false;
  return !(await recordsAround(store, own)).before.some(isSame);
}
