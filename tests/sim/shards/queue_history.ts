/**
 * A checker for the deliveries and effects of a queued job (REQ-5, QUE-1 to QUE-3, QUE-5).
 *
 * All times are versions that the API has reported, so the checks hold whatever the clocks do. The response to a take
 * may be lost, so the history can lack deliveries. Each missing one must still have lasted for the shortest lease.
 *
 * @module
 */
import type { Cancellation, Commit, Delivery, Done, Job } from "./queue_history_types.ts";

/** The state of a job after a delivery, or before the first one. */
interface Waiting {
  readonly tries: number;
  readonly availableAt: number;
  /** Attempts that it must still use before it can be dead. */
  readonly leftCount: number;
  readonly isDead: boolean;
}

/** No worker asks for a shorter lease. */
export const leaseMsMin = 150;

/** Returns the anomalies of a job, apart from its loss. @param cancellations Those of its ID. */
export function jobAnomalies(job: Job, cancellations: readonly Cancellation[] = []): string[] {
  const deliveries = job.deliveries.toSorted((left, right) => left.start - right.start);
  const anomalies = deliveries.flatMap((delivery, at) =>
    whyNotDeliverable(job, deliveries[at - 1], delivery) ?? whyReleasedWrongly(job, delivery) ??
      whyDisturbed(delivery, cancellations) ?? []
  );
  // The time of a dead letter may be rounded down by a microsecond.
  for (const due of job.deaths.map((time) => time + 1)) {
    const last = deliveries.findLast(({ start }) => start < due);
    // An interrupted release that comes late returns a job from the dead letters.
    const isReleasedLater = last?.release?.kind === "interrupted" &&
      (last.release.result?.version ?? 0) >= due - 1;
    const states = statesAfter(job, isReleasedLater ? { ...last, release: undefined } : last);
    if (states.every((one) => one.leftCount > 0 && due < afterLeases(one, one.leftCount))) {
      anomalies.push(`is dead at ${due} with attempts left`);
    }
  }
  anomalies.push(...deliveries.flatMap(({ commits }) => commits.flatMap(commitAnomalies)));
  const endCount = deliveries.reduce((sum, delivery) => sum + acknowledgedCount(delivery), 0);
  if (endCount > 1) anomalies.push(`is acknowledged ${endCount} times`);
  if (job.jobIds.length > 1) anomalies.push("changes its job ID");
  return anomalies.map((anomaly) => `Job ${job.name} ${anomaly}: ${JSON.stringify(job)}`);
}

/** Returns whether a job has certainly been in its queue. */
export function wasAdded({ enqueue, deliveries, deaths }: Job): boolean {
  return enqueue === "committed" || deliveries.length > 0 || deaths.length > 0;
}

/** Returns whether a job can have been in its queue. */
export function mayBeAdded({ enqueue }: Job): boolean {
  return enqueue === "committed" || enqueue === "unknown";
}

/** Returns whether a job must still be in its queue or among the dead letters, unless an operator has removed it. */
export function isOutstanding(job: Job): boolean {
  const mayBeDeleted = job.deliveries.some(({ acknowledgement, commits }) =>
    (acknowledgement !== undefined && acknowledgement.result?.isDeleted !== false) ||
    commits.some(mayHaveEffect)
  );
  return wasAdded(job) && !mayBeDeleted;
}

/** Returns whether an acknowledgement has certainly deleted a job. */
export function isAcknowledged({ deliveries }: Job): boolean {
  return deliveries.some((delivery) => acknowledgedCount(delivery) > 0);
}

/** Returns the confirmed acknowledgement that deleted the job of a delivery. */
export function confirmedEnd({ acknowledgement, commits }: Delivery): Done | undefined {
  if (acknowledgement?.result?.isDeleted) return acknowledgement.result;
  return commits.map(({ outcome }) => outcome).find((outcome) => typeof outcome === "object");
}

/** Returns false if a commit has certainly written nothing. */
export function mayHaveEffect({ outcome, effectCount }: Commit): boolean {
  return outcome === "unknown" ? effectCount !== 0 : outcome !== "refused";
}

function acknowledgedCount({ acknowledgement, commits }: Delivery): number {
  const applied = commits.filter(({ outcome, effectCount = 0 }) =>
    typeof outcome === "object" || effectCount > 0
  );
  return applied.length + Number(acknowledgement?.result?.isDeleted === true);
}

function commitAnomalies({ key, isStale, outcome, effectCount }: Commit): string[] {
  if (effectCount === undefined) return [];
  if (effectCount > 1) return [`has the effect ${key} ${effectCount} times`];
  if (effectCount === 0) return typeof outcome === "object" ? [`has lost the effect ${key}`] : [];
  if (outcome === "refused") return [`has the effect ${key} of a refused acknowledgement`];
  return isStale ? [`has the effect ${key} of a replaced id`] : [];
}

function whyNotDeliverable(
  job: Job,
  previous: Delivery | undefined,
  delivery: Delivery,
): string | undefined {
  const { tries } = delivery;
  if (job.enqueue === "failed") return "is delivered although its enqueue failed";
  if (job.enqueue === "duplicate") return "is delivered although it was not added";
  if (tries < 1 || tries > job.attempts) return `has attempt ${tries} of ${job.attempts}`;
  if (previous && acknowledgedCount(previous) > 0) return "is delivered after its acknowledgement";
  const reasons = statesAfter(job, previous).map((before) => whyNotAfter(before, delivery));
  return reasons.includes(undefined) ? undefined : reasons[0];
}

function whyNotAfter(
  before: Waiting,
  { start, tries, mayBeRedriven }: Delivery,
): string | undefined {
  if (start < before.availableAt) return `is delivered ${before.availableAt - start} us early`;
  const isRestarted = before.isDead || tries <= before.tries;
  if (isRestarted && !mayBeRedriven) return "starts its attempts again without a redrive";
  const unseenCount = isRestarted ? before.leftCount + tries - 1 : tries - before.tries - 1;
  if (start < afterLeases(before, unseenCount)) return `skips attempts before ${start}`;
  return undefined;
}

function whyReleasedWrongly(job: Job, { tries, release }: Delivery): string | undefined {
  if (release?.result === undefined) return undefined;
  const { kind, result: { isDead } } = release;
  if (isDead === (kind === "dead" || (kind === "failed" && tries === job.attempts))) {
    return undefined;
  }
  return `is ${isDead ? "dead" : "not dead"} after the release of attempt ${tries}`;
}

/** Only a cancellation may take a job from its worker: no take, redrive or purge. */
function whyDisturbed(
  delivery: Delivery,
  cancellations: readonly Cancellation[],
): string | undefined {
  const { start, until, acknowledgement, commits, isShownRunning } = delivery;
  if (isShownRunning === false && (confirmedEnd(delivery)?.version ?? Infinity) < until) {
    return "is not shown as running during its lease";
  }
  const result = acknowledgement?.result;
  if (result?.isDeleted !== false || result.version >= until) return undefined;
  const mayBeCancelled = cancellations.some(({ outcome }) =>
    outcome === "unknown" ||
    (outcome !== "not found" && outcome >= start && outcome <= result.version)
  );
  if (mayBeCancelled || commits.some(mayHaveEffect)) return undefined;
  return `is taken from its worker ${until - result.version} us before the lease ends`;
}

/** Returns the states that a job may have. There are two if an interrupted release has an unknown outcome. */
function statesAfter(job: Job, delivery: Delivery | undefined): Waiting[] {
  if (delivery === undefined) {
    return [{ tries: 0, availableAt: job.notBefore, leftCount: job.attempts, isDead: false }];
  }
  const { start, until, release } = delivery;
  const tries = delivery.tries - Number(release?.kind === "interrupted");
  const leftCount = release?.kind === "dead" ? 0 : job.attempts - tries;
  const availableAt = release === undefined
    ? until + (leftCount > 0 ? job.backoffMicros : 0)
    : release.result === undefined
    ? start + 1
    : Math.max(release.result.version, release.result.due);
  const state = { tries, availableAt, leftCount, isDead: release?.result?.isDead === true };
  const mayHaveExpired = release?.kind === "interrupted" && release.result === undefined;
  return [state, ...mayHaveExpired ? statesAfter(job, { ...delivery, release: undefined }) : []];
}

/** Returns the earliest version at which some further leases have expired. */
function afterLeases({ availableAt }: Waiting, count: number): number {
  return availableAt + count * leaseMsMin * 1_000;
}
