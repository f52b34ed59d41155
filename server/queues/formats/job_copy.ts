/**
 * Recognizes a job in an old copy of its item, for the features that write old keys back.
 *
 * A job's key changes with its state, so a free key does not mean that the job is gone. Its serial never changes, but
 * has only 32 bits, which a large queue repeats. The stored ID therefore decides. An item that has none, because it has
 * never moved or an older release moved it, is recognized by its name or its payload.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { KeyRange, NewValue } from "../../node/mod.ts";
import {
  type JobFailure,
  markerKey,
  markerValue,
  recordedPrefixLengthMax,
  recordKey,
  recordType,
  recordValue,
} from "./job_keys.ts";
import {
  deadFolder,
  isDeadQueue,
  isItemKey,
  type ItemName,
  openItem,
  parseItemName,
  pausesOf,
} from "./queue_item.ts";

/** Where an item is stored. */
export interface ItemKey extends ItemName {
  /** The prefix of the job's queue, also for a dead job. */
  readonly queue: string;
  /** The prefix of the item. */
  readonly prefix: string;
  /** The key without that prefix. */
  readonly id: string;
  readonly isDead: boolean;
}

/** What identifies the job in an item. It can be stored as JSON. */
export interface JobCopy extends ItemKey {
  /** Set if the job has a record. */
  readonly jobId?: string;
  readonly isIdGiven: boolean;
  readonly hasMarker: boolean;
  /** A hash of the payload. */
  readonly digest: string;
}

/** A record or a marker. */
export interface Companion {
  readonly key: string;
  readonly value: NewValue;
}

const companionPattern = /^(.*?\/)(0[~x])\{(.*)\}([0-9a-f]{8})?$/s;

/** Returns the parts of an item's key; undefined for any other key. */
export function parseItemKey(key: string): ItemKey | undefined {
  if (!isItemKey(key)) return undefined;
  const prefix = key.slice(0, key.lastIndexOf("/") + 1);
  const id = key.slice(prefix.length);
  let queue = prefix;
  while (isDeadQueue(queue)) queue = queue.slice(0, -deadFolder.length);
  return { ...parseItemName(id) as ItemName, queue, prefix, id, isDead: queue !== prefix };
}

/** Returns the job in an item. */
export function jobCopyOf(item: ItemKey, stored: NewValue): JobCopy {
  const { value, terms } = openItem(stored);
  const { jobId, undelivered } = terms;
  const hasRecord = jobId !== undefined;
  return {
    ...item,
    jobId,
    isIdGiven: hasRecord && parseItemName(jobId)?.serial !== item.serial,
    hasMarker: hasRecord && undelivered.length === 0 && terms.rerunDue === undefined &&
      item.tryCount > pausesOf(terms).length,
    digest: createHash("sha256").update(value.bytes).digest("base64").slice(0, 16),
  };
}

/**
 * Tells whether two items of one queue are states of the same job.
 *
 * @param options.isOneSource Set if both come from one file or snapshot. Two of its items that show no sign of a move
 * by an older release are different jobs, whatever their payloads.
 */
export function isSameJob(
  left: JobCopy,
  right: JobCopy,
  { isOneSource = false }: { readonly isOneSource?: boolean } = {},
): boolean {
  if (left.serial !== right.serial) return false;
  if (left.id === right.id || (left.jobId ?? left.id) === (right.jobId ?? right.id)) return true;
  if (left.isIdGiven || right.isIdGiven) return false;
  const hasOldMove = wasMovedWithoutId(left) || wasMovedWithoutId(right);
  const haveIds = left.jobId !== undefined && right.jobId !== undefined;
  return left.digest === right.digest && (hasOldMove || !(isOneSource || haveIds));
}

/** Returns the ranges that contain every item of a queue, dead or not. They may contain other keys too. */
export function itemRangesOf(queue: string): Required<KeyRange>[] {
  const dead = queue + deadFolder;
  return [queue, dead].map((prefix) => ({ start: `${prefix}00`, end: `${prefix}01` }))
    .concat({ start: dead + deadFolder, end: `${dead}dead0` });
}

/** Returns the key that a job's record has, or would have after its first move. */
export function recordKeyOf({ prefix, id, jobId = id, serial }: JobCopy): string {
  return recordKey(prefix, jobId, serial);
}

/** Returns the keys of which one has a record from the first take of a key's item until the end of its job. */
export function laterRecordKeysOf(key: string): string[] {
  const item = parseItemKey(key);
  if (item === undefined) return [];
  return [item.queue, item.queue + deadFolder]
    .filter((prefix) => prefix.length <= recordedPrefixLengthMax)
    .map((prefix) => recordKey(prefix, item.id, item.serial));
}

/** Returns the key under which a job that has moved was enqueued, if its ID tells that. */
export function firstKeyOf({ queue, jobId }: JobCopy): string | undefined {
  return jobId !== undefined && parseItemName(jobId) !== undefined ? queue + jobId : undefined;
}

/** Returns the record and the marker that belong beside an item. */
export function companionsOf(
  job: JobCopy,
  { reason, finalTryCount }: JobFailure = {},
): Companion[] {
  if (job.jobId === undefined) return [];
  const record = {
    key: recordKeyOf(job),
    value: recordValue({ id: job.id, reason, finalTryCount }),
  };
  if (!job.hasMarker) return [record];
  return [record, { key: markerKey(job.prefix, job.id), value: markerValue }];
}

/** Tells whether an entry is a record or a marker. */
export function isCompanion(key: string, contentType: string): boolean {
  return contentType === recordType && companionPattern.test(key);
}

/** Returns the key of a record or a marker whose queue has been renamed. Its hash tag may repeat the queue's name. */
export function renamedCompanion(key: string): string {
  const [, prefix, kind, tag = "", serial = ""] = companionPattern.exec(key) ?? [];
  const id = tag.slice(tag.lastIndexOf("/") + 1);
  return id === tag || !parseItemName(id) ? key : `${prefix}${kind}{${prefix}${id}}${serial}`;
}

/** Tells whether a worker has an item, or may still acknowledge it. */
export function isRunning({ due, tryCount, isDead }: ItemKey, now: number): boolean {
  return due > now && (tryCount > 0 ? due % 2 === 0 : isDead);
}

/** A job gets its ID with its first move under protocol 16, so the ID shows the attempts before that. */
function wasMovedWithoutId({ jobId, tryCount, isDead }: JobCopy): boolean {
  return jobId === undefined ? tryCount > 0 || isDead : !jobId.endsWith("-00");
}
