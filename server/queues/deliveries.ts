/**
 * A delivery of a job: its lease, extensions, and its end by a release or an acknowledgement.
 *
 * @module
 */
import type { Check, NewValue, RequestIdentity } from "../node/mod.ts";
import type { QueueCounts } from "../telemetry/queue_counts.ts";
import { recordKey } from "../wire/job_keys.ts";
import { queueReasonLengthMax, timeoutMsDefault } from "../wire/limits.ts";
import {
  deadFolder,
  isDeadQueue,
  itemName,
  parseItemName,
  pausesOf,
  termsOf,
} from "../wire/queue_item.ts";
import { versionNever } from "../wire/times.ts";
import { deadTarget } from "./dead_letters.ts";
import {
  isExhausted,
  type Job,
  jobIdOf,
  type Reading,
  readJob,
  readRecord,
  withReason,
  withRecord,
} from "./jobs.ts";
import {
  choiceCountOf,
  inOwnShard,
  mayMoveWrapped,
  move,
  ownCheckCount,
  removalOf,
  type Target,
  trackedIdOf,
} from "./moves.ts";
import { requireLocal } from "./ownership.ts";
import {
  attemptOf,
  type Committed,
  type QueueStore,
  remembering,
  type Transaction,
} from "./store.ts";
import { presentVersion } from "./time.ts";

/** A job that a worker has for some time. */
export interface Delivery {
  /** Names it for as long as nobody else has it. */
  readonly id: string;
  /** Undefined while a member runs an older release. */
  readonly jobId: string | undefined;
  readonly value: NewValue;
  /** Version at which the worker got it. */
  readonly version: number;
  readonly tryCount: number;
  /** Version from which on another worker may get it. */
  readonly until: number;
  readonly reason: string | undefined;
}

/** The terms of a lease. */
export interface Lease {
  readonly now: number;
  readonly until: number;
  /** The job's position among those that are leased together. They keep that order if their leases expire. */
  readonly place: number;
  readonly counts: QueueCounts;
}

/** A delivery that a worker names. */
export interface HeldItem {
  readonly prefix: string;
  readonly id: string;
  readonly request: RequestIdentity | undefined;
}

/** How an attempt has failed. */
export interface Release {
  readonly reason?: string;
  readonly delayMs?: number;
  /** The job has no further attempts. */
  readonly isDead?: boolean;
  /** The attempt does not count. */
  readonly isInterrupted?: boolean;
}

/** A move of a held job, and the version that its worker is told. */
type Plan = Target & { readonly told: number };

/** Leases a job. Returns undefined if another node was faster, or the job was not to be delivered. */
export async function lease(
  store: QueueStore,
  found: Job,
  terms: Lease,
): Promise<Delivery | undefined> {
  const jobId = await trackedIdOf(store, found);
  // Most jobs have no record before their first move. A check confirms that, and saves the read.
  if (found.terms.jobId === undefined) {
    const checks = jobId === undefined
      ? []
      : [{ key: recordKey(found.prefix, jobId, found.serial), version: null }];
    const delivery = await deliver(store, found, { ...terms, jobId, checks });
    if (delivery !== "recorded") return delivery;
  }
  const reading = readingOf(store);
  const record = await readRecord(store, found, reading);
  if (record !== undefined && await dropCopy(store, found, record.id)) return undefined;
  const delivery = await deliver(store, withRecord(found, record), { ...terms, jobId, checks: [] });
  return delivery === "recorded" ? undefined : delivery;
}

/** Extends a lease, which changes the ID. Returns undefined if the job is not the worker's any more. */
export async function extend(
  store: QueueStore,
  held: HeldItem,
  heldMicros: number,
): Promise<Pick<Delivery, "id" | "version" | "until"> | undefined> {
  const moved = await moveHeld(store, held, (job, now) => {
    const { prefix, tryCount } = job;
    const until = now + heldMicros;
    const due = leaseDue(until + (pausesOf(job.terms)[tryCount - 1] ?? 0) * 1_000);
    // The same lease again must still change the name.
    const target = {
      prefix,
      due: due > job.due || due < job.due - slackOf(store) ? due : job.due + 2,
    };
    // Among the dead, a record would make a running job look dead.
    const terms = prefix === held.prefix ? job.terms : { ...job.terms, jobId: undefined };
    return { ...inOwnShard(store, job, { ...target, tryCount, terms }, 1), told: until };
  });
  return moved && { id: moved.id, version: moved.version, until: moved.told };
}

/** Ends an attempt that did not succeed. Returns undefined if the job is not the worker's any more. */
export async function release(
  store: QueueStore,
  held: HeldItem,
  { reason: given, delayMs, isDead, isInterrupted }: Release,
): Promise<{ readonly id: string; readonly version: number; readonly due: number } | undefined> {
  const { prefix } = held;
  const moved = await moveHeld(store, held, (job, now) => {
    const isFiled = job.prefix !== prefix;
    const reason = given?.slice(0, queueReasonLengthMax) ??
      (isInterrupted ? job.terms.reason : undefined);
    const { jobId, retry } = job.terms;
    const terms = { ...isFiled ? termsOf(retry) : job.terms, jobId, reason };
    if (!isInterrupted && (isDead || isFiled || isExhausted(job))) {
      const dead = deadTarget(store, { prefix, terms }, now);
      return { ...dead, told: dead.due };
    }
    const pausesMs = pausesOf(terms);
    const usedCount = isFiled ? pausesMs.length + 1 : job.tryCount;
    const tryCount = isInterrupted ? Math.max(0, usedCount - 1) : usedCount;
    const pauseMs = delayMs ?? (isInterrupted ? 0 : pausesMs[tryCount - 1] ?? 0);
    // Without a delay, the job must be due for the next read, whose version may lie behind the time too.
    const due = pauseMs > 0 ? Math.max(now, store.database.versionNow) + pauseMs * 1_000 : now;
    const target = { prefix, due: releaseDue(due), tryCount, terms };
    const placed = inOwnShard(store, job, target, pauseMs > 0 ? 1 : -1);
    return { ...placed, told: placed.due };
  });
  return moved && { id: moved.id, version: moved.version, due: moved.told };
}

/** Releases jobs that no worker will hear of, without counting the attempt. If that fails, their leases expire. */
export async function giveBack(
  store: QueueStore,
  prefix: string,
  deliveries: readonly Delivery[],
): Promise<void> {
  await Promise.allSettled(
    deliveries.map(({ id }) =>
      release(store, { prefix, id, request: undefined }, { isInterrupted: true })
    ),
  );
}

/** Reads the job whose item has a key. */
export function readItem(
  store: QueueStore,
  key: string,
  reading: Reading,
): Promise<Job | undefined> {
  const length = key.lastIndexOf("/") + 1;
  return readJob(store, { prefix: key.slice(0, length), id: key.slice(length) }, reading);
}

/**
 * Returns the transaction that acknowledges an item with a record; undefined if deleting its key is enough. Both have
 * that key first, so a retry finds the result of either. After a failed check, delete the key: it was either gone or
 * patched.
 */
export async function planAcknowledgement(
  store: QueueStore,
  key: string,
  reading: Reading,
): Promise<Transaction | undefined> {
  const job = await readItem(store, key, reading);
  if (job?.terms.jobId === undefined) return undefined;
  const [first, ...others] = removalOf(job);
  return {
    kind: "transaction",
    checks: [{ key, version: job.entry.version }],
    mutations: [first, ...remembering(key, [1]), ...others],
    reads: [],
  };
}

/** Returns whether either form of an acknowledgement has deleted its item. A transaction says so with a number. */
export function isAcknowledged({ deletedCount, numbers }: Committed): boolean {
  return deletedCount > 0 || numbers !== undefined;
}

/** Returns `recorded` if the job's ID has a record after all. */
async function deliver(
  store: QueueStore,
  job: Job,
  { now, until, place, counts, jobId, checks }: Lease & {
    readonly jobId: string | undefined;
    readonly checks: readonly Check[];
  },
): Promise<Delivery | "recorded" | undefined> {
  const { prefix, serial, value, tryCount: before } = job;
  const terms = { ...job.terms, jobId };
  const pausesMs = pausesOf(terms);
  const isDead = before > pausesMs.length;
  const tryCount = before + 1;
  const due = leaseDue(until + (pausesMs[before] ?? 0) * 1_000) + place * slackOf(store);
  const target = isDead
    ? deadTarget(store, { prefix, terms }, now)
    : inOwnShard(store, job, { prefix, due, tryCount, terms }, 1);
  const result = await move(store, job, target, { checks });
  if (result.outcome === "check_failed") {
    return result.failedChecks.every((at) => at >= ownCheckCount) ? "recorded" : undefined;
  }
  if (isDead) return undefined;
  counts.takeCount++;
  if (before > 0) counts.retakeCount++;
  if (before === pausesMs.length) counts.lastAttemptCount++;
  counts.waitMs += (now - job.due) / 1_000;
  const id = itemName({ due: target.due, serial, tryCount });
  return { id, jobId, value, version: result.version, tryCount, until, reason: terms.reason };
}

/**
 * Deletes an item if the job's record names another item of the same job. Such a copy comes from writing an old key
 * back. Returns whether the item is not to be delivered.
 */
async function dropCopy(store: QueueStore, job: Job, recordedId: string): Promise<boolean> {
  if (recordedId === job.id || parseItemName(recordedId)?.serial !== job.serial) return false;
  // Different dead jobs can share a given ID, and also a serial if an Idempotency-Key was used again.
  if (isDeadQueue(job.prefix) && parseItemName(jobIdOf(job)) === undefined) return false;
  const reading = readingOf(store);
  const current = await readJob(store, { prefix: job.prefix, id: recordedId }, reading);
  // The job may have moved on since its record was read.
  if (current === undefined) return (await readRecord(store, job, reading))?.id !== recordedId;
  const { key, version } = job.entry;
  const result = await store.submit({
    kind: "transaction",
    checks: [{ key, version }, { key: current.entry.key, version: current.entry.version }],
    mutations: [{ op: "delete", key }],
    reads: [],
  }, { purpose: "move" });
  if (result.outcome === "committed" || result.outcome === "check_failed") return true;
  throw store.errorOf(result, key);
}

/**
 * Moves the job that a worker names. A retry with the same identity no longer finds its key, so the remembered result
 * carries the numbers of the response.
 */
async function moveHeld(
  store: QueueStore,
  { prefix, id: given, request }: HeldItem,
  plan: (job: Job, now: number) => Plan,
): Promise<{ readonly id: string; readonly version: number; readonly told: number } | undefined> {
  // Releases up to 0.2.0 store a last attempt in the dead-letter queue.
  const isFiled = given.startsWith(deadFolder);
  const id = isFiled ? given.slice(deadFolder.length) : given;
  const name = parseItemName(id);
  if (name === undefined || (isFiled && name.tryCount > 0)) return undefined;
  const reading = readingOf(store);
  const found = await readJob(
    store,
    { prefix: isFiled ? prefix + deadFolder : prefix, id },
    reading,
  );
  // Such a last attempt has no job ID. This job is dead, and another one may have its ID by now.
  if (isFiled && found?.terms.jobId !== undefined) return undefined;
  let result: Committed | undefined;
  let numbers: readonly number[] = [];
  if (found !== undefined) {
    requireLocal(store, found.entry);
    const [job, jobId] = await Promise.all([
      withReason(store, found, reading),
      trackedIdOf(store, found),
    ]);
    const now = await presentVersion(store, { prefix, ...reading });
    const target = plan({ ...job, terms: { ...job.terms, jobId } }, now);
    numbers = [target.due, Number(target.prefix !== prefix), target.told, target.tryCount];
    const moved = await move(store, job, target, { request, numbers });
    result = moved.outcome === "committed" ? moved : undefined;
  } else if (request !== undefined) {
    result = await recall(store, prefix + given, request);
  }
  if (result === undefined) return undefined;
  const [due, isDead, told, tryCount = name.tryCount] = result.numbers?.map(Number) ?? numbers;
  const { serial } = name;
  const movedId = isDead
    ? deadFolder + itemName({ due, serial, tryCount: 0 })
    : itemName({ due, serial, tryCount });
  return { id: movedId, version: result.version, told };
}

/** Returns the remembered result of a move whose item is gone, through a transaction that cannot commit. */
async function recall(
  store: QueueStore,
  key: string,
  request: RequestIdentity,
): Promise<Committed | undefined> {
  const probe: Transaction = {
    kind: "transaction",
    checks: [{ key, version: versionNever }],
    mutations: [{ op: "delete", key }],
    reads: [],
  };
  let result = await store.submit(probe, { request, purpose: "move" });
  if (mayMoveWrapped(result)) {
    result = await store.submit(probe, { request: attemptOf(request, 1), purpose: "move" });
  }
  if (result.outcome === "check_failed") return undefined;
  if (result.outcome !== "committed") throw store.errorOf(result, key);
  return result;
}

function readingOf({ clock }: QueueStore): Reading {
  return { deadlineMs: clock.monotonicMs() + timeoutMsDefault };
}

/** Returns the span of versions within which `inOwnShard` shifts a due time. */
function slackOf(store: QueueStore): number {
  return 2 * choiceCountOf(store);
}

function leaseDue(version: number): number {
  return version + version % 2;
}

/** Rounds down, so that a job released without a delay is available at once. */
function releaseDue(version: number): number {
  return version - 1 + version % 2;
}
