/**
 * A checker for the job IDs of a queue (QUE-4), and for the jobs that operators remove.
 *
 * A cancellation names only an ID, and a purge only a count. So the checks use bounds: a job _may_ exist from its
 * request until its confirmed end, and it _must_ exist between two observations of it.
 *
 * @module
 */
import {
  confirmedEnd,
  isAcknowledged,
  isOutstanding,
  jobAnomalies,
  mayBeAdded,
  mayHaveEffect,
} from "./queue_history.ts";
import type {
  Cancellation,
  Delivery,
  Job,
  Lookup,
  QueueHistory,
  Span,
} from "./queue_history_types.ts";

/** The part of a history that concerns one job ID, or one job whose ID nobody knows. */
interface IdHistory {
  readonly jobs: readonly Job[];
  readonly lookups: readonly Lookup[];
  readonly cancellations: readonly Cancellation[];
  readonly redrivenAtMs: number | undefined;
}

/** Versions at which a job was certainly waiting or running, including both ends. */
type Interval = readonly [first: number, last: number];

/** Returns all anomalies of a queue, apart from lost jobs. */
export function queueAnomalies(history: QueueHistory): string[] {
  const anomalies = byId(history).flatMap((one) => [
    ...one.jobs.flatMap((job) => jobAnomalies(job, one.cancellations)),
    ...idAnomalies(one).map((anomaly) =>
      `The ID ${one.jobs[0].jobIds[0]} ${anomaly}: ${JSON.stringify(one)}`
    ),
  ]);
  const purgedCount = history.purges.reduce((sum, { countMin }) => sum + countMin, 0);
  if (purgedCount > Math.max(0, unendedCountMax(history))) {
    anomalies.push(`More jobs are purged than there were: ${JSON.stringify(history)}`);
  }
  return anomalies;
}

/** Returns how many jobs must be in a queue or among its dead letters. */
export function leftCountMin(history: QueueHistory): number {
  const counts = byId(history).map(({ jobs, cancellations }) => {
    const removals = cancellations.filter(({ outcome }) => outcome !== "not found");
    return Math.max(0, jobs.filter(isOutstanding).length - removals.length);
  });
  const purgedCount = history.purges.reduce((sum, { countMax }) => sum + countMax, 0);
  return Math.max(0, counts.reduce((sum, count) => sum + count, -purgedCount));
}

function byId({ jobs, lookups, cancellations, redrivenAtMs }: QueueHistory): IdHistory[] {
  return [...Map.groupBy(jobs, (job) => job.jobIds.at(0) ?? job)].map(([id, jobs]) => ({
    jobs,
    lookups: lookups.filter(({ jobId }) => jobId === id),
    cancellations: cancellations.filter(({ jobId }) => jobId === id),
    redrivenAtMs,
  }));
}

function idAnomalies(history: IdHistory): string[] {
  const { jobs, lookups, cancellations } = history;
  const anomalies: string[] = [];
  for (const [at, job] of jobs.entries()) {
    const rival = jobs.slice(0, at).find((other) => areLiveTogether(history, [job, other]));
    if (rival !== undefined) anomalies.push(`has the live jobs ${rival.name} and ${job.name}`);
    if (job.enqueue === "duplicate" && !jobs.some((other) => mayBeLive(history, other, job))) {
      anomalies.push(`is free, but ${job.name} is not added`);
    }
  }
  for (const lookup of lookups) {
    if (lookup.name === undefined) continue;
    if (!jobs.some((job) => job.name === lookup.name && mayExist(history, job, lookup))) {
      anomalies.push(`shows ${lookup.name}, which it does not have`);
    }
  }
  const misses = [
    ...lookups.filter(({ name }) => name === undefined),
    ...cancellations.filter(({ outcome }) => outcome === "not found"),
  ];
  for (const miss of misses) {
    const job = jobs.find((job) => mustExist(job, miss));
    if (job !== undefined) anomalies.push(`is not found although it has ${job.name}`);
  }
  if (unendedCountMax(history) < 0) anomalies.push("has more jobs ended than added");
  return anomalies;
}

/** Returns how many jobs may be neither acknowledged nor cancelled. */
function unendedCountMax(
  { jobs, cancellations }: Pick<IdHistory, "jobs" | "cancellations">,
): number {
  return jobs.filter((job) => mayBeAdded(job) && !isAcknowledged(job)).length -
    cancellations.filter(({ outcome }) => typeof outcome === "number").length;
}

/** Returns whether a job may have existed at some time during a request. */
function mayExist(
  { jobs, cancellations }: IdHistory,
  job: Job,
  { sentAtMs, doneAtMs = Infinity }: Span,
): boolean {
  if (!mayBeAdded(job) || job.sentAtMs > doneAtMs) return false;
  const isEarlier = (end: { doneAtMs?: number } | undefined) =>
    (end?.doneAtMs ?? Infinity) < sentAtMs;
  if (job.deliveries.map(confirmedEnd).some(isEarlier)) return false;
  // A cancellation has hit this job if the ID had no other one by then.
  return !cancellations.some((one) =>
    typeof one.outcome === "number" && isEarlier(one) &&
    !jobs.some((other) => other !== job && mayBeAdded(other) && other.sentAtMs < sentAtMs)
  );
}

function mayBeLive(history: IdHistory, job: Job, span: Span): boolean {
  const isDead = (history.redrivenAtMs ?? Infinity) > (span.doneAtMs ?? Infinity) &&
    job.deliveries.some(({ release }) =>
      release?.result?.isDead === true && release.result.doneAtMs < span.sentAtMs
    );
  return !isDead && mayExist(history, job, span);
}

/** Returns whether a job had its ID before a request, and was delivered after it. */
function mustExist(job: Job, { sentAtMs, doneAtMs = Infinity }: Span): boolean {
  return job.addedAt !== undefined && (job.doneAtMs ?? Infinity) < sentAtMs &&
    job.deliveries.some((delivery) => delivery.sentAtMs > doneAtMs);
}

function areLiveTogether({ cancellations }: IdHistory, pair: readonly [Job, Job]): boolean {
  const [left, right] = pair.map((job) => liveIntervals(job, cancellations));
  return left.some((one) => right.some((other) => one[0] <= other[1] && other[0] <= one[1]));
}

function liveIntervals(job: Job, cancellations: readonly Cancellation[]): Interval[] {
  const { addedAt, attempts, deliveries } = job;
  const intervals: Interval[] = addedAt === undefined ? [] : [[addedAt, addedAt]];
  for (const delivery of deliveries) {
    const { start, resumedAt = start, mayBeRedriven } = delivery;
    // A job is dead once its last attempt expires, and a late request of that worker can revive it.
    const mayBeRevived = deliveries.some((one) => one.start < start && one.tries === attempts);
    if (addedAt !== undefined && !mayBeRedriven && !mayBeRevived) intervals.push([addedAt, start]);
    const first = delivery.tries === attempts ? resumedAt : start;
    intervals.push([first, Math.max(first, earliestEnd(delivery, cancellations) - 1)]);
  }
  return intervals;
}

/** Returns the first version at which a delivery may have been over. */
function earliestEnd(delivery: Delivery, cancellations: readonly Cancellation[]): number {
  const { start, until, release, acknowledgement, commits } = delivery;
  const ends = [until];
  for (const request of [release, acknowledgement]) {
    if (request !== undefined) ends.push(request.result?.version ?? start);
  }
  for (const { outcome } of commits.filter(mayHaveEffect)) {
    ends.push(typeof outcome === "object" ? outcome.version : start);
  }
  for (const { outcome } of cancellations) {
    if (outcome === "unknown") ends.push(start);
    else if (outcome !== "not found" && outcome >= start) ends.push(outcome);
  }
  return Math.min(...ends);
}
