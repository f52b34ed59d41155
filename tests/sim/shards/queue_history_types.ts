/**
 * What the clients of a queue record for its checkers, `queue_history.ts` and `queue_history_ids.ts`.
 *
 * Times are versions that the API has reported, except in a `Span`. Neither depends on the clock of a node.
 *
 * @module
 */

/** All that clients know of one queue. */
export interface QueueHistory {
  readonly jobs: Job[];
  readonly lookups: Lookup[];
  readonly cancellations: Cancellation[];
  readonly purges: Purge[];
  /** When the first redrive was sent. */
  redrivenAtMs?: number;
}

/** The simulated times of a request and of its response. Without a response, it may take effect at any later time. */
export interface Span {
  readonly sentAtMs: number;
  doneAtMs?: number;
}

/** One enqueued payload. Several may have the same given ID. */
export interface Job extends Span {
  readonly name: string;
  readonly attempts: number;
  readonly backoffMicros: number;
  /** The given ID, and every other one that a response has reported. */
  readonly jobIds: string[];
  /** `duplicate` stands for `added: false`. */
  enqueue: "committed" | "duplicate" | "failed" | "unknown";
  /** The version of a committed enqueue, if its response has reported a job ID. */
  addedAt?: number;
  /** No delivery starts before this version. */
  notBefore: number;
  /** In any order. */
  readonly deliveries: Delivery[];
  /** The versions from which it was listed as available in the dead-letter queue. */
  readonly deaths: number[];
}

/** One lease of a job. */
export interface Delivery {
  /** When its take was sent. */
  readonly sentAtMs: number;
  readonly start: number;
  readonly tries: number;
  /** False if no redrive had been sent to its queue yet. */
  readonly mayBeRedriven: boolean;
  /** The end of the lease, after its last confirmed extension. */
  until: number;
  /** The version of an extension that came after the lease had expired. */
  resumedAt?: number;
  /** Set once a release was sent. Without a result, its outcome is unknown. */
  release?: {
    readonly kind: "failed" | "dead" | "interrupted";
    result?: Done & { readonly due: number; readonly isDead: boolean };
  };
  /** Set once an acknowledgement without an effect was sent. */
  acknowledgement?: { result?: Done & { readonly isDeleted: boolean } };
  readonly commits: Commit[];
  /** Set if its worker looked the job up just before it finished: whether it was shown as running under its `id`. */
  isShownRunning?: boolean;
}

/** A write that was confirmed. */
export interface Done {
  readonly version: number;
  readonly doneAtMs: number;
}

/** A transaction that acknowledges a delivery, and increments a key that nothing else writes. */
export interface Commit {
  readonly key: string;
  /** Set if it names an `id` that an extension has replaced. */
  readonly isStale: boolean;
  outcome: Done | "refused" | "unknown";
  /** The value of its key at the end of the run. */
  effectCount?: number;
}

/** A lookup that had a response. */
export interface Lookup extends Required<Span> {
  readonly jobId: string;
  /** Undefined for 404. */
  readonly name: string | undefined;
}

/** A request to cancel a job. */
export interface Cancellation extends Span {
  readonly jobId: string;
  /** The version, if it has cancelled a job. */
  outcome: number | "not found" | "unknown";
}

/** Bounds of the number of jobs that a purge has removed. */
export interface Purge {
  countMin: number;
  countMax: number;
}
