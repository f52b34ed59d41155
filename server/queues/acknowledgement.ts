/**
 * Acknowledgements outside a caller's transaction. They delete a job's item, and with it its record and marker.
 *
 * @module
 */
import { coverageMark } from "../../storage/env/mod.ts";
import type { CommandResult, RequestIdentity } from "../node/mod.ts";
import { recordKey } from "./formats/job_keys.ts";
import { headOf, type JobHead, type Reading, readJob } from "./jobs.ts";
import { ifItFits, removalOf } from "./moves.ts";
import { completionOf, contention, hasRerun, replanCountMax } from "./reruns.ts";
import { attemptOf, type Committed, probeOf, type QueueStore, type Transaction } from "./store.ts";

/** Reads the job whose item has a key, for its acknowledgement. Only a job that runs again keeps its payload. */
export async function readItem(
  store: QueueStore,
  key: string,
  reading: Reading,
): Promise<JobHead | undefined> {
  const length = key.lastIndexOf("/") + 1;
  const job = await readJob(
    store,
    { prefix: key.slice(0, length), id: key.slice(length) },
    reading,
  );
  return job === undefined || hasRerun(job) ? job : headOf(job);
}

/**
 * Returns the transaction that acknowledges an item with a record; undefined if deleting its key is enough. Both have
 * that key first, so a retry finds the result of either. After a failed check, call
 * {@linkcode acknowledgeChanged}.
 */
export async function planAcknowledgement(
  store: QueueStore,
  key: string,
  reading: Reading,
): Promise<Transaction | undefined> {
  const job = await readItem(store, key, reading);
  if (job?.terms.jobId === undefined) return undefined;
  return {
    kind: "transaction",
    checks: [{ key, version: job.entry.version }],
    mutations: await completionOf(store, job),
    ...hasRerun(job) && { isMove: true },
    reads: [recordKey(job.prefix, job.terms.jobId, job.serial)],
  };
}

/** Acknowledges an item, and plans again while it is being patched or replaced. A retry gets the same result. */
export async function acknowledgeChanged(
  store: QueueStore,
  key: string,
  request?: RequestIdentity,
): Promise<CommandResult> {
  for (let count = 0; count < replanCountMax; count++) {
    const command = await planAcknowledgement(store, key, { deadlineMs: store.deadlineMs });
    const result = await store.submit(command ?? { kind: "delete", key }, {
      // Attempt 0 is the first plan, and attempt 1 the shared acknowledgement.
      request: attemptOf(request, 2 + count),
      purpose: "write",
    });
    if (result.outcome !== "check_failed") return result;
  }
  throw contention();
}

/** Returns whether either form of an acknowledgement has deleted its item. A transaction says so by having a read. */
export function isAcknowledged({ deletedCount, reads }: Committed): boolean {
  return deletedCount > 0 || reads.length > 0;
}

/**
 * Acknowledges several jobs of one shard in one transaction, which costs much less than one each. It has an identity of
 * its own: a retry that finds all the items gone calls {@linkcode recallTogether}.
 *
 * @returns Undefined if nothing was written, and the jobs are to be acknowledged one by one.
 */
export async function acknowledgeTogether(
  store: QueueStore,
  keys: readonly string[],
  request: RequestIdentity | undefined,
): Promise<CommandResult | undefined> {
  if (store.shardMap.shardsOf({ writes: keys }).size > 1) return undefined;
  const reading = { deadlineMs: store.deadlineMs };
  const read = await Promise.all(keys.map((key) => readItem(store, key, reading)));
  const jobs = read.filter((job): job is JobHead => job?.terms.jobId !== undefined);
  if (jobs.length < keys.length || jobs.some(hasRerun)) return undefined;
  coverageMark("shared acknowledgement");
  const transaction: Transaction = {
    kind: "transaction",
    checks: jobs.map(({ entry: { key, version } }) => ({ key, version })),
    mutations: jobs.flatMap((job) => removalOf(job)),
    reads: [],
  };
  return await ifItFits(() => runTogether(store, request, transaction));
}

/** Returns what {@linkcode acknowledgeTogether} has returned to an earlier attempt of a request. */
export function recallTogether(
  store: QueueStore,
  [first]: readonly string[],
  request: RequestIdentity,
): Promise<CommandResult | undefined> {
  return runTogether(store, request, probeOf(first));
}

async function runTogether(
  store: QueueStore,
  request: RequestIdentity | undefined,
  transaction: Transaction,
): Promise<CommandResult | undefined> {
  const result = await store.submit(transaction, {
    request: attemptOf(request, 1),
    purpose: "write",
  });
  return result.outcome === "committed" || result.outcome === "request_mismatch"
    ? result
    : undefined;
}
