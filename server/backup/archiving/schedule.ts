/**
 * The schedule of an archive: the job that is due next.
 *
 * | job                                  | due                                                                  |
 * | ------------------------------------ | -------------------------------------------------------------------- |
 * | full backup                          | while none leads to now, see `archive_jobs.ts`; by its schedule      |
 * | reading back                         | once for each backup                                                 |
 * | `expire`                             | after that                                                           |
 * | incremental and differential backups | by their schedules; a larger backup takes the place of a smaller one |
 * | gathering                            | each hour, or once the log has grown by 32 MiB                       |
 * | drill                                | by its schedule                                                      |
 *
 * Earlier jobs are known from the archive, and the time is that of versions. So the schedule moves with the
 * archiver, no jump of a clock disturbs it, and what was due while all nodes were down runs once.
 *
 * @module
 */

/** Returns the first due time after a moment, in milliseconds since the Unix epoch; undefined for never. */
export type NextTime = (afterMs: number) => number | undefined;

/** The schedule of an archive. A job without a time runs by hand only. */
export interface BackupSchedule {
  readonly full?: NextTime;
  readonly incremental?: NextTime;
  readonly differential?: NextTime;
  readonly drill?: NextTime;
  /** The span before the newest moment in the archive that can always be restored. */
  readonly keepMs: number;
  /** Full backups that are kept at least. */
  readonly keepFullCount: number;
  /** Bytes that a full backup reads a second at most; 0 for no limit. */
  readonly bytesPerSecond: number;
}

/** Kinds of backups, from the smallest to the largest. */
const backupKinds = ["incremental", "differential", "full"] as const;

/** Jobs on an archive. `verify` reads a backup back. */
export const jobKinds = [...backupKinds, "verify", "expire", "gather", "drill"] as const;

/** One of {@linkcode jobKinds}. */
export type JobKind = typeof jobKinds[number];

/** Facts by which the next job is chosen. Times are those of versions, in milliseconds. */
export interface ScheduleFacts {
  readonly nowMs: number;
  /** A full backup, and the log behind it, lead to now. */
  readonly isProtected: boolean;
  /** Those that can be used. */
  readonly backups: readonly {
    readonly kind: typeof backupKinds[number];
    readonly atMs: number;
    readonly isVerified: boolean;
  }[];
  /** A backup was read back, and nothing has expired since. */
  readonly isExpireDue: boolean;
  readonly consolidatedAtMs: number;
  /** Bytes of the log that were put since. */
  readonly unconsolidatedBytes: number;
  /** The last drill, if there was one. */
  readonly drilledAtMs: number | undefined;
}

/** Least time from a full backup to one behind a gap. An old listing may hide the first for a minute. */
export const gapPauseMsMin = 120_000;

const hourMs = 3_600_000;
const gatheredBytesMax = 32 * 1_048_576;

/** Returns the jobs that are due, the first one first. */
export function dueJobs(schedule: BackupSchedule, facts: ScheduleFacts): JobKind[] {
  const { nowMs, backups, consolidatedAtMs, unconsolidatedBytes } = facts;
  const lastOf = (kinds: readonly string[]) =>
    Math.max(...backups.filter(({ kind }) => kinds.includes(kind)).map(({ atMs }) => atMs));
  const fullAtMs = lastOf(["full"]);
  if (fullAtMs === -Infinity) return ["full"];
  const isDue = (next: NextTime | undefined, lastMs: number) =>
    (next?.(lastMs) ?? Infinity) <= nowMs;
  const due: JobKind[] = [];
  if (!facts.isProtected && nowMs - fullAtMs >= gapPauseMsMin) due.push("full");
  if (backups.some(({ isVerified }) => !isVerified)) due.push("verify");
  if (facts.isExpireDue) due.push("expire");
  const scheduled = backupKinds.findLast((kind, place) =>
    isDue(schedule[kind], lastOf(backupKinds.slice(place)))
  );
  if (scheduled !== undefined) due.push(scheduled);
  const isLarge = unconsolidatedBytes >= gatheredBytesMax;
  if (isLarge || nowMs - consolidatedAtMs >= hourMs) due.push("gather");
  if (isDue(schedule.drill, facts.drilledAtMs ?? fullAtMs)) due.push("drill");
  return due;
}
