/**
 * The jobs on an archive, one at a time: those of the schedule (`schedule.ts`), and those that an operator asks for.
 *
 * A failed job is retried with exponential backoff. The first failure in a row is an event.
 *
 * The archive is surveyed after each job, and each hour. If no way leads to the end of its log, the store has lost
 * something: then the cluster is not protected, and a full backup is due.
 *
 * A full backup behind a gap keeps a pause of two minutes from the last one. Each doubles that pause, up to an hour,
 * until two hours pass without one.
 *
 * @module
 */
import { isolateInvariants, type JobState, JobTracker } from "../../../storage/env/mod.ts";
import {
  type Backup,
  expireTimelines,
  type ListedBackup,
  LogConsolidator,
  readInventory,
  takeIncrementalBackup,
  type TimelineInventory,
  verifyBackup,
} from "../../../storage/mod.ts";
import {
  archivedDeclarations,
  type EventText,
  pause,
  ShardError,
} from "../../../sharding/backup/mod.ts";
import type { JobCounts, JobProgress, JobStatistics } from "./archive_admin.ts";
import { timeOf } from "../archive_event.ts";
import type { ArchiveContext } from "./archive_context.ts";
import { drill, type DrillReport, lastDrill } from "./drill.ts";
import { type BackupOutcome, takeBaseBackup } from "./base_backup.ts";
import { type BackupSchedule, dueJobs, gapPauseMsMin, type JobKind, jobKinds } from "./schedule.ts";
import { isOperationalError, withArchiveErrors } from "../scratch_job.ts";

const lookMs = 60_000;
const failedLookMs = 5_000;
const retryMsMax = 3_600_000;
/** In a store that damages all, one full backup would follow the other. */
const fullRestMs = 1_800_000;
const gapPauseMsMax = 3_600_000;
/** Others may change the archive too. */
const surveyMsMax = 3_600_000;
/** Time for which a listing may be old. */
const staleMsMax = 60_000;

/** A job that waits or runs. */
interface Asked {
  readonly result: Promise<object>;
  readonly listeners: ((progress: JobProgress) => void)[];
}

/** Backups and drills as the archive shows them. */
interface Survey {
  readonly atMs: number;
  readonly backups: readonly ListedBackup[];
  readonly lastDrill: DrillReport | undefined;
}

/** A version from which no way leads on, though the log does. */
interface Break {
  readonly version: number;
  readonly seenAtMs: number;
  /** It was seen for so long that no old listing is the reason. */
  isSure: boolean;
}

/** Runs the jobs of one archive while this node is its archiver. */
export class ArchiveJobs {
  readonly #work: ArchiveContext;
  readonly #schedule: BackupSchedule;
  readonly #gatherer: LogConsolidator;
  readonly #manifests = new Map<string, Backup>();
  readonly #asked = new Map<JobKind, Asked>();
  /** The last pause of jobs that have failed since they were last done. */
  readonly #failing = new Map<JobKind, number>();
  /** Why the last job of a kind failed, or what damage it found. */
  readonly #failures = new Map<JobKind, string>();
  readonly #surveying = new JobTracker();
  readonly #counts: Record<JobKind, JobCounts>;
  /** Jobs that are not begun before a time. */
  readonly #resting = new Map<JobKind, number>();
  /** Backups that were read back and found damaged, and pieces of the log in words. */
  readonly #damaged = new Set<string>();
  /** Resolves once the job before is over, however it ended. */
  #last: Promise<unknown> = Promise.resolve();
  #following: Promise<void> | undefined;
  #survey: Survey | undefined;
  /** A job has changed the archive since the survey. */
  #isChanged = true;
  #running: JobStatistics["job"];
  #isExpireDue = true;
  /** The log behind the last full backup was found damaged. */
  #isLogDamaged = false;
  /** At the last look for a job there was a full backup, and none led to now. */
  #isBehindGap = false;
  #break: Break | undefined;
  /** End of the last full backup, on the monotonic clock. */
  #fullEndMs = -Infinity;
  /** The last full backup behind a gap, and the pause before the next one. */
  #gap = { filledAtMs: -Infinity, pauseMs: gapPauseMsMin };
  #gathered = { atMs: 0, shippedBytes: 0 };

  /** @param consolidatedSizeBytesMax Lowers the size of merged log segments, on a node with little memory. */
  constructor(work: ArchiveContext, schedule: BackupSchedule, consolidatedSizeBytesMax?: number) {
    this.#work = work;
    this.#schedule = schedule;
    this.#gatherer = new LogConsolidator({ ...work, sizeBytesMax: consolidatedSizeBytesMax });
    const none: JobCounts = {
      successCount: 0,
      failureCount: 0,
      lastAtMs: undefined,
      lastTookMs: undefined,
      lastSizeBytes: undefined,
    };
    const counts = jobKinds.map((kind) => [kind, none]);
    this.#counts = Object.fromEntries(counts) as Record<JobKind, JobCounts>;
  }

  /** Figures for status and metrics. */
  get statistics(): JobStatistics {
    const { backups = [], lastDrill } = this.#survey ?? {};
    const usable = backups.filter(({ flaw }) => flaw === undefined);
    const lastOf = (found: readonly ListedBackup[]) => {
      const last = found.at(-1);
      return last && last.segment.to / 1_000;
    };
    return {
      job: this.#running,
      lastFullAtMs: lastOf(usable.filter(({ kind }) => kind === "full")),
      lastBackupAtMs: lastOf(usable),
      brokenAt: this.#break?.isSure === true ? this.#break.version : undefined,
      lastDrill,
      jobs: this.#counts,
      jobStates: [
        ["survey", this.#surveying],
        ...jobKinds.map((kind) => [kind, this.#stateOf(kind)] as const),
      ],
    };
  }

  #stateOf(kind: JobKind): JobState {
    const running = this.#running;
    const position = running?.kind === kind
      ? `${running.startedAtMs} ${running.doneBytes}`
      : undefined;
    const damage = kind === "gather" && this.#isLogDamaged
      ? "an archive segment is corrupt, so a full backup is due"
      : undefined;
    return { failure: this.#failures.get(kind) ?? damage, position };
  }

  /** Follows the schedule from now on. */
  start(): void {
    this.#following ??= this.#follow();
  }

  /** Resolves once nothing runs. The signal of the work must be aborted before. */
  async stop(): Promise<void> {
    await this.#following;
    await this.#last;
  }

  /** Runs a job after those before it. If one of its kind waits or runs already, its result counts. */
  run(kind: JobKind, onProgress?: (progress: JobProgress) => void): Promise<object> {
    let asked = this.#asked.get(kind);
    if (asked === undefined) {
      const listeners: Asked["listeners"] = [];
      const result = this.#last.then(() => this.#run(kind, listeners));
      this.#last = result.catch(() => {});
      asked = { result, listeners };
      this.#asked.set(kind, asked);
    }
    if (onProgress !== undefined) asked.listeners.push(onProgress);
    return asked.result;
  }

  /** Rejects for a bug only. */
  async #follow(): Promise<void> {
    const { signal, clock } = this.#work;
    while (!signal.aborted) {
      let pauseMs = lookMs;
      try {
        const startedMs = clock.monotonicMs();
        const kind = await this.#surveying.track(this.#next());
        if (kind !== undefined) {
          await this.run(kind);
          continue;
        }
        for (const failed of this.#failing.keys()) {
          const waitMs = (this.#resting.get(failed) ?? 0) - startedMs;
          if (waitMs > 0) pauseMs = Math.min(pauseMs, Math.ceil(waitMs));
        }
      } catch (error) {
        // The failure of a job was counted and told.
        this.#bear(error);
        pauseMs = failedLookMs;
      }
      await pause(pauseMs, { clock, signal });
    }
  }

  /** The time of versions. It asks for none: a cluster in which nobody writes would log that. */
  get #nowMs(): number {
    return this.#work.replica.versionNow / 1_000;
  }

  /** Returns the job that is due; undefined if none is. @throws {ArchiveError} @throws {ShardError} */
  async #next(): Promise<JobKind | undefined> {
    const { shippedBytes, clock } = this.#work;
    const nowMs = this.#nowMs;
    const { backups, lastDrill } = await this.#look(nowMs);
    if (this.#gathered.atMs === 0) this.#gathered = { atMs: nowMs, shippedBytes };
    const isProtected = !this.#isLogDamaged && this.#break?.isSure !== true &&
      await this.#work.isProtected();
    const usable = backups.filter((backup) => this.#isUsable(backup));
    const due = dueJobs(this.#schedule, {
      nowMs,
      isProtected,
      backups: usable
        .map(({ kind, segment, isVerified }) => ({ kind, atMs: segment.to / 1_000, isVerified })),
      isExpireDue: this.#isExpireDue,
      consolidatedAtMs: this.#gathered.atMs,
      unconsolidatedBytes: shippedBytes - this.#gathered.shippedBytes,
      drilledAtMs: lastDrill && lastDrill.version / 1_000,
    });
    this.#isBehindGap = !isProtected && usable.some(({ kind }) => kind === "full");
    return due.find((kind) =>
      kind === "full" && this.#isBehindGap && !this.#failing.has(kind)
        ? clock.monotonicMs() - this.#fullEndMs >= this.#gapPauseMs
        : (this.#resting.get(kind) ?? 0) <= clock.monotonicMs()
    );
  }

  /** Time from a full backup to the next one behind a gap. */
  get #gapPauseMs(): number {
    const { filledAtMs, pauseMs } = this.#gap;
    const isCalm = this.#work.clock.monotonicMs() - filledAtMs >= 2 * gapPauseMsMax;
    return isCalm ? gapPauseMsMin : pauseMs;
  }

  /** Returns a survey of the archive: a new one after each job, each hour, and behind a break. @throws {ArchiveError} */
  async #look(nowMs: number): Promise<Survey> {
    const { store, folder } = this.#work;
    const known = this.#survey;
    const hasFailed = this.#surveying.failure !== undefined;
    const isOpen = this.#isChanged || hasFailed || this.#break !== undefined;
    if (known !== undefined && !isOpen && nowMs - known.atMs < surveyMsMax) return known;
    this.#isChanged = false;
    const pasts = await readInventory(store, {
      prefix: folder,
      manifests: this.#manifests,
      damaged: this.#damaged,
    });
    const timeline = pasts.find((timeline) => timeline.folder === folder);
    await this.#noteBreak(timeline);
    const { backups = [] } = timeline ?? {};
    const survey = { atMs: nowMs, backups, lastDrill: await lastDrill(this.#work) };
    this.#survey = survey;
    return survey;
  }

  /** Notes where the way through the archive ends, if that is before the end of the log. @throws {ArchiveError} */
  async #noteBreak(timeline: TimelineInventory | undefined): Promise<void> {
    const version = timeline?.restorableSpans.at(-1)?.to ?? 0;
    const nowMs = this.#work.clock.monotonicMs();
    const known = this.#break;
    if (version >= (timeline?.logEnd ?? 0)) {
      this.#break = undefined;
    } else if (known?.version !== version) {
      this.#break = { version, seenAtMs: nowMs, isSure: false };
    } else if (!known.isSure && nowMs - known.seenAtMs >= staleMsMax) {
      known.isSure = true;
      // A gap that the cluster has made itself was told then.
      if (version === 0 || !await this.#work.isProtected()) return;
      const reason = `part of the archive is missing: nothing after ${
        timeOf(version)
      } can be restored`;
      this.#tell("backup_failed", reason);
    }
  }

  #isUsable({ flaw, name }: ListedBackup): boolean {
    return flaw === undefined && !this.#damaged.has(name);
  }

  async #run(kind: JobKind, listeners: Asked["listeners"]): Promise<object> {
    const { clock, logger, signal } = this.#work;
    const startedMs = clock.monotonicMs();
    const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
    const onProgress = (progress: JobProgress) => {
      this.#running = { kind, startedAtMs, ...progress };
      for (const listener of listeners) listener(progress);
    };
    onProgress({ doneBytes: 0, totalBytes: 0 });
    const counts = this.#counts[kind];
    try {
      signal.throwIfAborted();
      const job = () => this.#carryOut(kind, onProgress);
      // A full backup flushes the node's own trees and pins their tables.
      const result = await (kind === "full" ? job() : withArchiveErrors(job, signal));
      const lastTookMs = Math.round(clock.monotonicMs() - startedMs);
      this.#counts[kind] = {
        ...counts,
        successCount: counts.successCount + 1,
        lastAtMs: Math.floor(clock.wallMicros() / 1_000),
        lastTookMs,
        lastSizeBytes: "sizeBytes" in result ? Number(result.sizeBytes) : undefined,
      };
      this.#failing.delete(kind);
      if (kind !== "verify") this.#failures.delete(kind);
      this.#resting.set(kind, clock.monotonicMs() + (kind === "full" ? fullRestMs : lookMs));
      logger.log("info", "archive_job_done", { kind, tookMs: lastTookMs });
      return result;
    } catch (error) {
      if (!signal.aborted) this.#failed(kind, error);
      throw error;
    } finally {
      this.#running = undefined;
      this.#isChanged = true;
      this.#asked.delete(kind);
    }
  }

  #failed(kind: JobKind, error: unknown): void {
    const { clock, logger } = this.#work;
    const reason = error instanceof Error ? error.message : String(error);
    const counts = this.#counts[kind];
    this.#counts[kind] = { ...counts, failureCount: counts.failureCount + 1 };
    const before = this.#failing.get(kind);
    // An election or a shard move is over within seconds.
    const firstPauseMs = error instanceof ShardError ? failedLookMs : lookMs;
    const pauseMs = before === undefined ? firstPauseMs : Math.min(before * 2, retryMsMax);
    this.#failing.set(kind, pauseMs);
    this.#failures.set(kind, reason);
    this.#resting.set(kind, clock.monotonicMs() + pauseMs);
    logger.log("warn", "archive_job_failed", { kind, reason });
    if (before === undefined) this.#tell("backup_failed", `${titles[kind]}: ${reason}`);
  }

  async #carryOut(kind: JobKind, onProgress: (progress: JobProgress) => void): Promise<object> {
    const work = this.#work;
    switch (kind) {
      case "full":
        return await this.#backUpFull(onProgress);
      case "incremental":
      case "differential":
        return await this.#backUpNewer(kind, onProgress);
      case "verify":
        return await this.#verify(onProgress);
      case "expire": {
        const { keepMs, keepFullCount } = this.#schedule;
        const timeline = work.folder.slice(0, -1);
        const expired = await isolateInvariants(() =>
          expireTimelines({ ...work, timeline, keepMs, keepFullCount })
        );
        this.#isExpireDue = false;
        return expired;
      }
      case "gather": {
        const { shippedBytes } = work;
        const atMs = this.#nowMs;
        const { position } = work.state();
        const gathered = await isolateInvariants(() =>
          this.#gatherer.run({ position, signal: work.signal })
        );
        this.#gathered = { atMs, shippedBytes };
        for (const what of gathered.damaged) this.#noteDamage(what);
        return gathered;
      }
      case "drill": {
        const report = await drill(work, onProgress);
        const { isPassed, rpoMs, rtoMs, reason } = report;
        const statistics = [
          `${report.keyCount} keys, RPO ${rpoMs} ms, RTO ${rtoMs} ms`,
          ...report.warnings ?? [],
        ].join("; ");
        if (isPassed) this.#tell("drill", `the test restore passed: ${statistics}`);
        else this.#tell("drill_failed", `the test restore failed: ${reason}`);
        return report;
      }
    }
  }

  async #backUpFull(onProgress: (progress: JobProgress) => void): Promise<BackupOutcome> {
    const { bytesPerSecond } = this.#schedule;
    const pauseMs = Math.min(2 * this.#gapPauseMs, gapPauseMsMax);
    const made = await takeBaseBackup(this.#work, { bytesPerSecond, onProgress });
    this.#fullEndMs = this.#work.clock.monotonicMs();
    if (this.#isBehindGap) this.#gap = { filledAtMs: this.#fullEndMs, pauseMs };
    this.#isLogDamaged = false;
    this.#break = undefined;
    // It covers what they would have, and one that an operator requested is not retried.
    this.#failures.delete("incremental");
    this.#failures.delete("differential");
    // So that the status tells of it at once.
    await this.#work.isProtected().catch((error) => this.#bear(error));
    return made;
  }

  /** Has a full backup made behind a piece of the log that cannot be read. */
  #noteDamage(what: string): void {
    if (this.#damaged.has(what)) return;
    this.#damaged.add(what);
    this.#isLogDamaged = true;
    this.#tell("backup_failed", `an archive segment is corrupt: ${what}`);
  }

  /** Makes a backup out of the archive; a full one of the cluster where that is not possible or no smaller. */
  async #backUpNewer(
    kind: "incremental" | "differential",
    onProgress: (progress: JobProgress) => void,
  ): Promise<object> {
    const work = this.#work;
    const startedMs = work.clock.monotonicMs();
    // All that was written until it was asked for is in it.
    await work.archived(await work.currentVersion());
    const { position } = work.state();
    const job = work.random.below(2 ** 32).toString(16).padStart(8, "0");
    const made = await isolateInvariants(() =>
      takeIncrementalBackup({
        ...work,
        kind,
        job,
        position,
        onProgress: ({ readBytes, totalBytes }) => onProgress({ doneBytes: readBytes, totalBytes }),
      })
    );
    if (made === undefined) return { kind, from: position, to: position, sizeBytes: 0, tookMs: 0 };
    if (made.fallbackReason !== undefined) {
      work.logger.log("info", "full_backup_instead", { kind, reason: made.fallbackReason });
      return { ...await this.#backUpFull(onProgress), reason: made.fallbackReason };
    }
    const { segment: { from, to }, sizeBytes } = made;
    const tookMs = Math.round(work.clock.monotonicMs() - startedMs);
    return { kind, from, to, sizeBytes, tookMs };
  }

  /** Reads the newest backup that nobody has read yet. */
  async #verify(onProgress: (progress: JobProgress) => void): Promise<object> {
    const { clock, store, scratch, signal } = this.#work;
    const { backups } = await this.#look(this.#nowMs);
    const backup = backups.findLast((backup) => this.#isUsable(backup) && !backup.isVerified);
    if (backup === undefined) {
      this.#failures.delete("verify");
      return {};
    }
    const { segment, name, sizeBytes: totalBytes } = backup;
    let doneBytes = 0;
    const onBytes = (sizeBytes: number) => {
      doneBytes += sizeBytes;
      onProgress({ doneBytes, totalBytes });
    };
    const access = { store, scratch, clock, signal, onBytes, checkChanges: archivedDeclarations };
    const { problems } = await isolateInvariants(() => verifyBackup({ ...access, segment }));
    if (problems.length === 0) {
      this.#isExpireDue = true;
      this.#failures.delete("verify");
    } else {
      this.#damaged.add(name);
      const [{ name: object, reason }] = problems;
      const failure = `${name} cannot be restored: ${object}: ${reason}`;
      this.#failures.set("verify", failure);
      this.#tell("backup_failed", failure);
    }
    return { name, problems };
  }

  /** Throws an error again unless it is the world's, or the end of this work. */
  #bear(error: unknown): void {
    if (!isOperationalError(error, this.#work.signal)) throw error;
  }

  #tell(kind: EventText["kind"], reason: string): void {
    this.#work.reportEvent({ kind, node: "", groupId: 0, term: 0, reason });
  }
}

const titles: Readonly<Record<JobKind, string>> = {
  full: "the full backup",
  incremental: "the incremental backup",
  differential: "the differential backup",
  verify: "backup verification",
  expire: "deleting old backups",
  gather: "merging archive segments",
  drill: "the test restore",
};
