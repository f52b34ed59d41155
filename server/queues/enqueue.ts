/**
 * New jobs, each in a transaction of its own. `transaction.ts` adds them to a caller's transaction.
 *
 * An enqueue is a `set` of a new key with a check that it is free. A request is
 * remembered beside its first key, and an item's key differs between retries. A transaction that only enqueues
 * therefore begins with an anchor (`store.ts`), and its result carries the numbers of the item's name.
 *
 * @module
 */
import type { Check, CommandResult, Mutation, NewValue, RequestIdentity } from "../node/mod.ts";
import { hasJobIds, recordKey, recordValue } from "./formats/job_keys.ts";
import {
  itemName,
  newSerial,
  parseItemName,
  type RetryPolicy,
  storedItem,
  termsOf,
  withParameter,
} from "./formats/queue_item.ts";
import { type Holder, readHolder, type Reading } from "./jobs.ts";
import { firstInShard } from "./moves.ts";
import {
  type Committed,
  type QueueDatabase,
  type QueueStore,
  remembering,
  type Transaction,
} from "./store.ts";
import { presentVersion } from "./time.ts";

/** A job that has no item yet. */
export interface NewJob {
  readonly prefix: string;
  /** The payload. */
  readonly value: NewValue;
  readonly delayMicros: number;
  /** The time before which it does not run, if that was given instead of a delay. */
  readonly dueMicros?: number;
  readonly retry: RetryPolicy | undefined;
  /** Given by the caller. */
  readonly jobId: string | undefined;
  /** It takes the place of a job with its ID. Only `runWithJobs` can enqueue it. */
  readonly isReplacing?: boolean;
  /** Set once it has taken the place of a running job. */
  readonly rerunDue?: number;
}

/** `replaced` is for a waiting job, and `rerun` for a running one. */
export type EnqueueOutcome = "added" | "duplicate" | "replaced" | "rerun";

/** What an enqueue has done. */
export interface Enqueued {
  /** That of the item. For a duplicate, that of the job that has the ID, unless that job has ended since. */
  readonly id: string;
  /** Undefined if the queue's name is too long for job IDs. */
  readonly jobId: string | undefined;
  /** False if a job with that ID was waiting or running. */
  readonly isAdded: boolean;
  /** Set if the job was to replace another. */
  readonly outcome?: Exclude<EnqueueOutcome, "duplicate">;
}

/** The transaction of one enqueue. */
export interface EnqueuePlan {
  readonly key: string;
  readonly transaction: Transaction;
  /** Returns whether a failure means that a job has the ID. */
  isDuplicate(result: CommandResult): boolean;
  outcomeOf(result: Committed): Enqueued;
  /** Returns the outcome of a duplicate. */
  readDuplicate(reading: Reading): Promise<Enqueued>;
  /** Returns that outcome only if the job of another request has the ID now. */
  findDuplicate(reading: Reading): Promise<Enqueued | undefined>;
}

/** How the item of one enqueue is named. */
export interface Naming {
  /** The time of the enqueue, without the job's delay. */
  readonly now: number;
  readonly serial: number;
}

/** The serials of jobs with given IDs lie this far apart, so that each can be shifted into the shard of its record. */
export const serialStride = 128;

/** The last due time given out, by database. */
const lastDues = new WeakMap<QueueDatabase, number>();

/** Returns a new job as it is stored. */
export function storedJob({ value, retry, jobId, rerunDue }: NewJob, hasIds: boolean): NewValue {
  const terms = jobId === undefined ? termsOf(retry) : { ...termsOf(retry), jobId, rerunDue };
  return (hasIds ? withParameter(value, terms) : undefined) ?? storedItem(value, terms);
}

/** Returns when a job that is enqueued at `now` is due. A time in the past does not let it overtake others. */
export function dueOf({ delayMicros, dueMicros = 0 }: NewJob, now: number): number {
  // Many jobs share a date, and serials alone would not keep their names distinct.
  return dueMicros > now ? dueMicros + now % 1_000 : now + delayMicros;
}

/** Returns a due time after those of all items whose enqueue has been acknowledged, without their delays. */
export async function nextDue(
  store: QueueStore,
  prefixes: Iterable<string>,
  explainOutage: (prefix: string) => (error: unknown) => never,
): Promise<number> {
  const { deadlineMs } = store;
  const versions = [...new Set(prefixes)].map((prefix) =>
    presentVersion(store, { prefix, deadlineMs }).catch(explainOutage(prefix))
  );
  return dueAfter(store.database, await Promise.all(versions));
}

/** Returns a due time from the present versions of some queues. Requests of one moment keep their order. */
export function dueAfter(database: QueueDatabase, versions: readonly number[]): number {
  const due = Math.max((lastDues.get(database) ?? 0) + 1, ...versions);
  lastDues.set(database, due);
  return due;
}

/** Returns the serial of a request's first item. A retry gets the same. */
export function firstSerialOf(request: RequestIdentity | undefined): number {
  return parseInt(request?.id.subarray(0, 4).toHex() ?? newSerial(), 16);
}

/** The items of one request are due together, so their serials rise to keep them in order. */
export function serialAt(first: number, at: number): number {
  return (first % 0xfff0_0000 + at) % 2 ** 32;
}

/** Returns the name of a new item. */
export function newItemName(due: number, serial: number): string {
  const half = (bits: number): string => (bits & 0xffff).toString(16).padStart(4, "0");
  return itemName({ due, serial: half(serial >>> 16) + half(serial), tryCount: 0 });
}

/** Returns what to add to the serial of a job with a given ID, so that its item and its record share a shard. */
export function serialShiftOf(
  store: QueueStore,
  { prefix, jobId }: NewJob,
  { due, serial }: { readonly due: number; readonly serial: number },
): number {
  if (jobId === undefined) return 0;
  const keyOf = (shift: number): string => prefix + newItemName(due, serial + shift);
  return firstInShard(store, recordKey(prefix, jobId), keyOf);
}

/** Returns the mutations that store a new job. */
export function insertionOf(job: NewJob, id: string): Mutation[] {
  const { prefix, jobId } = job;
  const item: Mutation = { op: "set", key: prefix + id, value: storedJob(job, hasJobIds(prefix)) };
  if (jobId === undefined) return [item];
  return [item, { op: "set", key: recordKey(prefix, jobId), value: recordValue({ id }) }];
}

/** Returns the checks that no job has an ID, given what else was read under its keys. */
export function vacancyOf(
  prefix: string,
  jobId: string,
  found: Partial<Omit<Holder, "job">>,
): Check[] {
  const record = { key: recordKey(prefix, jobId), version: found.record?.version ?? null };
  return parseItemName(jobId)
    ? [record, { key: prefix + jobId, version: found.plainVersion ?? null }]
    : [record];
}

/** Deletes the record of an ID if it has outlived its job. After that, a record means a duplicate. Returns its `plainVersion`. */
export async function clearStaleRecord(
  store: QueueStore,
  { prefix, jobId }: NewJob,
  reading: Reading,
): Promise<number | undefined> {
  if (jobId === undefined) return undefined;
  const { job, record, plainVersion } = await readHolder(store, { prefix, jobId }, reading);
  if (job !== undefined || record === undefined) return plainVersion;
  const { key, version } = record;
  const result = await store.submit(
    {
      kind: "transaction",
      checks: [{ key, version }],
      mutations: [{ op: "delete", key }],
      reads: [],
    },
    { purpose: "move" },
  );
  if (result.outcome === "committed" || result.outcome === "check_failed") return plainVersion;
  throw store.errorOf(result, key);
}

/**
 * Plans one enqueue. Call {@linkcode clearStaleRecord} first.
 *
 * @param naming.anchor Set if the request is remembered.
 */
export function planEnqueue(
  store: QueueStore,
  job: NewJob,
  { now, serial, anchor, plainVersion, mayRenumber }: Naming & {
    /** Set if a retry may have another serial. */
    readonly mayRenumber?: boolean;
    readonly anchor: string | undefined;
    readonly plainVersion: number | undefined;
  },
): EnqueuePlan {
  const { prefix, jobId } = job;
  const due = dueOf(job, now);
  const shift = serialShiftOf(store, job, { due, serial });
  const id = newItemName(due, serial + shift);
  const key = prefix + id;
  const free = (anchor === undefined ? [key] : [anchor, key]).map((key) => ({
    key,
    version: null,
  }));
  const numbers = jobId !== undefined ? [due, shift] : mayRenumber ? [due, 0, serial] : [due];
  return {
    key,
    transaction: {
      kind: "transaction",
      checks: jobId === undefined ? free : [...free, ...vacancyOf(prefix, jobId, { plainVersion })],
      mutations: [
        ...anchor === undefined ? [] : remembering(anchor, numbers),
        ...insertionOf(job, id),
      ],
      reads: [],
    },
    isDuplicate: (result) =>
      result.outcome === "check_failed" && result.failedChecks.some((at) => at >= free.length),
    async readDuplicate(reading) {
      const holder = jobId === undefined
        ? undefined
        : await readHolder(store, { prefix, jobId }, reading);
      return { id: holder?.job?.id ?? id, jobId, isAdded: false };
    },
    async findDuplicate(reading) {
      if (jobId === undefined) return undefined;
      const { job: holder } = await readHolder(store, { prefix, jobId }, reading);
      if (holder === undefined) return undefined;
      const isOwn = (parseInt(holder.serial, 16) - serial) >>> 0 < serialStride;
      return isOwn ? undefined : { id: holder.id, jobId, isAdded: false };
    },
    outcomeOf(result) {
      const [firstDue, firstShift = 0, firstSerial = serial] = result.numbers?.map(Number) ??
        numbers;
      const firstId = newItemName(firstDue, firstSerial + firstShift);
      return {
        id: firstId,
        jobId: jobId ?? (hasJobIds(prefix) ? firstId : undefined),
        isAdded: true,
      };
    },
  };
}
