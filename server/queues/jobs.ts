/**
 * Reads jobs, by the key of their item or by their ID.
 *
 * @module
 */
import { prefixRange, type SnapshotHold, type StoredEntry } from "../node/mod.ts";
import { isOnLastAttempt } from "../legacy/queues/last_attempts.ts";
import {
  type JobRecord,
  parseRecord,
  recordedPrefixLengthMax,
  recordKey,
} from "./formats/job_keys.ts";
import {
  deadFolder,
  isDeadQueue,
  type ItemName,
  itemNameOf,
  type OpenedItem,
  openItem,
  parseItemName,
  pausesOf,
} from "./formats/queue_item.ts";
import { readWithOwner } from "./ownership.ts";
import type { QueueStore } from "./store.ts";

/** A job as it was read. */
export interface Job extends ItemName, OpenedItem {
  /** That of its queue, or of the dead-letter queue. */
  readonly prefix: string;
  /** The key of its item without the prefix. */
  readonly id: string;
  readonly entry: StoredEntry;
}

/** A job without its payload. Work on many jobs keeps only this, unless it has reserved memory (`job_memory.ts`). */
export interface JobHead extends Omit<Job, "value" | "entry"> {
  readonly entry: Pick<StoredEntry, "key" | "version" | "owner">;
}

/** `running` includes the backoff after an expired lease, during which the worker can still acknowledge the job. */
export type JobState = "ready" | "delayed" | "running" | "dead";

/** Where to read. Without a snapshot, each read is linearizable by itself. */
export interface Reading {
  readonly deadlineMs: number;
  readonly snapshot?: SnapshotHold;
}

/** What a queue stores for one ID. */
export interface Holder {
  /** The job that is waiting or running. */
  readonly job: Job | undefined;
  /** It may have outlived its job. */
  readonly record: StoredEntry | undefined;
  /** The version of a program's own value under the key that a job with this generated ID had first. */
  readonly plainVersion?: number;
}

/** Returns the job in an entry; undefined for another key of the user. */
export function jobOf(prefix: string, entry: StoredEntry): Job | undefined {
  const id = entry.key.slice(prefix.length);
  const name = itemNameOf(prefix, entry);
  if (name === undefined) return undefined;
  const { value, terms: stored } = openItem(entry);
  const terms = prefix.length > recordedPrefixLengthMax ? { ...stored, jobId: undefined } : stored;
  const { due, serial, tryCount } = name;
  return { due, serial, tryCount, value, terms, prefix, id, entry };
}

/** Drops the payload of a job. */
export function headOf({ due, serial, tryCount, terms, prefix, id, entry }: Job): JobHead {
  const { key, version, owner } = entry;
  return { due, serial, tryCount, terms, prefix, id, entry: { key, version, owner } };
}

/** Tells a job from its head. */
export function hasPayload(job: JobHead): job is Job {
  return "value" in job;
}

/** Returns the ID of a job. Until its first move, a job without a given ID is named by its item. */
export function jobIdOf({ terms, id }: JobHead): string {
  return terms.jobId ?? id;
}

/** Returns whether a job has used all its attempts. */
export function isExhausted({ tryCount, terms }: Pick<Job, "tryCount" | "terms">): boolean {
  return terms.rerunDue === undefined && tryCount > pausesOf(terms).length;
}

/** Returns whether a worker has an item. A leased item is due at an even version, and a released one at an odd version. */
export function isLeased(prefix: string, name: ItemName, now: number): boolean {
  const { due, tryCount } = name;
  return tryCount > 0 ? due > now && due % 2 === 0 : isOnLastAttempt(prefix, name, now);
}

/** Returns the state of a job within the queue that stores it. */
export function stateOf(job: JobHead, now: number): Exclude<JobState, "dead"> {
  return isLeased(job.prefix, job, now) ? "running" : job.due > now ? "delayed" : "ready";
}

/** Reads one key. */
export async function readEntry(
  { database }: QueueStore,
  key: string,
  reading: Reading,
): Promise<StoredEntry | undefined> {
  const cached = reading.snapshot === undefined ? database.getNow(key) : undefined;
  const { value } = cached ?? await database.get(key, reading);
  return value && { ...value, key };
}

/** Reads the job that has an item. */
export async function readJob(
  store: QueueStore,
  { prefix, id }: { readonly prefix: string; readonly id: string },
  reading: Reading,
): Promise<Job | undefined> {
  const entry = await readWithOwner(store.database, prefix + id, reading);
  return entry && jobOf(prefix, entry);
}

/** Reads the record of a job's ID, which may name another item. */
export async function readRecord(
  store: QueueStore,
  job: JobHead,
  reading: Reading,
): Promise<JobRecord | undefined> {
  const entry = await readEntry(store, recordKey(job.prefix, jobIdOf(job), job.serial), reading);
  return entry && parseRecord(entry);
}

/** Returns a job with the reason of its last failure and its counts, which its record keeps. */
export async function withReason(store: QueueStore, job: Job, reading: Reading): Promise<Job> {
  if (job.terms.jobId === undefined) return job;
  return withRecord(job, await readRecord(store, job, reading));
}

/** As {@linkcode withReason}, for a record that has been read. */
export function withRecord(job: Job, record: JobRecord | undefined): Job {
  if (record === undefined || parseItemName(record.id)?.serial !== job.serial) return job;
  const { reason = job.terms.reason, refusalCount, finalTryCount } = record;
  return { ...job, terms: { ...job.terms, reason, refusalCount, finalTryCount } };
}

/**
 * Reads what holds an ID in a queue that is no dead-letter queue. Without a snapshot, a job that moves meanwhile is
 * missed, but then the record has changed too.
 */
export async function readHolder(
  store: QueueStore,
  { prefix, jobId }: { readonly prefix: string; readonly jobId: string },
  reading: Reading,
): Promise<Holder> {
  const entry = parseItemName(jobId) &&
    await readWithOwner(store.database, prefix + jobId, reading);
  const first = entry && jobOf(prefix, entry);
  if (first !== undefined) return { job: first, record: undefined };
  const record = await readEntry(store, recordKey(prefix, jobId), reading);
  const job = record && await recordedJob(store, { prefix, record }, reading);
  return { job, record, plainVersion: entry?.version };
}

/** Returns the job with an ID and its reason: the one that is waiting or running, or else the last that died. */
export async function findJob(
  store: QueueStore,
  { prefix, jobId }: { readonly prefix: string; readonly jobId: string },
): Promise<{ readonly job: Job; readonly state: JobState } | undefined> {
  const { database, deadlineMs, owner } = store;
  const range = prefixRange(prefix);
  const version = await database.fresh({ deadlineMs, range });
  const now = Math.max(version, database.versionNow);
  const snapshot = await database.hold({ kind: "read", owner }, { version, range });
  try {
    const reading = { deadlineMs, snapshot };
    const live = isDeadQueue(prefix)
      ? await lastDead(store, { prefix, jobId }, reading)
      : (await readHolder(store, { prefix, jobId }, reading)).job;
    const job = live ?? await lastDead(store, { prefix: prefix + deadFolder, jobId }, reading);
    if (job === undefined) return undefined;
    const state = stateOf(job, now);
    const isLive = live !== undefined || (state === "running" && job.tryCount === 0);
    return { job: await withReason(store, job, reading), state: isLive ? state : "dead" };
  } finally {
    snapshot.release();
  }
}

/** Reads the job that a record names; undefined if the record has outlived it. */
export async function recordedJob(
  store: QueueStore,
  { prefix, record }: { readonly prefix: string; readonly record: StoredEntry },
  reading: Reading,
): Promise<Job | undefined> {
  const id = parseRecord(record)?.id;
  return id === undefined ? undefined : await readJob(store, { prefix, id }, reading);
}

/** Reads the last job with an ID in a dead-letter queue. */
export async function lastDead(
  store: QueueStore,
  { prefix, jobId }: { readonly prefix: string; readonly jobId: string },
  reading: Reading,
): Promise<Job | undefined> {
  const first = parseItemName(jobId) && await readJob(store, { prefix, id: jobId }, reading);
  if (first !== undefined) return first;
  const range = prefixRange(recordKey(prefix, jobId));
  const { entries } = await store.database.scan(range, { ...reading, limit: 1_000 });
  const ids = entries.flatMap((entry) => parseRecord(entry)?.id ?? []).sort().reverse();
  for (const id of ids) {
    const job = await readJob(store, { prefix, id }, reading);
    if (job !== undefined) return job;
  }
  return undefined;
}
