/**
 * What one transaction does to the jobs that it names by ID. Each operation sees the effects of the earlier ones.
 *
 * @module
 */
import { type Check, type Mutation, type NewValue, newValueOf } from "../node/mod.ts";
import { recordKey } from "./formats/job_keys.ts";
import { deadFolder, isDeadQueue } from "./formats/queue_item.ts";
import {
  dueOf,
  type EnqueueOutcome,
  insertionOf,
  type NewJob,
  storedJob,
  vacancyOf,
} from "./enqueue.ts";
import {
  hasPayload,
  headOf,
  type Holder,
  isExhausted,
  type Job,
  type JobHead,
  jobIdOf,
  jobOf,
  type JobState,
  lastDead,
  readHolder,
  stateOf,
} from "./jobs.ts";
import { removalOf } from "./moves.ts";
import { requireLocal } from "./ownership.ts";
import { type Cancellation, isCancellable } from "./removal.ts";
import type { QueueStore } from "./store.ts";

interface JobName {
  readonly prefix: string;
  readonly jobId: string;
}

const readCountAtOnce = 256;

/** A job keeps its payload only if an enqueue may have an equal one, so the request's body bounds their size. */
type KeptHolder = Omit<Holder, "job"> & { readonly job: JobHead | undefined };

/** Collects the checks and mutations of one plan. Call `read` first. */
export class IdChanges {
  /** They fail if a read is outdated. */
  readonly checks: Check[] = [];
  readonly mutations: Mutation[] = [];
  readonly #store: QueueStore;
  /** Both are keyed by the key of the record. */
  readonly #stored = new Map<string, KeptHolder>();
  readonly #current = new Map<string, JobHead | undefined>();

  constructor(store: QueueStore) {
    this.#store = store;
  }

  async read(names: readonly (NewJob | Cancellation)[]): Promise<void> {
    const store = this.#store;
    const reading = { deadlineMs: store.deadlineMs };
    const named = names.flatMap((name) =>
      name.jobId === undefined ? [] : { ...name, jobId: name.jobId }
    );
    for (let at = 0; at < named.length; at += readCountAtOnce) {
      if (at > 0) await store.clock.yield();
      await Promise.all(
        named.slice(at, at + readCountAtOnce).map(async (name) => {
          const holder = isDeadQueue(name.prefix)
            ? { job: await lastDead(store, name, reading), record: undefined }
            : await readHolder(store, name, reading);
          const mayBeEqual = !("isIfWaiting" in name) &&
            name.value.bytes.length === holder.job?.value.bytes.length;
          const job = mayBeEqual ? holder.job : holder.job && headOf(holder.job);
          this.#stored.set(recordKey(name.prefix, name.jobId), { ...holder, job });
        }),
      );
    }
  }

  /** Notes an acknowledgement, whose checks and mutations the caller submits. */
  acknowledge(job: JobHead, completion: readonly Mutation[]): void {
    const key = recordKey(job.prefix, jobIdOf(job));
    if (this.#stored.get(key)?.job?.id !== job.id) return;
    this.#current.set(key, writtenJob(job.prefix, completion));
  }

  /** Deletes a job if its state allows that. Returns the state; undefined if there is no such job. */
  async cancel(cancellation: Cancellation, now: number): Promise<JobState | undefined> {
    const store = this.#store;
    const { prefix, jobId } = cancellation;
    const live = this.#holderOf(cancellation);
    const dead = { prefix: prefix + deadFolder, jobId };
    const job = live ?? await lastDead(store, dead, { deadlineMs: store.deadlineMs });
    if (job === undefined) return undefined;
    requireLocal(store, job.entry);
    if (live === undefined) this.checks.push({ key: job.entry.key, version: job.entry.version });
    const isDead = live === undefined || (isExhausted(job) && job.due <= now);
    const state = isDead ? "dead" : stateOf(job, now);
    if (isCancellable(cancellation, state)) {
      this.mutations.push(...removalOf(job));
      this.#current.set(recordKey(prefix, jobId), undefined);
    }
    return state;
  }

  /** Plans an enqueue. `holderId` is set if the job does not get the new item `id`. */
  enqueue(
    job: NewJob,
    { id, now }: { readonly id: string; readonly now: number },
  ): { readonly outcome: EnqueueOutcome; readonly holderId?: string } {
    const { prefix, jobId } = job;
    const due = dueOf(job, now);
    const holder = jobId === undefined ? undefined : this.#holderOf({ prefix, jobId });
    if (holder !== undefined) {
      if (!job.isReplacing) return { outcome: "duplicate", holderId: holder.id };
      requireLocal(this.#store, holder.entry);
      // A worker can acknowledge a delivery even after its lease has expired.
      if (holder.tryCount > 0 && holder.due % 2 === 0) {
        this.#overwrite(holder, { ...job, rerunDue: due === now ? 0 : due });
        return { outcome: "rerun", holderId: holder.id };
      }
      // A job that went to the back of the queue each time might never run.
      if (holder.tryCount === 0 && holder.due <= now && due === now) {
        this.#overwrite(holder, job);
        return { outcome: "replaced", holderId: holder.id };
      }
      this.mutations.push(...removalOf(holder));
    }
    this.checks.push({ key: prefix + id, version: null });
    this.#write(job, insertionOf(job, id));
    return { outcome: holder === undefined ? "added" : "replaced" };
  }

  /** An equal item is left alone, so that the producers of one ID conflict neither with each other nor with its worker. */
  #overwrite(holder: JobHead, job: NewJob): void {
    if (hasPayload(holder) && isEqual(holder.entry, storedJob(job, true))) return;
    this.mutations.push(...removalOf(holder).slice(1));
    this.#write(job, insertionOf(job, holder.id));
  }

  #write({ prefix, jobId }: NewJob, insertion: readonly Mutation[]): void {
    this.mutations.push(...insertion);
    if (jobId === undefined) return;
    this.#current.set(recordKey(prefix, jobId), writtenJob(prefix, insertion));
  }

  #holderOf({ prefix, jobId }: JobName): JobHead | undefined {
    const key = recordKey(prefix, jobId);
    if (this.#current.has(key)) return this.#current.get(key);
    const holder = this.#stored.get(key) as KeptHolder;
    const { job } = holder;
    if (job === undefined) this.checks.push(...vacancyOf(prefix, jobId, holder));
    else this.checks.push({ key: job.entry.key, version: job.entry.version });
    this.#current.set(key, job);
    return job;
  }
}

/** Returns the job that some mutations store. Its item is the first value that they write. */
function writtenJob(prefix: string, mutations: readonly Mutation[]): Job | undefined {
  for (const mutation of mutations) {
    const value = newValueOf(mutation);
    if (value === undefined) continue;
    return jobOf(prefix, { ...value, key: mutation.key, version: 0, expiresAt: undefined });
  }
  return undefined;
}

function isEqual(left: NewValue, right: NewValue): boolean {
  return left.contentType === right.contentType && left.bytes.length === right.bytes.length &&
    left.bytes.every((byte, at) => byte === right.bytes[at]);
}
