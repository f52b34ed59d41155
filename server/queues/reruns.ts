/**
 * Running jobs that have been replaced, and are to run once more.
 *
 * The worker already has the old payload, so the replacement overwrites the item under its key, with the term
 * `rerunDue`. The delivery stays valid. However it ends, the item becomes a waiting job with all its attempts.
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import { type Mutation, ShardError } from "../node/mod.ts";
import { termsOf } from "./formats/queue_item.ts";
import { hasPayload, type Job, type JobHead } from "./jobs.ts";
import { inOwnShard, removalOf, renaming, type Target } from "./moves.ts";
import { requireLocal } from "./ownership.ts";
import type { QueueStore } from "./store.ts";
import { presentVersion } from "./time.ts";

/** How often a worker's request is planned again because its job was replaced meanwhile. */
export const replanCountMax = 64;

/** Returns whether a job runs once more after its current delivery. */
export function hasRerun({ terms }: Pick<Job, "terms">): boolean {
  return terms.rerunDue !== undefined;
}

/** Returns where such a job goes when that delivery ends. */
export function rerunTarget(store: QueueStore, job: Job, now: number): Target {
  const { prefix, terms: { retry, jobId, rerunDue = 0 } } = job;
  const terms = { ...termsOf(retry), jobId };
  const target = { prefix, due: Math.max(now, rerunDue), tryCount: 0, terms };
  return inOwnShard(store, job, target, rerunDue > now ? 1 : -1);
}

/** Returns the mutations that acknowledge a job. The first deletes its item. */
export async function completionOf(store: QueueStore, job: JobHead): Promise<Mutation[]> {
  if (!hasRerun(job)) return removalOf(job);
  invariant(hasPayload(job), "A job that runs again is read with its payload");
  requireLocal(store, job.entry);
  const now = await presentVersion(store, { prefix: job.prefix, deadlineMs: store.deadlineMs });
  return renaming(store, job, rerunTarget(store, job, now), false);
}

/** Returns the error after {@linkcode replanCountMax} plans. */
export function contention(): ShardError {
  return new ShardError("contended", "Cannot change the job: it is being replaced too often");
}
