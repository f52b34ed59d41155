/**
 * Changes a bounded number of jobs, each in a transaction of its own.
 *
 * A request with an identity first stores which jobs it has selected. Its retries finish that selection and report it,
 * instead of selecting further jobs.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import type { KeyRange, RequestIdentity } from "../node/mod.ts";
import { queueItemCountMax } from "../formats/limits.ts";
import { newSerial } from "./formats/queue_item.ts";
import { scanJobsToMove } from "./job_memory.ts";
import { type Job, jobOf } from "./jobs.ts";
import { isLocal } from "./ownership.ts";
import { anchorOf, attemptOf, type QueueStore, remembering } from "./store.ts";

/** What {@linkcode changeJobs} is to do. */
export interface JobChanges {
  readonly prefix: string;
  readonly range: KeyRange;
  readonly limit: number;
  /** The version to pass to `isChosen`. A retry uses that of the first attempt. */
  readonly before: number;
  readonly request: RequestIdentity | undefined;
  isChosen(job: Job, before: number): boolean;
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
  /** The version at which the jobs were chosen. */
  readonly before: number;
  /** A read at this version sees the changes; 0 without any. */
  readonly version: number;
  /** Another cluster whose jobs would have been chosen. */
  readonly remoteOwner: string | undefined;
}

/** The jobs of one page that a request changes. */
interface Selection {
  readonly count: number;
  /** The name of the last item; the lowest name if there is none. */
  readonly lastId: string;
  readonly before: number;
  readonly hasMore: boolean;
  /** True if an earlier attempt of the request has made it. */
  readonly isRetry: boolean;
}

const lowestId = "0000000000000000-00000000-00";

/** Changes the first jobs of a range. Reads on past those that it skips, or repeated calls would never get further. */
export async function changeJobs(store: QueueStore, changes: JobChanges): Promise<Progress> {
  const { prefix, range, limit, request, isChosen, change } = changes;
  const { clock, database, deadlineMs } = store;
  using memory = store.moveMemory(deadlineMs);
  const slices = new Slices(clock);
  let { before } = changes;
  let [skippedCount, version, round] = [0, 0, 0];
  let remoteOwner: string | undefined;
  for (let { start } = range, pageLimit = limit;; pageLimit = queueItemCountMax) {
    const options = { memory, reading: () => ({ deadlineMs }), limit: pageLimit };
    const page = await scanJobsToMove(store, { ...range, start }, options);
    const lastKey = page.entries.at(-1)?.key ?? "";
    const found = page.entries.flatMap((entry) => jobOf(prefix, entry) ?? [])
      .filter((job) => isChosen(job, before));
    const chosen = found.filter(({ entry }) => isLocal(entry));
    remoteOwner ??= found.find(({ entry }) => !isLocal(entry))?.entry.owner;
    if (chosen.length === 0 && page.hasMore) {
      start = `${lastKey}\0`;
      await slices.next();
      continue;
    }
    const selection = await select(store, chosen.slice(0, limit), {
      prefix,
      before,
      hasMore: page.hasMore || chosen.length > limit,
      request: attemptOf(request, round++),
    });
    before = selection.before;
    const jobs = chosen.filter((job) => job.id <= selection.lastId && isChosen(job, before))
      .slice(0, selection.count);
    const results = await Promise.allSettled(
      jobs.map((job, at) => change(job, limit - jobs.length + at)),
    );
    let [count, leftCount, lostCount] = [0, 0, 0];
    for (const result of results) {
      const value = result.status === "rejected" ? "failed" : result.value;
      if (value === undefined) lostCount++;
      else if (typeof value === "number") [count, version] = [count + 1, Math.max(version, value)];
      else leftCount++;
      if (value === "skipped") skippedCount++;
    }
    if (selection.isRetry) {
      // Selected jobs that are gone count as changed by the earlier attempt.
      count = selection.count - leftCount;
      version = await database.fresh({ deadlineMs });
    }
    const failure = results.find(({ status }) => status === "rejected");
    if (failure?.status === "rejected" && count === 0) throw failure.reason;
    const isUnfinished = page.hasMore && lastKey < prefix + selection.lastId;
    const hasMore = selection.hasMore || isUnfinished || failure !== undefined;
    // A concurrent attempt of this request may have won those jobs, and then has used up the limit.
    const mayHaveChanged = count > 0 || (request !== undefined && lostCount > 0);
    if (mayHaveChanged || !hasMore) {
      return { count, skippedCount, hasMore, before, version, remoteOwner };
    }
    start = `${prefix}${selection.lastId}\0`;
    await slices.next();
  }
}

/** Returns the selection of some jobs, or the one that an earlier attempt of the request has stored. */
async function select(
  store: QueueStore,
  jobs: readonly Job[],
  options: Pick<JobChanges, "prefix" | "before" | "request"> & { readonly hasMore: boolean },
): Promise<Selection> {
  const { prefix, request } = options;
  const attempt = parseInt(newSerial(), 16);
  let numbers = [
    attempt,
    jobs.length,
    options.before,
    Number(options.hasMore),
    ...numbersOfId(jobs.at(-1)?.id ?? lowestId),
  ];
  if (request !== undefined) {
    const mutations = remembering(anchorOf(prefix, request), numbers);
    const result = await store.submit(
      { kind: "transaction", checks: [], mutations, reads: [] },
      { request, purpose: "move" },
    );
    if (result.outcome === "committed") numbers = result.numbers?.map(Number) ?? numbers;
    // If the queue's home is another cluster, no job can be changed here either.
    else if (result.outcome !== "refused" || result.reason !== "not_home") {
      throw store.errorOf(result);
    }
  }
  const [firstAttempt, count, before, more, ...id] = numbers;
  const isRetry = firstAttempt !== attempt;
  return { count, lastId: idOfNumbers(id), before, hasMore: more === 1, isRetry };
}

/** A stored result holds only numbers. The 26 digits of an item's name fit exactly into two. */
function numbersOfId(id: string): number[] {
  const digits = id.replaceAll("-", "");
  return [digits.slice(0, 13), digits.slice(13)].map((half) => parseInt(half, 16));
}

function idOfNumbers(halves: readonly number[]): string {
  const digits = halves.map((half) => half.toString(16).padStart(13, "0")).join("");
  return `${digits.slice(0, 16)}-${digits.slice(16, 24)}-${digits.slice(24)}`;
}
