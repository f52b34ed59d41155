/**
 * A checker for the history of a queued job (REQ-5, QUE-1, QUE-2).
 *
 * All times are versions that the API has reported, so the checks hold whatever the clocks do. The response to a take
 * may be lost, so the history can lack deliveries. Each missing one must still have lasted for the shortest lease.
 *
 * @module
 */

/** A job, and all that clients know of it. */
export interface Job {
  readonly name: string;
  readonly attempts: number;
  readonly backoffMicros: number;
  enqueue: "committed" | "failed" | "unknown";
  /** No delivery starts before this version. */
  notBefore: number;
  /** In any order. */
  readonly deliveries: Delivery[];
  /** The versions from which it was listed as available in the dead-letter queue. */
  readonly deaths: number[];
}

/** One lease of a job. */
export interface Delivery {
  readonly start: number;
  readonly tries: number;
  /** False if no redrive had been sent to its queue yet. */
  readonly mayBeRedriven: boolean;
  /** The end of the lease, after its last confirmed extension. */
  until: number;
  /** Set once a release was sent. Without a result, its outcome is unknown. */
  release?: {
    readonly isGivingUp: boolean;
    result?: { readonly version: number; readonly due: number; readonly isDead: boolean };
  };
  /** Set once an acknowledgement was sent. */
  acknowledgement?: { result?: { readonly version: number; readonly isDeleted: boolean } };
}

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

/** Returns the anomalies of a job, apart from its loss. */
export function jobAnomalies(job: Job): string[] {
  const deliveries = job.deliveries.toSorted((left, right) => left.start - right.start);
  const anomalies = deliveries.flatMap((delivery, at) =>
    whyNotDeliverable(job, deliveries[at - 1], delivery) ?? whyEndedWrongly(job, delivery) ?? []
  );
  for (const due of job.deaths) {
    const before = waitingAfter(job, deliveries.findLast(({ start }) => start < due));
    if (before.leftCount > 0 && due < afterLeases(before, before.leftCount)) {
      anomalies.push(`is dead at ${due} with attempts left`);
    }
  }
  return anomalies.map((anomaly) => `Job ${job.name} ${anomaly}: ${JSON.stringify(job)}`);
}

/** Returns whether a job must still be in its queue or among the dead letters. */
export function isOutstanding({ enqueue, deliveries }: Job): boolean {
  const mayBeDeleted = deliveries.some(({ acknowledgement }) =>
    acknowledgement !== undefined && acknowledgement.result?.isDeleted !== false
  );
  return (enqueue === "committed" || deliveries.length > 0) && !mayBeDeleted;
}

/** Returns whether an acknowledgement has certainly deleted a job. */
export function isAcknowledged({ deliveries }: Job): boolean {
  return deliveries.some(({ acknowledgement }) => acknowledgement?.result?.isDeleted === true);
}

function whyNotDeliverable(
  job: Job,
  previous: Delivery | undefined,
  { start, tries, mayBeRedriven }: Delivery,
): string | undefined {
  if (job.enqueue === "failed") return "is delivered although its enqueue failed";
  if (tries < 1 || tries > job.attempts) return `has attempt ${tries} of ${job.attempts}`;
  if (previous?.acknowledgement?.result?.isDeleted) return "is delivered after its acknowledgement";
  const before = waitingAfter(job, previous);
  if (start < before.availableAt) return `is delivered ${before.availableAt - start} us early`;
  const isRestarted = before.isDead || tries <= before.tries;
  if (isRestarted && !mayBeRedriven) return "starts its attempts again without a redrive";
  const unseenCount = isRestarted ? before.leftCount + tries - 1 : tries - before.tries - 1;
  if (start < afterLeases(before, unseenCount)) return `skips attempts before ${start}`;
  return undefined;
}

function whyEndedWrongly(job: Job, delivery: Delivery): string | undefined {
  const { tries, until, release, acknowledgement } = delivery;
  if (release?.result && release.result.isDead !== (release.isGivingUp || tries === job.attempts)) {
    return `is ${
      release.result.isDead ? "dead" : "not dead"
    } after the release of attempt ${tries}`;
  }
  const result = acknowledgement?.result;
  if (result?.isDeleted === false && result.version < until) {
    return `is taken from its worker ${until - result.version} us before the lease ends`;
  }
  return undefined;
}

function waitingAfter(job: Job, delivery: Delivery | undefined): Waiting {
  if (delivery === undefined) {
    return { tries: 0, availableAt: job.notBefore, leftCount: job.attempts, isDead: false };
  }
  const { start, tries, until, release } = delivery;
  const leftCount = release?.isGivingUp ? 0 : job.attempts - tries;
  const availableAt = release === undefined
    ? until + (leftCount > 0 ? job.backoffMicros : 0)
    : release.result === undefined
    ? start + 1
    : Math.max(release.result.version, release.result.due);
  return { tries, availableAt, leftCount, isDead: release?.result?.isDead === true };
}

/** Returns the earliest version at which some further leases have expired. */
function afterLeases({ availableAt }: Waiting, count: number): number {
  return availableAt + count * leaseMsMin * 1_000;
}
