/**
 * Runs the jobs of an archive one at a time, and keeps the record of each kind: its counts, its last failure, and how
 * long the scheduler must wait before running it again.
 *
 * The exception is that a backup does not wait for the jobs whose duration grows with the data or the log. A
 * verification and a drill read only complete backups. Consolidation deletes only segments that were replaced an hour
 * ago, which every reader of the log tolerates.
 *
 * @module
 */
import type { JobState } from "../../../storage/env/mod.ts";
import { ShardError } from "../../../sharding/backup/mod.ts";
import { eventOf } from "../archive_event.ts";
import type { JobCounts, JobProgress, JobStatistics } from "./archive_admin.ts";
import type { TimelineContext } from "./archive_context.ts";
import { isBackup, type JobKind, jobKinds } from "./schedule.ts";

export type ProgressListener = (progress: JobProgress) => void;

/** Does the work of a job, and returns its result as plain data. */
type Execute = (kind: JobKind, onProgress: ProgressListener) => Promise<object>;

interface JobRecord {
  counts: JobCounts;
  /** The scheduler does not start the job before this time. An operator can. */
  notBeforeMs: number;
  /** Set from a failed run until a successful one. */
  failure?: { readonly reason: string; readonly backoffMs: number };
  /** The error after which the current run waits to repeat a call. */
  retryReason?: string;
  /** Set while a run is queued or in progress. */
  run?: { readonly result: Promise<object>; readonly listeners: ProgressListener[] };
}

const minuteMs = 60_000;
/** The first backoff after a `ShardError`. It is short, because an election or a shard move takes seconds. */
const shardBackoffMs = 5_000;
const backoffMsMax = 60 * minuteMs;
/** The pause after a base backup, so that a store which corrupts them causes no endless series. */
const baseBackupIntervalMsMin = 30 * minuteMs;

const titles: Readonly<Record<JobKind, string>> = {
  full: "the full backup",
  incremental: "the incremental backup",
  differential: "the differential backup",
  verify: "backup verification",
  expire: "deleting old backups",
  gather: "merging archive segments",
  drill: "the test restore",
};

/** The job queue of one timeline. */
export class JobQueue {
  readonly #context: TimelineContext;
  readonly #execute: Execute;
  readonly #records = byKind((): JobRecord => ({
    counts: { successCount: 0, failureCount: 0 },
    notBeforeMs: 0,
  }));
  #drained: Promise<unknown> = Promise.resolve();
  #drainedForBackup: Promise<unknown> = Promise.resolve();
  /** In the order in which they have started. */
  readonly #running = new Map<JobKind, JobStatistics["job"]>();

  constructor(context: TimelineContext, execute: Execute) {
    this.#context = context;
    this.#execute = execute;
  }

  /** Resolves once the jobs queued so far have ended. Never rejects. */
  get drained(): Promise<unknown> {
    return this.#drained;
  }

  get statistics(): Pick<JobStatistics, "job" | "jobError" | "jobs"> {
    const job = [...this.#running.values()].at(-1);
    const jobError = jobKinds.map((kind) => this.#records[kind].retryReason).find(Boolean);
    return { job, jobError, jobs: byKind((kind) => this.#records[kind].counts) };
  }

  stateOf(kind: JobKind): JobState {
    const job = this.#running.get(kind);
    const position = job && `${job.startedAtMs} ${job.doneBytes}`;
    const { retryReason, failure } = this.#records[kind];
    return { failure: retryReason ?? failure?.reason, position };
  }

  /** Returns the time until the scheduler may run a job. It is 0 or less if it may now. */
  waitMs(kind: JobKind): number {
    return this.#records[kind].notBeforeMs - this.#context.clock.monotonicMs();
  }

  /** Notes why a running job repeats a call, or that it no longer does. Meanwhile it counts as failing. */
  setRetryReason(kind: JobKind, reason: string | undefined): void {
    this.#records[kind].retryReason = reason;
  }

  clearFailure(kind: JobKind): void {
    this.#records[kind].failure = undefined;
  }

  /** Queues a job, or joins one of the same kind that is queued or running. */
  run(kind: JobKind, onProgress?: ProgressListener): Promise<object> {
    const record = this.#records[kind];
    if (record.run === undefined) {
      const turn = isBackup(kind) ? this.#drainedForBackup : this.#drained;
      record.run = { result: turn.then(() => this.#runNow(kind)), listeners: [] };
      const ended = record.run.result.catch(() => {});
      this.#drained = this.#drained.then(() => ended);
      if (isBackup(kind) || kind === "expire") this.#drainedForBackup = ended;
    }
    if (onProgress !== undefined) record.run.listeners.push(onProgress);
    return record.run.result;
  }

  async #runNow(kind: JobKind): Promise<object> {
    const { clock, logger, signal } = this.#context;
    const record = this.#records[kind];
    const startedMs = clock.monotonicMs();
    const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
    const onProgress: ProgressListener = (progress) => {
      this.#running.set(kind, { kind, startedAtMs, ...progress });
      for (const listener of record.run?.listeners ?? []) listener(progress);
    };
    onProgress({ doneBytes: 0, totalBytes: 0 });
    try {
      signal.throwIfAborted();
      const result = await this.#execute(kind, onProgress);
      const tookMs = Math.round(clock.monotonicMs() - startedMs);
      record.counts = {
        ...record.counts,
        successCount: record.counts.successCount + 1,
        lastAtMs: Math.floor(clock.wallMicros() / 1_000),
        lastTookMs: tookMs,
        lastSizeBytes: "sizeBytes" in result ? Number(result.sizeBytes) : undefined,
      };
      record.failure = undefined;
      record.notBeforeMs = clock.monotonicMs() +
        (kind === "full" ? baseBackupIntervalMsMin : minuteMs);
      logger.log("info", "archive_job_done", { kind, tookMs });
      return result;
    } catch (error) {
      if (!signal.aborted) this.#recordFailure(kind, error);
      throw error;
    } finally {
      this.#running.delete(kind);
      record.run = undefined;
      record.retryReason = undefined;
    }
  }

  /** Backs off exponentially. Only the first failure of a series becomes an event. */
  #recordFailure(kind: JobKind, error: unknown): void {
    const { clock, logger, reportEvent } = this.#context;
    const record = this.#records[kind];
    const reason = error instanceof Error ? error.message : String(error);
    const previous = record.failure;
    const firstBackoffMs = error instanceof ShardError ? shardBackoffMs : minuteMs;
    const backoffMs = previous ? Math.min(2 * previous.backoffMs, backoffMsMax) : firstBackoffMs;
    record.counts = { ...record.counts, failureCount: record.counts.failureCount + 1 };
    record.failure = { reason, backoffMs };
    record.notBeforeMs = clock.monotonicMs() + backoffMs;
    logger.log("warn", "archive_job_failed", { kind, reason });
    if (!previous) reportEvent(eventOf("backup_failed", `${titles[kind]}: ${reason}`));
  }
}

function byKind<Value>(valueOf: (kind: JobKind) => Value): Record<JobKind, Value> {
  const entries = jobKinds.map((kind) => [kind, valueOf(kind)]);
  return Object.fromEntries(entries);
}
