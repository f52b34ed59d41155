/**
 * The records with which promoted standbys and recovered clusters tell the writer of a timeline that they have taken
 * over.
 *
 * ```
 * promoted/<timeline>-<number>.json
 * ```
 *
 * They are numbered from 1 and read by name, because a listing may be stale. They outlive their timeline: a primary
 * may return after it has expired.
 *
 * @module
 */
import { getMetadata, putMetadata } from "./metadata_object.ts";
import type { ObjectStore } from "./object_store.ts";
import { readingCopies } from "./reading_copies.ts";
import { isUnreadable } from "./timeline.ts";

/** A takeover, as told to the writer of one timeline. On disk. */
export interface PromotionRecord {
  /** The timeline that the standby followed, unless the record is indirect. */
  readonly timeline: string;
  /** The successor has the timeline's writes up to this version. 0 if that is unknown. */
  readonly version: number;
  /** The time of the promotion, as a version of the successor. */
  readonly promotedAt: number;
  /** The time at which the record was written, on the same clock. */
  readonly recordedAt?: number;
  /** The successor's cluster ID. */
  readonly successorId: string;
  /** The URL of one of the successor's nodes. */
  readonly successor: string;
  /** Set for a planned switchover: its ID, or 0 if that is unknown. */
  readonly switchoverId?: number;
  /** Set unless the successor was a standby of this timeline. Absent before release 0.7.0, like the next fields. */
  readonly isIndirect?: true;
  /** Set by a forced recovery: the record is only for the cluster with this ID, and not for those recovered from it. */
  readonly writerId?: string;
  /** Set if the successor descends from a restored or cloned copy, which may be a trial. */
  readonly isFromCopy?: true;
  /** Set by a forced recovery: the recovered node. If that still runs in the old cluster, a copy of it was recovered. */
  readonly survivorId?: number;
  /** Where the related timelines ended when the takeover was first recorded. Those before `promotedAt` are left out. */
  readonly ends?: Readonly<Record<string, number>>;
}

const recordCountMax = 1_000;

/** Reads a record. One that is corrupt, or has an unknown key, still proves a promotion. @throws {ArchiveError} */
export async function getPromotion(
  store: ObjectStore,
  { timeline, number }: { readonly timeline: string; readonly number: number },
): Promise<PromotionRecord | undefined> {
  const name = nameOf(timeline, number);
  try {
    return await getMetadata<PromotionRecord>(store, name);
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    const successor = `unknown (${name}: ${error.code})`;
    return { timeline, version: 0, promotedAt: 0, successorId: "", successor };
  }
}

/** Returns the promotions of a timeline's own standbys, oldest first. @throws {ArchiveError} */
export async function promotionsOf(
  store: ObjectStore,
  timeline: string,
): Promise<readonly PromotionRecord[]> {
  return (await takeoversOf(store, timeline)).filter(({ isIndirect }) => !isIndirect);
}

/**
 * Adds a record, unless the same takeover has one already. Two successors may choose the same number at once, and one
 * then overwrites the other. The caller therefore repeats the call later.
 *
 * @param formerIds The IDs that the successor had before forced recoveries.
 * @returns The promotions of the timeline's other standbys. @throws {ArchiveError}
 */
export async function putPromotion(
  store: ObjectStore,
  record: PromotionRecord,
  formerIds: readonly string[] = [],
): Promise<readonly PromotionRecord[]> {
  const records = await takeoversOf(store, record.timeline);
  const isOther = ({ successorId }: PromotionRecord): boolean =>
    successorId !== record.successorId && !formerIds.includes(successorId);
  // A cluster leaves a timeline once, and a recovery gives it a new ID. Only indirect promotions can recur.
  const isRepeat = (one: PromotionRecord): boolean =>
    !isOther(one) && one.isIndirect === record.isIndirect &&
    one.writerId === record.writerId &&
    (!one.isIndirect || one.writerId !== undefined || one.promotedAt === record.promotedAt);
  if (!records.some(isRepeat)) {
    await putMetadata(store, nameOf(record.timeline, records.length + 1), record);
  }
  return records.filter((one) => isOther(one) && !one.isIndirect);
}

/** Returns all records of a timeline, oldest first. @throws {ArchiveError} */
export async function takeoversOf(
  store: ObjectStore,
  timeline: string,
): Promise<PromotionRecord[]> {
  // A lost record would hide all later ones, and its number would be used again.
  const view = readingCopies(store);
  const records: PromotionRecord[] = [];
  while (records.length < recordCountMax) {
    const record = await getPromotion(view, { timeline, number: records.length + 1 });
    if (record === undefined) break;
    records.push(record);
  }
  return records;
}

function nameOf(timeline: string, number: number): string {
  return `promoted/${timeline}-${number}.json`;
}
