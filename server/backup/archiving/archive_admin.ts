/**
 * The status and the job progress that a node's archives report to routes and monitoring.
 *
 * @module
 */
import type { ObjectDamage, Span } from "../../../storage/mod.ts";
import type { JobState } from "../../../storage/env/mod.ts";
import type { ArchiveState } from "../../../sharding/backup/mod.ts";
import type { JobKind } from "./schedule.ts";

/** The jobs that an operator can request from the archiver. */
export type ArchiveJobKind = "full" | "incremental" | "differential" | "drill";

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

/** The report of a drill. On disk since format 1. */
export interface DrillReport {
  readonly version: number;
  /** The time at which the drill ended, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** True if the restored state equals the cluster's. */
  readonly isPassed: boolean;
  /** The time until the version was archived. */
  readonly rpoMs: number;
  /** Time that the restore took. */
  readonly rtoMs: number;
  /** The number of keys in the cluster at `version`. */
  readonly keyCount: number;
  /** Why the drill has failed. */
  readonly reason?: string;
  /** The warnings of the restore, if any. */
  readonly warnings?: readonly string[];
}

/** The state of the jobs on a timeline. */
export interface JobStatistics {
  /** The running job. */
  readonly job: JobProgress & { readonly kind: string; readonly startedAtMs: number } | undefined;
  /** The error after which a job waits to try again. */
  readonly jobError: string | undefined;
  /** The time of the timeline's own last base backup. */
  readonly lastFullAtMs: number | undefined;
  /** The time for which a scheduled full backup has been due, or 0. */
  readonly fullOverdueMs: number;
  readonly lastBackupAtMs: number | undefined;
  readonly lastDrill: Omit<DrillReport, "version" | "keyCount"> | undefined;
  readonly jobs: Readonly<Record<JobKind, JobCounts>>;
  /** For the job monitor. `survey` is the listing of the archive, and `policy` fails for an unknown window. */
  readonly jobStates?: readonly (readonly [JobKind | "survey" | "policy", JobState])[];
}

/** A span of versions that the archiver has discarded. */
export interface ArchiveGap extends Span {
  readonly reason: string;
}

/** A phase of `log_shipping.ts`, or `waiting` while calls to the store fail. */
export type ArchivePhase = "watching" | "comparing" | "shipping" | "waiting";

/** The state of log shipping. The counts begin when this node becomes the archiver. */
export interface ShippingStatistics {
  readonly phase: ArchivePhase;
  /** Why nothing is being shipped; undefined in the phase `shipping`. */
  readonly waiting: string | undefined;
  /** The state of the job `log_shipping`, for the job monitor. */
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
  readonly gapCount: number;
  /** The latest gaps, oldest first. */
  readonly gaps: readonly ArchiveGap[];
}

/** The verdict on the recovery window (`recovery_window.ts`). */
export interface WindowVerdict {
  /**
   * `restorable`: a restore to any version in `spans` is exact, unless there is damage that nothing has read yet.
   * `none`: there is no full backup yet. `unknown`: the archive has not been listed, or cannot be reached.
   */
  readonly state: "restorable" | "threatened" | "none" | "unknown";
  /** The versions that are not known to be lost, oldest first. */
  readonly spans: readonly Span[];
  readonly threats: readonly string[];
  readonly damaged: readonly ObjectDamage[];
}

/** All that an archiver knows about its archive. */
export interface ArchiveStatus extends ShippingStatistics, Partial<JobStatistics> {
  readonly state: ArchiveState;
  readonly window?: WindowVerdict;
}
