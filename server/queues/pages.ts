/**
 * Changes a bounded number of jobs, each in a transaction of its own.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import type { KeyRange } from "../node/mod.ts";
import { queueItemCountMax } from "../formats/limits.ts";
import { scanJobsToMove } from "./job_memory.ts";
import { type Job, jobOf } from "./jobs.ts";
import { isLocal } from "./ownership.ts";
import type { QueueStore } from "./store.ts";

/** What {@linkcode changeJobs} is to do. */
export interface JobChanges {
  readonly prefix: string;
  readonly range: KeyRange;
  readonly limit: number;
  isChosen(job: Job): boolean;
  /**
   * Returns the version of the commit; undefined if somebody else has changed the job.
   *
   * @param place Below `limit`, and rising within one page.
   */
  change(job: Job, place: number): Promise<number | "skipped" | undefined>;
}

/** What {@linkcode changeJobs} has done. */
export interface Progress {
  readonly count: number;
  readonly skippedCount: number;
  readonly hasMore: boolean;
  /** The newest commit; 0 without any. */
  readonly version: number;
  /** Another cluster whose jobs would have been chosen. */
  readonly remoteOwner: string | undefined;
}

/** Changes the first jobs of a range. Reads on past those that it skips, or repeated calls would never get further. */
export async function changeJobs(
  store: QueueStore,
  { prefix, range, limit, isChosen, change }: JobChanges,
): Promise<Progress> {
  const { clock, deadlineMs } = store;
  using memory = store.moveMemory(deadlineMs);
  const slices = new Slices(clock);
  let [count, skippedCount, version] = [0, 0, 0];
  let remoteOwner: string | undefined;
  for (let { start } = range, pageLimit = limit;; pageLimit = queueItemCountMax) {
    const options = { memory, reading: () => ({ deadlineMs }), limit: pageLimit };
    const page = await scanJobsToMove(store, { ...range, start }, options);
    const found = page.entries.flatMap((entry) => jobOf(prefix, entry) ?? []).filter(isChosen);
    const chosen = found.filter(({ entry }) => isLocal(entry));
    remoteOwner ??= found.find(({ entry }) => !isLocal(entry))?.entry.owner;
    const jobs = chosen.slice(0, limit);
    const results = await Promise.allSettled(
      jobs.map((job, at) => change(job, limit - jobs.length + at)),
    );
    for (const result of results) {
      if (result.status === "rejected" || result.value === undefined) continue;
      if (result.value === "skipped") skippedCount++;
      else [count, version] = [count + 1, Math.max(version, result.value)];
    }
    const failure = results.find(({ status }) => status === "rejected");
    if (failure?.status === "rejected" && count === 0) throw failure.reason;
    const isCut = chosen.length > jobs.length;
    const hasMore = page.hasMore || isCut || failure !== undefined;
    if (count > 0 || !hasMore) return { count, skippedCount, hasMore, version, remoteOwner };
    start = `${(isCut ? jobs[limit - 1].entry : page.entries[page.entries.length - 1]).key}\0`;
    await slices.next();
  }
}
