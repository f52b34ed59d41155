/**
 * The dead-letter queue `QUEUE/dead/`: how jobs get there, and back.
 *
 * @module
 */
import { coverageMark, raceWindow } from "../../storage/env/mod.ts";
import type { Check, KeyRange, RequestIdentity } from "../node/mod.ts";
import type { QueueCounts } from "../telemetry/queue_counts.ts";
import { markedId, markersOf, recordKey } from "./formats/job_keys.ts";
import { queueItemCountMax } from "../formats/limits.ts";
import {
  deadFolder,
  isDeadQueue,
  parseItemName,
  termsDefault,
  termsOf,
} from "./formats/queue_item.ts";
import { gracePollMs } from "./grace.ts";
import { readJobToMove } from "./job_memory.ts";
import { isExhausted, type Job, readEntry, readHolder, withReason } from "./jobs.ts";
import { choiceCountOf, inOwnShard, move, type Target, trackedIdOf } from "./moves.ts";
import { isLocal } from "./ownership.ts";
import { changeJobs, type Progress } from "./pages.ts";
import type { QueueStore } from "./store.ts";
import { itemsOf, keyAfter, moveOn, presentVersion } from "./time.ts";

/** Which dead jobs to redrive. */
export interface RedriveOptions {
  readonly limit: number;
  /** That of an item. */
  readonly id?: string;
  /** Only jobs that were dead at this version. */
  readonly before?: number;
  readonly request?: RequestIdentity;
  readonly counts: QueueCounts;
}

/** What a redrive has done. */
export interface Redriven extends Progress {
  /** The job ID of one of the skipped jobs. */
  readonly usedJobId: string | undefined;
}

/** Returns where a job goes that has no attempt left. */
export function deadTarget(
  store: QueueStore,
  { prefix, terms, tryCount: finalTryCount }: Pick<Job, "prefix" | "terms" | "tryCount">,
  now: number,
): Target {
  const { undelivered, retry, reason, jobId } = terms;
  return {
    prefix: prefix + deadFolder,
    // An odd time, as after any release, so that the name cannot pass for that of a delivery.
    due: now - 1 + now % 2,
    tryCount: 0,
    terms: { ...termsDefault, retry, reason, finalTryCount, jobId, isDead: true },
    undelivered: undelivered.every((key) => store.mayWrite(key)) ? undelivered : [],
  };
}

/**
 * Moves the jobs whose last lease has expired to the dead-letter queue. A take does so when it reaches such a job.
 * Whatever looks at the dead calls this first, so that it need not wait for a take.
 */
export async function buryExpired(
  store: QueueStore,
  prefix: string,
  deadlineMs = store.deadlineMs,
  markers: KeyRange = markersOf(prefix),
): Promise<void> {
  const { database } = store;
  const reading = { deadlineMs };
  const options = { deadlineMs, limit: queueItemCountMax, keysOnly: true, withOwners: true };
  const { entries, hasMore, version } = await database.scan(markers, options);
  const likelyNow = Math.max(version, database.versionNow);
  const expired = entries.flatMap((marker) => {
    const { key } = marker;
    const id = markedId(prefix, key);
    const due = parseItemName(id)?.due ?? Infinity;
    return due <= likelyNow ? { key, id, due, isOwn: isLocal(marker) } : [];
  });
  if (expired.length === 0) return;
  const present = { deadlineMs, range: itemsOf(prefix) };
  await moveOn(database, version, present);
  const now = await database.fresh(present);
  await Promise.all(
    expired.filter(({ due }) => due <= now).map(async ({ key, id, isOwn }) => {
      using memory = store.moveMemory(deadlineMs);
      const job = await readJobToMove(store, { prefix, id }, { memory, reading: () => reading });
      if (!(job === undefined ? isOwn : isLocal(job.entry))) return;
      if (job !== undefined && isExhausted(job) && job.terms.undelivered.length === 0) {
        const target = deadTarget(store, await withReason(store, job, reading), now);
        // The move fails its check if the worker comes first.
        for (let waitMs; (waitMs = store.grace.remainingMs([job])) > 0;) {
          if (store.clock.monotonicMs() + waitMs > deadlineMs) return;
          await store.clock.sleep(Math.min(waitMs, gracePollMs));
          await database.fresh(present);
        }
        await raceWindow("queue burial");
        const { outcome } = await move(store, job, target, { isMaintenance: true });
        return coverageMark("race lost: queue burial", outcome === "check_failed");
      }
      await raceWindow("queue marker sweep");
      const { outcome } = await store.submit(
        {
          kind: "transaction",
          checks: [{ key: prefix + id, version: job?.entry.version ?? null }],
          mutations: [{ op: "delete", key }],
          reads: [],
        },
        { purpose: "maintenance" },
      );
      coverageMark("race lost: queue marker sweep", outcome === "check_failed");
    }),
  );
  const { key: lastKey } = entries[entries.length - 1];
  if (!hasMore || expired[expired.length - 1].key !== lastKey) return;
  await buryExpired(store, prefix, deadlineMs, { ...markers, start: `${lastKey}\0` });
}

/** As {@linkcode buryExpired}, for a queue and for the one whose dead-letter queue it is. */
export async function buryAround(store: QueueStore, prefix: string): Promise<void> {
  if (isDeadQueue(prefix)) await buryExpired(store, prefix.slice(0, -deadFolder.length));
  await buryExpired(store, prefix);
}

/** Moves the oldest dead jobs to the end of their queue. Skips those whose ID is waiting or running again. */
export async function redrive(
  store: QueueStore,
  prefix: string,
  { limit, id, before = Infinity, request, counts }: RedriveOptions,
): Promise<Redriven> {
  const { deadlineMs } = store;
  const dead = prefix + deadFolder;
  await buryExpired(store, prefix);
  const now = await presentVersion(store, { prefix, deadlineMs });
  const versionMax = Math.min(before, now);
  const key = id === undefined ? undefined : (id.startsWith(deadFolder) ? prefix : dead) + id;
  const range = key === undefined
    ? { start: itemsOf(dead).start, end: keyAfter(dead, versionMax) }
    : { start: key, end: `${key}\0` };
  // A job is due slightly before the commit that makes it dead.
  const diedLater = ({ due, entry }: Job, dueMax: number): boolean =>
    entry.version > dueMax && due >= dueMax - 2 * choiceCountOf(store);
  const revivals = new Map<string, Promise<unknown>>();
  let usedJobId: string | undefined;
  const progress = await changeJobs(store, {
    prefix: dead,
    range,
    limit,
    before: versionMax,
    request,
    // Items that are due later are leased.
    isChosen: (job, dueMax) => job.due <= dueMax && !diedLater(job, dueMax),
    async change(job, place) {
      const due = now - 2 * choiceCountOf(store) * (limit - 1 - place);
      const start = (): ReturnType<typeof revive> => revive(store, job, { prefix, due });
      // Of several jobs with one ID, the oldest gets it.
      const { jobId = job.id } = job.terms;
      const revival = revivals.get(jobId)?.then(start) ?? start();
      revivals.set(jobId, revival);
      const outcome = await revival;
      if (outcome === "skipped") usedJobId ??= jobId;
      else if (outcome !== undefined) counts.redriveCount++;
      return outcome;
    },
  });
  return { ...progress, usedJobId };
}

async function revive(
  store: QueueStore,
  job: Job,
  { prefix, due }: Pick<Target, "prefix" | "due">,
): Promise<number | "skipped" | undefined> {
  const jobId = trackedIdOf(job);
  const checks: Check[] = [];
  if (jobId !== undefined && !isDeadQueue(prefix)) {
    const reading = { deadlineMs: store.deadlineMs };
    const holder = await readHolder(store, { prefix, jobId }, reading);
    if (holder.job !== undefined) {
      // A concurrent redrive may have moved this very job.
      const isMoved = holder.job.serial === job.serial &&
        await readEntry(store, job.entry.key, reading) === undefined;
      return isMoved ? undefined : "skipped";
    }
    checks.push({ key: recordKey(prefix, jobId), version: holder.record?.version ?? null });
  }
  const target = { prefix, due, tryCount: 0, terms: { ...termsOf(job.terms.retry), jobId } };
  const result = await move(store, job, inOwnShard(store, job, target, -1), { checks });
  if (result.outcome === "committed") return result.version;
  return result.failedChecks.includes(0) ? undefined : "skipped";
}
