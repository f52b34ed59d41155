/**
 * The interface through which routes, monitoring and role changes use a node's archives.
 *
 * @module
 */
import type { JobState } from "../../../storage/env/mod.ts";
import type { ObjectStore } from "../../../storage/mod.ts";
import type { AdminOutcome, ArchiveState } from "../../../sharding/backup/mod.ts";
import type { PolicyView } from "./archive_policy.ts";
import type { PolicyChange } from "../policy/backup_policy.ts";
import type { ArchiveTarget } from "./archive_context.ts";
import type { JobKind } from "./schedule.ts";

/** The jobs that an operator can request from the archiver. */
export type ArchiveJobKind = "full" | "incremental" | "differential" | "drill";

/** A deadline on the monotonic clock. */
export interface Deadline {
  readonly deadlineMs: number;
}

export interface JobProgress {
  readonly doneBytes: number;
  /** 0 while it is unknown. */
  readonly totalBytes: number;
}

/** The runs of one kind of job since this node became the archiver. */
export interface JobCounts {
  readonly successCount: number;
  readonly failureCount: number;
  /** The end of the last successful run, in milliseconds since the Unix epoch. */
  readonly lastAtMs?: number;
  readonly lastTookMs?: number;
  readonly lastSizeBytes?: number;
}

/** The state of the jobs on a timeline. */
export interface JobStatistics {
  /** The running job. */
  readonly job: JobProgress & { readonly kind: string; readonly startedAtMs: number } | undefined;
  /** The time of the timeline's own last base backup. */
  readonly lastFullAtMs: number | undefined;
  readonly lastBackupAtMs: number | undefined;
  readonly lastDrill: {
    readonly atMs: number;
    readonly isPassed: boolean;
    readonly rpoMs: number;
    readonly rtoMs: number;
    readonly reason?: string;
  } | undefined;
  readonly jobs: Readonly<Record<JobKind, JobCounts>>;
  /** For the job monitor. `survey` is the listing of the archive, and `policy` fails for an unknown window. */
  readonly jobStates?: readonly (readonly [JobKind | "survey" | "policy", JobState])[];
}

/** A span of versions that the archiver has discarded. */
export interface ArchiveGap {
  readonly from: number;
  readonly to: number;
  readonly reason: string;
}

/** A phase of `log_shipping.ts`, or `waiting` while calls to the store fail. */
export type ArchivePhase = "watching" | "comparing" | "shipping" | "waiting";

/** The state of log shipping. The counts begin when this node becomes the archiver. */
export interface ShippingStatistics {
  readonly phase: ArchivePhase;
  /** Why nothing is being shipped; undefined in the phase `shipping`. */
  readonly waiting: string | undefined;
  /** For the job monitor. */
  readonly shippingJob?: JobState;
  /** True if the last upload can be restored. */
  readonly isProtected: boolean;
  /** The age of the newest restorable version, or 0 if nothing was written since. Undefined if there is none. */
  readonly rpoMs: number | undefined;
  /** An estimate of the bytes written since the last upload. */
  readonly backlogBytes: number;
  readonly shippedBytes: number;
  readonly shippedCount: number;
  readonly failedCount: number;
  readonly lastError: string | undefined;
  readonly gapCount: number;
  /** The latest gaps, oldest first. */
  readonly gaps: readonly ArchiveGap[];
}

/** All that an archiver knows about its archive. */
export interface ArchiveStatus extends ShippingStatistics, Partial<JobStatistics> {
  readonly state: ArchiveState;
}

/** The methods that only the archiver can serve throw the `ShardError` `not_archiver` on other nodes. */
export interface ArchiveAdmin {
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** Returns the replicated state of all archives of the cluster. */
  states(): readonly ArchiveState[];
  /** Returns the archives that this node can write to. A promotion can add one, so callers must not keep the list. */
  targets(): readonly ArchiveTarget[];
  /** Returns the store of one of `targets`. */
  store(target: string): ObjectStore | undefined;
  /** Returns undefined unless this node is the archiver. */
  status(target: string): ArchiveStatus | undefined;
  /** Resolves once each of `targets` has an archiver, or at the deadline. */
  claimed(options: Deadline): Promise<void>;

  /**
   * Runs a job, or joins a running one of the same kind. After a restart, it waits until the timeline is verified.
   *
   * @throws {ShardError} `overloaded` if it cannot be verified. @throws {ArchiveError}
   */
  run(
    target: string,
    kind: ArchiveJobKind,
    onProgress?: (progress: JobProgress) => void,
  ): Promise<object>;
  /** Waits until every acknowledged write and `version` are archived. Returns a version that includes them. */
  archived(target: string, options: Deadline & { readonly version?: number }): Promise<number>;
  /** Returns the backup policy, or the one that `change` would lead to. */
  policy(
    target: string,
    options: Deadline & { readonly change?: PolicyChange },
  ): Promise<PolicyView>;
  changePolicy(target: string, change: PolicyChange, options: Deadline): Promise<void>;
  /**
   * Makes the cluster stop expecting an archive and keeping versions for it. Its objects stay. Refuses with `in_use`
   * while a node has it as `--archive` and writes to it.
   */
  forget(target: string, options: Deadline): Promise<AdminOutcome>;

  /** Returns this node's `--archive`, or else the followed archive. Opens no connection. */
  targetsAfterPromotion(followedUrl: string): Promise<readonly ArchiveTarget[]>;
  /** Says what a promotion would change about backups, given this node's flags. @throws {ArchiveError} */
  policyWarnings(
    followed: { readonly url: string; readonly timeline?: string },
  ): Promise<readonly string[]>;
  /** Adopts the followed archive unless this node has `--archive`. Idempotent. Returns the new timeline's targets. */
  prepareForPromotion(followedUrl: string, options: Deadline): Promise<readonly string[]>;
}
