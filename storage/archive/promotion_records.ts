/**
 * The records with which promoted standbys tell the primary of a timeline that they have taken over.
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
import { isUnreadable } from "./timeline.ts";

/** The promotion of a standby. On disk. */
export interface PromotionRecord {
  /** The timeline that the standby followed. */
  readonly timeline: string;
  /** The successor has the timeline's writes up to this version. 0 if the record is unreadable. */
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

/** Returns the records of a timeline, oldest first. @throws {ArchiveError} */
export async function promotionsOf(
  store: ObjectStore,
  timeline: string,
): Promise<readonly PromotionRecord[]> {
  const records: PromotionRecord[] = [];
  while (records.length < recordCountMax) {
    const record = await getPromotion(store, { timeline, number: records.length + 1 });
    if (record === undefined) break;
    records.push(record);
  }
  return records;
}

/**
 * Adds a record, unless the same successor has one already. Two standbys may choose the same number at once, and one
 * then overwrites the other. The caller therefore repeats the call later.
 *
 * @param formerIds The IDs that the successor had before forced recoveries.
 * @returns The records of other successors. @throws {ArchiveError}
 */
export async function putPromotion(
  store: ObjectStore,
  record: PromotionRecord,
  formerIds: readonly string[] = [],
): Promise<readonly PromotionRecord[]> {
  const records = await promotionsOf(store, record.timeline);
  const others = records.filter(({ successorId }) =>
    successorId !== record.successorId && !formerIds.includes(successorId)
  );
  if (others.length === records.length) {
    await putMetadata(store, nameOf(record.timeline, records.length + 1), record);
  }
  return others;
}

function nameOf(timeline: string, number: number): string {
  return `promoted/${timeline}-${number}.json`;
}
