/**
 * Removes jobs that no worker has acknowledged, and records that have outlived their job.
 *
 * @module
 */
import { coverageMark, raceWindow } from "../../storage/env/mod.ts";
import type { Check, Mutation, RequestIdentity } from "../node/mod.ts";
import { parseRecord, recordsOf } from "./formats/job_keys.ts";
import { deadFolder, itemRoleOf } from "./formats/queue_item.ts";
import { buryAround, buryExpired } from "./dead_letters.ts";
import { findJob, isLeased, type JobState, recordedJob } from "./jobs.ts";
import { removalOf } from "./moves.ts";
import { isLocal, requireLocal } from "./ownership.ts";
import { changeJobs, type Progress } from "./pages.ts";
import { anchorOf, attemptOf, type QueueStore, remembering } from "./store.ts";
import { itemsOf, presentVersion } from "./time.ts";

/** Which jobs to purge. */
export interface PurgeOptions {
  /** `waiting` is ready or delayed. */
  readonly state: "dead" | "waiting";
  readonly limit: number;
  /** Only jobs that had that state at this version. */
  readonly before?: number;
  readonly request?: RequestIdentity;
}

/** Which job to cancel. */
export interface Cancellation {
  readonly prefix: string;
  readonly jobId: string;
  /** Spares a job that is neither ready nor delayed. */
  readonly isIfWaiting: boolean;
}

/** A result remembers the state of a cancelled job by its place here. */
export const stateCodes: readonly (JobState | undefined)[] = [
  undefined,
  "ready",
  "delayed",
  "running",
  "dead",
];

const sweptCountMax = 200;
/** An import or a link may write a record before its item. */
const settledMicros = 60_000_000;

/** Returns whether the condition of a cancellation holds for a job's state, which is undefined without a job. */
export function isCancellable({ isIfWaiting }: Cancellation, state: JobState | undefined): boolean {
  return !isIfWaiting || state === "ready" || state === "delayed";
}

/** Deletes a job if {@linkcode isCancellable} holds for the returned state. Returns undefined if there is no job. */
export async function cancel(
  store: QueueStore,
  cancellation: Cancellation,
  request: RequestIdentity | undefined,
): Promise<{ readonly state: JobState; readonly version: number } | undefined> {
  const { prefix, jobId, isIfWaiting } = cancellation;
  await buryAround(store, prefix);
  for (let attempt = 0;; attempt++) {
    const found = await findJob(store, { prefix, jobId });
    if (found === undefined && request === undefined) return undefined;
    // By a clock that is ahead, a lease seems to have expired.
    const isRunning = isIfWaiting && found?.state === "ready" &&
      isLeased(
        prefix,
        found.job,
        await presentVersion(store, { prefix, deadlineMs: store.deadlineMs }),
      );
    const code = stateCodes.indexOf(isRunning ? "running" : found?.state);
    const entry = found?.job.entry;
    if (entry !== undefined) requireLocal(store, entry);
    const checks: Check[] = entry === undefined ? [] : [{ key: entry.key, version: entry.version }];
    const mutations: Mutation[] = [
      ...request === undefined ? [] : remembering(anchorOf(prefix, request), [code]),
      ...found && isCancellable(cancellation, stateCodes[code]) ? removalOf(found.job) : [],
    ];
    const result = await store.submit(
      { kind: "transaction", checks, mutations, reads: [] },
      { request: attemptOf(request, attempt), purpose: "move" },
    );
    // The job has moved. The next read ends this at the deadline.
    if (result.outcome === "check_failed") continue;
    if (result.outcome !== "committed") throw store.errorOf(result, entry?.key);
    const state = stateCodes[Number(result.numbers?.[0] ?? code)];
    return state && { state, version: result.version };
  }
}

/** Deletes the first dead or waiting jobs. Never deletes one that a worker has, and skips copies. */
export async function purge(
  store: QueueStore,
  queue: string,
  { state, limit, before = Infinity, request }: PurgeOptions,
): Promise<Progress & { readonly hasCopies: boolean }> {
  const prefix = state === "dead" ? queue + deadFolder : queue;
  await (state === "dead" ? buryExpired(store, queue) : buryAround(store, queue));
  const now = await presentVersion(store, { prefix: queue, deadlineMs: store.deadlineMs });
  let hasCopies = false;
  const progress = await changeJobs(store, {
    prefix,
    range: itemsOf(prefix),
    limit,
    before: Math.min(before, now),
    request,
    isChosen(job, versionMax) {
      const isCopy = itemRoleOf(job.entry) === "copy";
      hasCopies ||= isCopy;
      return !isCopy && job.entry.version <= versionMax && !isLeased(prefix, job, now);
    },
    async change(job) {
      const { key, version } = job.entry;
      const result = await store.submit(
        { kind: "transaction", checks: [{ key, version }], mutations: removalOf(job), reads: [] },
        { purpose: "move" },
      );
      if (result.outcome === "check_failed") return undefined;
      if (result.outcome !== "committed") throw store.errorOf(result, key);
      return result.version;
    },
  });
  return { ...progress, hasCopies };
}

/**
 * Deletes, from one page of records, those whose item was deleted as a plain key.
 *
 * @returns Where the next page starts, if there is one, and how many records were deleted.
 */
export async function sweepRecords(
  store: QueueStore,
  prefix: string,
  { start, deadlineMs }: { readonly start: string | undefined; readonly deadlineMs: number },
): Promise<{ readonly next: string | undefined; readonly count: number }> {
  const { database } = store;
  const range = { ...recordsOf(prefix), ...start !== undefined && { start } };
  const { entries, hasMore } = await database.scan(range, {
    deadlineMs,
    limit: sweptCountMax,
    withOwners: true,
  });
  const isDeleted = await Promise.all(entries.map(async (record) => {
    const { key, version } = record;
    const isSettled = version + settledMicros <= database.versionNow && isLocal(record);
    if (!isSettled || parseRecord(record) === undefined) return false;
    if (await recordedJob(store, { prefix, record }, { deadlineMs }) !== undefined) return false;
    await raceWindow("queue record sweep");
    // A move rewrites the record, so this check also covers the item.
    const { outcome } = await store.submit(
      {
        kind: "transaction",
        checks: [{ key, version }],
        mutations: [{ op: "delete", key }],
        reads: [],
      },
      { purpose: "maintenance" },
    );
    coverageMark("race lost: queue record sweep", outcome === "check_failed");
    return outcome === "committed";
  }));
  const next = hasMore ? `${entries[entries.length - 1].key}\0` : undefined;
  return { next, count: isDeleted.filter(Boolean).length };
}
