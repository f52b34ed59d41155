/**
 * The keys that a job has beside its item (`queue_item.ts`). Stored by this version: later ones must read them.
 *
 * ```
 * record:  QUEUE/0~{TAG}          JSON: the `id` of the item, the `reason` of its last failure, `refusalCount`,
 *                                 and for a dead job `finalTryCount`
 *          QUEUE/dead/0~{TAG}SERIAL   several dead jobs can have one ID
 * marker:  QUEUE/0x{QUEUE/ID}     empty; the item is on its last attempt
 * ```
 *
 * Both count only while their item exists. They sort after the items, and their hash tags put them in the shard of an
 * item: the tag of a generated ID is the job's first key.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import type { KeyRange, NewValue } from "../../node/mod.ts";
import { isDeadQueue, isItemName, isStoredCount, jobIdToken } from "./queue_item.ts";

/** The content of a job's record. */
export interface JobRecord {
  readonly id: string;
  readonly reason?: string;
  readonly refusalCount?: number;
  readonly finalTryCount?: number;
  /** The tag of the take that has leased the item. It has no characters that JSON escapes. */
  readonly take?: string;
}

/** What a copy of a job keeps of its record. */
export type JobFailure = Pick<JobRecord, "reason" | "finalTryCount">;

/** Content type of a record. It is no JSON type, so that indexes and totals see only payloads. */
export const recordType = "application/x-ankylo-job";

/** A key can contain the prefix twice. The jobs of a queue with a longer prefix have no IDs. */
export const trackedPrefixLengthMax = 900;

/** Returns whether the jobs of a queue have IDs. */
export function hasJobIds(prefix: string): boolean {
  return prefix.length <= trackedPrefixLengthMax;
}

/** Under a longer prefix, an ID that was copied with its item is ignored: its record's key could exceed the limit. */
export const recordedPrefixLengthMax = 990;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Returns the key of a job's record. @param serial Without it, the prefix of the records of dead jobs with that ID. */
export function recordKey(prefix: string, jobId: string, serial = ""): string {
  const tag = isItemName(jobId) ? prefix + jobId : jobIdToken(jobId);
  return `${prefix}0~{${tag}}${isDeadQueue(prefix) ? serial : ""}`;
}

/** Returns the range of a queue's records. */
export function recordsOf(prefix: string): KeyRange {
  return { start: `${prefix}0~{`, end: `${prefix}0~|` };
}

/** Returns the key that marks an item as a last attempt. */
export function markerKey(prefix: string, id: string): string {
  return `${prefix}0x{${prefix}${id}}`;
}

/** Returns the range of a queue's markers, in the order in which their leases end. */
export function markersOf(prefix: string): KeyRange {
  const start = `${prefix}0x{${prefix}0`;
  return { start, end: `${start}g` };
}

/** Returns the ID of the item that a marker belongs to. */
export function markedId(prefix: string, key: string): string {
  return key.slice(markerKey(prefix, "").length - 1, -1);
}

/** The value of every marker. */
export const markerValue: NewValue = { bytes: new Uint8Array(0), contentType: recordType };

/** Returns a record as it is stored. */
export function recordValue(record: JobRecord): NewValue {
  const bytes = (record.reason ?? record.refusalCount ?? record.finalTryCount) === undefined
    ? latin1Bytes(`{"id":"${record.id}"${record.take ? `,"take":"${record.take}"` : ""}}`)
    : encoder.encode(JSON.stringify(record));
  return { bytes, contentType: recordType };
}

/** Returns the content of a record; undefined for any other value. */
export function parseRecord({ bytes, contentType }: NewValue): JobRecord | undefined {
  if (contentType !== recordType) return undefined;
  try {
    const { id, reason, refusalCount, finalTryCount, take } = JSON.parse(decoder.decode(bytes)) ??
      {};
    if (typeof id !== "string" || !isItemName(id)) return undefined;
    return {
      id,
      ...typeof reason === "string" && { reason },
      ...isStoredCount(refusalCount) && { refusalCount },
      ...isStoredCount(finalTryCount) && { finalTryCount },
      ...typeof take === "string" && { take },
    };
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
