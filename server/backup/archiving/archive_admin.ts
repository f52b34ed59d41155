/**
 * The archives of a cluster, as the server sees them on one node.
 *
 * @module
 */
import type { JobState } from "../../../storage/env/mod.ts";
import type { ObjectStore } from "../../../storage/mod.ts";
import type { AdminOutcome, ArchiveState } from "../../../sharding/backup/mod.ts";
import type { ArchiveTarget } from "./archive_context.ts";
import type { JobKind } from "./schedule.ts";

/** Jobs that an operator can ask for. */
export type ArchiveJobKind = "full" | "incremental" | "differential" | "drill";

/** Progress of a job. */
export interface JobProgress {
  readonly doneBytes: number;
  /** 0 while it is not known. */
  readonly totalBytes: number;
}

/** Counts of the jobs of one kind, since this node became the archiver, and figures of the last one that was done. */
export interface JobCounts {
  readonly successCount: number;
  readonly failureCount: number;
  /** Wall clock at its end, in milliseconds since the Unix epoch. */
  readonly lastAtMs: number | undefined;
  readonly lastTookMs: number | undefined;
  readonly lastSizeBytes: number | undefined;
}

/** Figures of the jobs on an archive. */
export interface JobStatistics {
  /** The one that runs now. */
  readonly job: JobProgress & { readonly kind: string; readonly startedAtMs: number } | undefined;
  readonly lastFullAtMs: number | undefined;
  readonly lastBackupAtMs: number | undefined;
  /** The newest version that can be restored, if the log goes on beyond it; 0 for none. */
  readonly brokenAt: number | undefined;
  readonly lastDrill: {
    readonly atMs: number;
    readonly isPassed: boolean;
    readonly rpoMs: number;
    readonly rtoMs: number;
    readonly reason?: string;
  } | undefined;
  readonly jobs: Readonly<Record<JobKind, JobCounts>>;
  /** `survey` is the listing by which the schedule finds the next job. */
  readonly jobStates?: readonly (readonly [JobKind | "survey", JobState])[];
}

/** Versions that no archive will ever have. */
export interface ArchiveGap {
  readonly from: number;
  readonly to: number;
  readonly reason: string;
}

/**
 * The present work of an archiver:
 *
 *  - `watching`: all nodes were down, so it looks for another cluster on copies of the disks;
 *  - `comparing`: it compares the end of the archive with the cluster;
 *  - `shipping`: the log goes out;
 *  - `waiting`: the store does not answer, or refuses.
 */
export type ArchivePhase = "watching" | "comparing" | "shipping" | "waiting";

/** Figures of the log on its way into an archive. The counts are since this node became the archiver. */
export interface ShippingStatistics {
  readonly phase: ArchivePhase;
  /** The reason why nothing is shipped now; undefined while the log goes out. */
  readonly waiting: string | undefined;
  /** A full backup, and the log behind it, lead to the newest piece. */
  readonly isProtected: boolean;
  /** Age of the newest moment that can be restored; 0 if nothing was written since. Undefined without one. */
  readonly rpoMs: number | undefined;
  /** Bytes written since the last piece, as far as this node has seen. */
  readonly backlogBytes: number;
  readonly shippedBytes: number;
  readonly shippedCount: number;
  readonly failedCount: number;
  readonly lastError: string | undefined;
  readonly gapCount: number;
  /** The last ones, newest last. */
  readonly gaps: readonly ArchiveGap[];
}

/** All figures of an archive, on its archiver. */
export interface ArchiveStatus extends ShippingStatistics, Partial<JobStatistics> {
  readonly state: ArchiveState;
}

/** The server's access to the archives. */
export interface ArchiveAdmin {
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** Returns the replicated state of all archives, on every node. `archiverId` says whom to ask for more. */
  states(): readonly ArchiveState[];
  /** Returns the archives that this node uses now. */
  targets(): readonly ArchiveTarget[];
  /** Returns the archives that this node would use after a promotion. */
  targetsAfterPromotion(
    followedUrl: string,
  ): Promise<readonly Pick<ArchiveTarget, "target" | "url" | "store">[]>;
  /** Says what this node's flags would change about backups after a promotion. */
  policyWarnings(
    followed: { readonly url: string; readonly timeline: string },
  ): Promise<readonly string[]>;
  /** Returns the figures of an archive that this node works for; undefined on all others. */
  status(target: string): ArchiveStatus | undefined;
  /** Returns the store of an archive that this node may work for. */
  store(target: string): ObjectStore | undefined;
  /** Resolves once each archive that this node may work for has an archiver, or at the deadline. */
  claimed(options: { readonly deadlineMs: number }): Promise<void>;
  /**
   * Runs a job. If one of its kind runs already, its result counts. After a start it waits until the archive is
   * compared with the cluster.
   *
   * @throws {ShardError} `not_archiver`; `overloaded` if it cannot be compared. @throws {ArchiveError}
   */
  run(
    target: string,
    kind: ArchiveJobKind,
    onProgress?: (progress: JobProgress) => void,
  ): Promise<object>;
  /**
   * Resolves with a version once all up to it is in the archive: each write that was answered, and `version`.
   *
   * @throws {ShardError} `not_archiver`, `deadline_exceeded`, `stopped`.
   */
  archived(
    target: string,
    options: { readonly version?: number; readonly deadlineMs: number },
  ): Promise<number>;
  /**
   * Forgets an archive to which nobody ships any more, so that it keeps no old versions. Refuses with `in_use`
   * while a node works for it. Its objects stay. @throws {ShardError}
   */
  forget(target: string, options: { readonly deadlineMs: number }): Promise<AdminOutcome>;
}
