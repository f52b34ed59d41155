/**
 * Decides which jobs are due on an archive, in this order of priority:
 *
 * | Job               | Due                                                                     |
 * | ----------------- | ----------------------------------------------------------------------- |
 * | Base backup       | If the timeline has none, or the newest writes cannot be restored       |
 * | Verification      | Once for each backup                                                    |
 * | Expiry            | After a verification, or a change of the policy                         |
 * | Scheduled backup  | By the policy. A larger kind of backup also counts for the smaller ones |
 * | Log consolidation | Every hour, or after 32 MiB of log                                      |
 * | Drill             | By the policy                                                           |
 *
 * Earlier runs are known from the archive, and all times are cluster times. The schedule therefore survives a change of
 * archiver and a jump of the wall clock, and a job that was missed during a downtime runs once.
 *
 * @module
 */
import type { BackupPolicy } from "../../../sharding/backup/mod.ts";

/** Returns the first scheduled time after another, in milliseconds since the Unix epoch; undefined for never. */
export type NextTime = (afterMs: number) => number | undefined;

/** A backup policy with parsed schedules. A job without one runs only on request. */
export interface BackupSchedule extends Pick<BackupPolicy, "keepMs" | "keepFullCount"> {
  readonly full?: NextTime;
  readonly incremental?: NextTime;
  readonly differential?: NextTime;
  readonly drill?: NextTime;
  /** The read limit of a base backup; 0 for none. */
  readonly bytesPerSecond: number;
}

/** Kinds of backups, from the smallest to the largest. */
const backupKinds = ["incremental", "differential", "full"] as const;

/** The kinds of jobs, as named in metrics and logs. `gather` is log consolidation. */
export const jobKinds = [...backupKinds, "verify", "expire", "gather", "drill"] as const;

/** One of {@linkcode jobKinds}. */
export type JobKind = typeof jobKinds[number];

/** The state of a timeline, from which the due jobs follow. */
export interface ScheduleFacts {
  readonly nowMs: number;
  /** True if the newest archived writes can be restored. */
  readonly isProtected: boolean;
  /** The complete backups that are not known to be corrupt. */
  readonly backups: readonly {
    readonly kind: typeof backupKinds[number];
    readonly atMs: number;
    readonly isVerified: boolean;
  }[];
  /** True if a backup was verified, or the policy has changed, since the last expiry. */
  readonly isExpireDue: boolean;
  readonly consolidatedAtMs: number;
  /** The bytes of log uploaded since the last consolidation. */
  readonly unconsolidatedBytes: number;
  /** The last drill, if there was one. */
  readonly drilledAtMs: number | undefined;
}

/** The least time between a base backup and another that repairs a gap. A stale listing may hide the first. */
export const repairPauseMsMin = 120_000;

const hourMs = 3_600_000;
const unconsolidatedBytesMax = 32 * 1_048_576;

/** Tells whether a job takes a backup. */
export function isBackup(kind: JobKind): boolean {
  return backupKinds.some((backupKind) => backupKind === kind);
}

/** Returns the jobs that are due, the most urgent first. */
export function dueJobs(schedule: BackupSchedule, facts: ScheduleFacts): JobKind[] {
  const { nowMs, backups, consolidatedAtMs, unconsolidatedBytes } = facts;
  const lastBackupMs = (kinds: readonly string[]) =>
    Math.max(...backups.filter(({ kind }) => kinds.includes(kind)).map(({ atMs }) => atMs));
  const fullAtMs = lastBackupMs(["full"]);
  if (fullAtMs === -Infinity) return ["full"];
  const isDue = (next: NextTime | undefined, lastMs: number) =>
    (next?.(lastMs) ?? Infinity) <= nowMs;
  const due: JobKind[] = [];
  if (!facts.isProtected && nowMs - fullAtMs >= repairPauseMsMin) due.push("full");
  if (backups.some(({ isVerified }) => !isVerified)) due.push("verify");
  if (facts.isExpireDue) due.push("expire");
  const scheduled = backupKinds.findLast((kind, index) =>
    isDue(schedule[kind], lastBackupMs(backupKinds.slice(index)))
  );
  if (scheduled !== undefined) due.push(scheduled);
  const isLarge = unconsolidatedBytes >= unconsolidatedBytesMax;
  if (isLarge || nowMs - consolidatedAtMs >= hourMs) due.push("gather");
  if (isDue(schedule.drill, facts.drilledAtMs ?? fullAtMs)) due.push("drill");
  return due;
}
