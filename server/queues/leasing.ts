/**
 * Leases the jobs of takes that have the same caller and duration.
 *
 * Jobs that are taken for the first time and lie in one shard share a transaction, which costs much less than one each.
 * If it does not commit, they are leased one by one like the others.
 *
 * @module
 */
import { coverageMark } from "../../storage/env/mod.ts";
import type { Check } from "../node/mod.ts";
import type { QueueCounts } from "../telemetry/queue_counts.ts";
import { recordKey } from "./formats/job_keys.ts";
import { isDeadQueue, itemName, parseItemName, pausesOf } from "./formats/queue_item.ts";
import { deadTarget } from "./dead_letters.ts";
import { type Delivery, leaseDue, readingOf, slackOf } from "./deliveries.ts";
import { isExhausted, type Job, jobIdOf, readJob, readRecord, withRecord } from "./jobs.ts";
import {
  ifItFits,
  inOwnShard,
  move,
  moveTogether,
  ownCheckCount,
  type Target,
  trackedIdOf,
} from "./moves.ts";
import { hasRerun, rerunTarget } from "./reruns.ts";
import type { QueueStore } from "./store.ts";

/** The terms of a take. */
export interface Lease {
  readonly now: number;
  readonly until: number;
  /** The first job's position among all that are leased at once. They keep that order if their leases expire. */
  readonly firstPlace: number;
  /** By job: the tag of its worker's take. */
  readonly tags: readonly (string | undefined)[];
  readonly counts: QueueCounts;
}

/** The outcome for each job, in their order. */
export interface Leased {
  readonly deliveries: readonly (Delivery | undefined)[];
  readonly failures: readonly (PromiseRejectedResult | undefined)[];
}

/** A job, and its move to a worker. */
interface Grant {
  readonly job: Job;
  readonly place: number;
  readonly target: Target;
  readonly checks: readonly Check[];
}

const copyMicrosMin = 1_000_000;
const groupCountMax = 128;
const groupSizeBytesMax = 131_072;

/** Leases jobs, except those for which another node was faster, or that are not to be delivered. */
export async function lease(
  store: QueueStore,
  jobs: readonly Job[],
  terms: Lease,
): Promise<Leased> {
  const grants = jobs.map((job, place) =>
    grantOf(store, job, { terms, jobId: trackedIdOf(job), place })
  );
  const deliveries: Delivery[] = [];
  const onGrant = (grant: Grant, version: number): void => {
    deliveries[grant.place] = deliveryOf(grant, version, terms);
  };
  const failures: PromiseRejectedResult[] = [];
  const failing = (group: readonly Grant[]) => (reason: unknown): void => {
    for (const { place } of group) failures[place] = { status: "rejected", reason };
  };
  const leaseGroup = async (group: readonly Grant[]): Promise<void> => {
    const version = group.length > 1 ? await leaseTogether(store, group) : undefined;
    if (version !== undefined) return group.forEach((grant) => onGrant(grant, version));
    await Promise.all(group.map((one) => leaseOne(store, one, onGrant).catch(failing([one]))));
  };
  await Promise.all(
    groupsOf(store, grants).map((group) => leaseGroup(group).catch(failing(group))),
  );
  return { deliveries, failures };
}

function grantOf(
  store: QueueStore,
  job: Job,
  { terms: { now, until, firstPlace, tags }, jobId, place }: {
    readonly terms: Lease;
    readonly jobId: string | undefined;
    readonly place: number;
  },
): Grant {
  // Its lease has expired. The next look at the queue finds it as a new job.
  if (hasRerun(job)) return { job, place, target: rerunTarget(store, job, now), checks: [] };
  const { prefix, serial, tryCount } = job;
  const terms = { ...job.terms, jobId };
  const pausesMs = pausesOf(terms);
  const due = leaseDue(until + (pausesMs[tryCount] ?? 0) * 1_000) +
    (firstPlace + place) * slackOf(store);
  const target = tryCount > pausesMs.length
    ? deadTarget(store, { prefix, terms, tryCount }, now)
    : inOwnShard(store, job, { prefix, due, tryCount: tryCount + 1, terms, take: tags[place] }, 1);
  // A job has no record before its first move, unless this item is a copy. That is written well after it was due.
  const mayBeCopy = jobId !== undefined && job.terms.jobId === undefined &&
    job.entry.version > job.due + copyMicrosMin;
  const checks = mayBeCopy ? [{ key: recordKey(prefix, jobId, serial), version: null }] : [];
  return { job, place, target, checks };
}

function groupsOf({ shardMap }: QueueStore, grants: readonly Grant[]): Grant[][] {
  const groups: Grant[][] = [];
  const open = new Map<number, { readonly grants: Grant[]; sizeBytes: number }>();
  for (const grant of grants) {
    const { entry, terms } = grant.job;
    if (grants.length === 1 || terms.jobId !== undefined || grant.target.tryCount === 0) {
      groups.push([grant]);
      continue;
    }
    const shard = shardMap.shardOf(entry.key);
    let group = open.get(shard);
    const isFull = group !== undefined && (group.grants.length === groupCountMax ||
      group.sizeBytes + entry.bytes.length > groupSizeBytesMax);
    if (group === undefined || isFull) {
      open.set(shard, group = { grants: [], sizeBytes: 0 });
      groups.push(group.grants);
    }
    group.grants.push(grant);
    group.sizeBytes += entry.bytes.length;
  }
  return groups;
}

/** Returns the version of the commit; undefined if nothing was written. */
async function leaseTogether(
  store: QueueStore,
  group: readonly Grant[],
): Promise<number | undefined> {
  coverageMark("shared take");
  const result = await ifItFits(() => moveTogether(store, group));
  return result?.outcome === "committed" ? result.version : undefined;
}

async function leaseOne(
  store: QueueStore,
  grant: Grant,
  onGrant: (grant: Grant, version: number) => void,
): Promise<void> {
  const { job } = grant;
  let result = job.terms.jobId === undefined
    ? await move(store, job, grant.target, grant)
    : undefined;
  const hasRecord = result === undefined ||
    (result.outcome === "check_failed" && result.failedChecks.every((at) => at >= ownCheckCount));
  if (hasRecord) {
    const record = await readRecord(store, job, readingOf(store));
    if (record !== undefined && await dropCopy(store, job, record.id)) return;
    const { reason, refusalCount } = withRecord(job, record).terms;
    // A run whose lease has expired was not refused, and ends the series.
    const hasExpired = job.tryCount > 0 && job.due % 2 === 0;
    const terms = { ...grant.target.terms, reason, ...!hasExpired && { refusalCount } };
    grant = { ...grant, target: { ...grant.target, terms } };
    result = await move(store, job, grant.target);
  }
  if (result?.outcome === "committed" && grant.target.tryCount > 0) onGrant(grant, result.version);
}

function deliveryOf(
  { job, target }: Grant,
  version: number,
  { now, until, counts }: Lease,
): Delivery {
  const { due, tryCount, terms: { jobId, reason } } = target;
  counts.takeCount++;
  if (tryCount > 1) counts.retakeCount++;
  if (isExhausted(target)) counts.lastAttemptCount++;
  counts.waitMs += (now - job.due) / 1_000;
  const id = itemName({ due, serial: job.serial, tryCount });
  return { id, jobId, value: job.value, version, tryCount, until, reason };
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
  const result = await store.submit(
    {
      kind: "transaction",
      checks: [{ key, version }, { key: current.entry.key, version: current.entry.version }],
      mutations: [{ op: "delete", key }],
      reads: [],
    },
    { purpose: "move" },
  );
  if (result.outcome === "committed" || result.outcome === "check_failed") return true;
  throw store.errorOf(result, key);
}
