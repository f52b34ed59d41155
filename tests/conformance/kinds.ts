/**
 * The kinds of stored things, and the state that a user can observe of each.
 *
 * @module
 */

/** A job in each of its states. `named` is a ready job with a given ID, and `moved` one that was moved by key. */
const jobKinds = [
  "delayed",
  "ready",
  "named",
  "moved",
  "running",
  "lastAttempt",
  "retrying",
  "dead",
] as const;

/** Every kind. A new one does not compile without a cell in every row of the table. */
export const kinds = ["plain", "expiring", "leased", "indexed", ...jobKinds, "lock"] as const;

export type Kind = typeof kinds[number];
export type JobKind = typeof jobKinds[number];
export type JobState = Exclude<JobKind, "named" | "moved">;

/** The type of the initial values, which an event chooses so that its operation applies to them. */
export type ValueForm = "document" | "number" | "u64";

/** What a user can observe of one stored thing. */
export interface State {
  /** The value, or a job's payload. Undefined if there is none. */
  readonly value: unknown;
  /** `original` is the expiry that it was created with, and `new` the one that an event sets. */
  readonly ttl: "none" | "original" | "new";
  /** The lease whose revocation deletes the key. */
  readonly lease: "none" | "original" | "new";
  /** The values under which an index finds the key, or `none` if no index covers it. */
  readonly index: "none" | readonly number[];
  /** The state of each copy of the job. */
  readonly job: readonly JobState[];
  /** True if another cluster runs the job. `job` is then its state after an adoption. */
  readonly isRemote: boolean;
  /** `held`: its last holder can renew it. `orphaned`: nobody can renew or acquire it. */
  readonly lock: "none" | "free" | "held" | "orphaned";
}

/** The value of the lock, as the client writes it. */
export const lockValue = "held by ada";

/** Why the retrying and the dead job have failed. */
export const failureReason = "it failed";

export function isJob(kind: Kind): kind is JobKind {
  return jobKinds.some((job) => job === kind);
}

/** Returns the state of a kind before any event. */
export function initialState(kind: Kind, form: ValueForm): State {
  const value = { document: { n: 5 }, number: 5, u64: 5n }[form];
  const plain: State = {
    value,
    ttl: "none",
    lease: "none",
    index: "none",
    job: [],
    isRemote: false,
    lock: "none",
  };
  const states: Record<Kind, State> = {
    plain,
    expiring: { ...plain, ttl: "original" },
    leased: { ...plain, lease: "original" },
    indexed: { ...plain, value: { n: 5 }, index: [5] },
    delayed: { ...plain, job: ["delayed"] },
    ready: { ...plain, job: ["ready"] },
    named: { ...plain, job: ["ready"] },
    moved: { ...plain, job: ["ready"] },
    running: { ...plain, job: ["running"] },
    lastAttempt: { ...plain, job: ["lastAttempt"] },
    retrying: { ...plain, job: ["retrying"] },
    dead: { ...plain, job: ["dead"] },
    lock: { ...plain, value: lockValue, ttl: "original", lock: "held" },
  };
  return states[kind];
}
