/**
 * The archiver's jobs: backups, their verification, expiry, log consolidation and drills.
 *
 * The scheduler derives what is due (`schedule.ts`) from a _survey_, a listing of the timeline that is renewed after
 * each job and every hour. If the survey or a job finds that the newest writes cannot be restored, a _repair_ is due:
 * a base backup outside the schedule.
 *
 * @module
 */
import {
  isolateInvariants,
  type JobState,
  JobTracker,
  Semaphore,
} from "../../../storage/env/mod.ts";
import {
  type ArchiveObserver,
  deleteSurveyRequest,
  type DeletionNotice,
  expireTimelines,
  isSurveyRequested,
  type ListedBackup,
  LogConsolidator,
  type ObjectDamage,
  renewMetadata,
  takeIncrementalBackup,
  timelineOf,
  verifySegment,
  withObserver,
} from "../../../storage/mod.ts";
import { archivedDeclarations, pause } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { eventOf } from "../archive_event.ts";
import type { ArchivePolicy } from "./archive_policy.ts";
import { defaultPolicy } from "../policy/backup_policy.ts";
import { isOperationalError, withArchiveErrors } from "../scratch_job.ts";
import type { DrillReport, JobStatistics } from "./archive_admin.ts";
import type { ArchiveContext } from "./archive_context.ts";
import { type BackupOutcome, newJobId, takeBaseBackup } from "./base_backup.ts";
import { staleListingMsMax } from "./coverage.ts";
import { drill } from "./drill.ts";
import { JobQueue, type ProgressListener } from "./job_queue.ts";
import { RecoveryWindow, type Survey, type VerdictFacts } from "./recovery_window.ts";
import {
  type BackupSchedule,
  dueJobs,
  isBackup,
  type JobKind,
  jobKinds,
  repairPauseMsMin,
} from "./schedule.ts";

type JobPolicy = Pick<ArchivePolicy, "schedule" | "confirm">;

/** What an operator's command has learned about the archive, or done to it. */
export interface ArchiveNews {
  readonly damaged?: readonly ObjectDamage[];
  /** Set if damaged objects may have been repaired or deleted. */
  readonly mayBeRepaired?: boolean;
  readonly deletion?: Omit<DeletionNotice, "reason">;
}

const pollMs = 60_000;
const retryMs = 5_000;
/** Operators and lifecycle rules can also change the archive. */
const surveyAgeMsMax = 3_600_000;
const repairPauseMsMax = 3_600_000;
const requestBackoffMs = 30_000;
/** Expiry runs once the store has refused uploads for this long, then at the interval, and after a change of policy. */
const freeingDelayMs = 10_000;
const freeingIntervalMs = 600_000;

/** Runs the jobs of one timeline while this node is the archiver. */
export class ArchiveJobs {
  readonly #context: ArchiveContext;
  readonly #policy: JobPolicy;
  readonly #queue: JobQueue;
  readonly #consolidator: LogConsolidator;
  readonly #window: RecoveryWindow;
  /** Receives the damage that any job meets. */
  readonly #observer: ArchiveObserver;
  /** Keeps an earlier listing from replacing a later one. */
  readonly #surveys = new Semaphore(1);
  readonly #surveyJob = new JobTracker();
  /** The errors of the log segments that a consolidation has found corrupt. */
  readonly #damaged = new Set<string>();
  /** Problems that jobs have found without failing themselves. */
  readonly #findings: Partial<Record<JobKind | "policy", string>> = {};
  #scheduling: Promise<void> | undefined;
  #serving: Promise<void> | undefined;
  #freeing: Promise<void> | undefined;
  #nextRequestMs = 0;
  /** When the store last accepted uploads, and when expiry last ran because it did not. */
  #acceptedAtMs: number;
  #freedAtMs = -Infinity;
  #isSurveyStale = true;
  #fullDueMs = Infinity;
  /** The policy of the last expiry. A newly verified backup clears it, because more may expire then. */
  #expiredBy: BackupSchedule | undefined;
  #lastConsolidation: { readonly atMs: number; readonly shippedBytes: number };
  /** The times of the last base backup and of the last repair, on the monotonic clock. */
  #lastBaseBackupMs = -Infinity;
  #lastRepair = { atMs: -Infinity, nextPauseMs: repairPauseMsMin };

  constructor(context: ArchiveContext, policy: JobPolicy, consolidatedSizeBytesMax?: number) {
    this.#context = context;
    this.#window = new RecoveryWindow(context, policy);
    this.#observer = { onDamage: (one) => this.#window.damaged.suspect(one), onChange() {} };
    this.#acceptedAtMs = context.clock.monotonicMs();
    this.#policy = policy;
    this.#queue = new JobQueue(context, (kind, onProgress) => this.#execute(kind, onProgress));
    this.#consolidator = new LogConsolidator({
      ...context,
      store: withObserver(context.store, this.#observer),
      sizeBytesMax: consolidatedSizeBytesMax,
    });
    this.#lastConsolidation = { atMs: this.#nowMs, shippedBytes: context.shippedBytes };
  }

  get statistics(): JobStatistics {
    const complete = this.#survey?.backups.filter(({ flaw }) => flaw === undefined) ?? [];
    const timeOf = (backup?: ListedBackup): number | undefined =>
      backup && backup.segment.to / 1_000;
    const stateOf = (kind: JobKind): JobState => {
      const { failure = this.#findings[kind], position } = this.#queue.stateOf(kind);
      return { failure, position };
    };
    return {
      ...this.#queue.statistics,
      lastFullAtMs: timeOf(complete.findLast(({ kind }) => kind === "full")),
      fullOverdueMs: Math.max(0, this.#nowMs - this.#fullDueMs),
      lastBackupAtMs: timeOf(complete.at(-1)),
      lastDrill: this.#survey?.lastDrill,
      jobStates: [
        ["survey", this.#surveyJob],
        ["policy", { failure: this.#findings.policy }],
        ...jobKinds.map((kind) => [kind, stateOf(kind)] as const),
      ],
    };
  }

  /** The known threats to the recovery window; undefined until the archive has been listed. */
  get threats(): readonly string[] | undefined {
    return this.#window.threats;
  }

  /** What the verdict on the recovery window needs from the surveys. */
  get windowFacts(): Pick<VerdictFacts, "spans" | "isCurrent" | "damaged"> {
    const { spans, damaged } = this.#window;
    const isCurrent = this.#surveyJob.failure === undefined;
    return { spans: this.#survey && spans, isCurrent, damaged: damaged.all };
  }

  /** Lists the archive now, after an operator may have changed it. @throws {ArchiveError} */
  resurvey({ damaged = [], mayBeRepaired, deletion }: ArchiveNews = {}): Promise<void> {
    for (const one of damaged) this.#window.damaged.suspect(one);
    if (mayBeRepaired) this.#window.damaged.recheckAll();
    if (deletion !== undefined) this.#window.giveUp(deletion);
    this.#isSurveyStale = true;
    return this.#refreshSurvey();
  }

  /** Lists the archive until a stale listing can no longer explain a gap, and returns the losses. @throws {ArchiveError} */
  async findLosses(news: ArchiveNews): Promise<readonly string[]> {
    const { clock, signal } = this.#context;
    const endMs = clock.monotonicMs() + staleListingMsMax + retryMs;
    await this.resurvey(news);
    const isInDoubt = (): boolean =>
      this.#survey?.hasDoubtfulGap === true && this.#window.losses.length === 0;
    while (isInDoubt() && clock.monotonicMs() < endMs) {
      await pause(retryMs, { clock, signal });
      await this.resurvey();
    }
    return this.#window.losses;
  }

  /** Starts the work that must not wait for the scheduler, which a long job occupies. Call it every few seconds. */
  poll(): void {
    const { clock, signal } = this.#context;
    if (signal.aborted) return;
    if (this.#context.shippingError?.() === undefined) {
      this.#serving ??= this.#serveRequests().finally(() => this.#serving = undefined);
    }
    const nowMs = clock.monotonicMs();
    // A short outage needs no remedy.
    if (this.#scheduling === undefined || !this.#isStoreRefusing) this.#acceptedAtMs = nowMs;
    const intervalMs = this.#isExpireDue ? freeingDelayMs : freeingIntervalMs;
    if (nowMs < Math.max(this.#acceptedAtMs + freeingDelayMs, this.#freedAtMs + intervalMs)) return;
    this.#freeing ??= this.#freeSpace().finally(() => {
      this.#freeing = undefined;
      this.#freedAtMs = clock.monotonicMs();
    });
  }

  /** Starts the scheduler. */
  start(): void {
    this.#isSurveyStale = true;
    this.#window.beginUploads();
    this.#scheduling ??= this.#runScheduler(this.#context.signal, () => true);
  }

  /** Resolves once nothing runs. The context's signal must be aborted first. */
  async stop(): Promise<void> {
    await this.#scheduling;
    await Promise.all([this.#queue.drained, this.#serving, this.#freeing]);
  }

  /** Queues a job, or joins one of the same kind. */
  run(kind: JobKind, onProgress?: ProgressListener): Promise<object> {
    return this.#queue.run(kind, onProgress);
  }

  /** Runs the wanted jobs as they become due, until the signal is aborted. Rejects only for a bug. */
  async #runScheduler(signal: AbortSignal, isWanted: (kind: JobKind) => boolean): Promise<void> {
    const { clock } = this.#context;
    while (!signal.aborted) {
      try {
        const due = (await this.#surveyJob.track(this.#dueJobs())).filter(isWanted);
        const waitsMs = due.map((kind) => Math.ceil(this.#waitMs(kind)));
        const ready = due.find((_, index) => waitsMs[index] <= 0);
        if (ready === undefined) await pause(Math.min(pollMs, ...waitsMs), { clock, signal });
        else if (ready === "gather" || ready === "drill") await this.#runBesideBackups(ready);
        else await this.run(ready);
      } catch (error) {
        // The queue or the survey's tracker has recorded the failure.
        if (!isOperationalError(error, this.#context.signal)) throw error;
        await pause(retryMs, { clock, signal });
      }
    }
  }

  /**
   * Runs a long job, and the backups that become due meanwhile. A verification is not run this way: if backups
   * outpaced it, expiry would never get its turn.
   */
  async #runBesideBackups(kind: JobKind): Promise<void> {
    const { clock, signal: stopping } = this.#context;
    const ended = new AbortController();
    const signal = AbortSignal.any([stopping, ended.signal]);
    const running = this.run(kind).finally(() => ended.abort());
    // Its failure is thrown below.
    running.catch(() => {});
    await pause(pollMs, { clock, signal });
    await this.#runScheduler(signal, isBackup);
    await running;
  }

  /** Cluster time. Reading it closes no version, so an idle cluster writes nothing for it. */
  get #nowMs(): number {
    return this.#context.replica.versionNow / 1_000;
  }

  get #survey(): Survey | undefined {
    return this.#window.lastSurvey;
  }

  async #dueJobs(): Promise<JobKind[]> {
    await this.#refreshSurvey();
    const { schedule } = this.#policy;
    const drilled = this.#survey?.lastDrill;
    const { lastFullAtMs } = this.statistics;
    this.#fullDueMs = (lastFullAtMs && schedule.full?.(lastFullAtMs)) ?? Infinity;
    return dueJobs(schedule, {
      nowMs: this.#nowMs,
      isProtected: !this.#needsRepair,
      backups: this.#usableBackups.map((backup) => ({
        ...backup,
        atMs: backup.segment.to / 1_000,
      })),
      isExpireDue: this.#isExpireDue,
      consolidatedAtMs: this.#lastConsolidation.atMs,
      unconsolidatedBytes: this.#context.shippedBytes - this.#lastConsolidation.shippedBytes,
      drilledAtMs: drilled && drilled.version / 1_000,
    });
  }

  /** Returns the time until a due job may start. */
  #waitMs(kind: JobKind): number {
    const waitMs = this.#queue.waitMs(kind);
    if (kind !== "full" || this.#queue.stateOf(kind).failure !== undefined) return waitMs;
    const sinceMs = this.#context.clock.monotonicMs() - this.#lastBaseBackupMs;
    if (this.#needsRepair) return this.#repairPauseMs - sinceMs;
    if (waitMs <= 0) return waitMs;
    // The pause after a base backup ends early at the next scheduled time.
    const nowMs = this.#nowMs;
    const scheduledMs = this.#policy.schedule.full?.(nowMs - sinceMs) ?? Infinity;
    return Math.min(waitMs, scheduledMs - nowMs);
  }

  get #isExpireDue(): boolean {
    const { schedule } = this.#policy;
    return schedule.keepMs !== this.#expiredBy?.keepMs ||
      schedule.keepFullCount !== this.#expiredBy?.keepFullCount;
  }

  get #needsRepair(): boolean {
    const isBroken = !this.#context.coverage.isProtected || this.#findings.gather !== undefined;
    return isBroken && this.#usableBackups.some(({ kind }) => kind === "full");
  }

  /** The least time between a base backup and a repair. It doubles with each repair, until two hours pass without one. */
  get #repairPauseMs(): number {
    const { atMs, nextPauseMs } = this.#lastRepair;
    const isRecent = this.#context.clock.monotonicMs() - atMs < 2 * repairPauseMsMax;
    return isRecent ? nextPauseMs : repairPauseMsMin;
  }

  get #usableBackups(): readonly ListedBackup[] {
    const backups = this.#survey?.backups ?? [];
    return backups.filter(({ flaw }) => flaw === undefined);
  }

  /** Lists the timeline, unless the last survey is still valid. @throws {ArchiveError} */
  async #refreshSurvey(): Promise<void> {
    try {
      await this.#surveys.run(() => this.#surveyIfStale());
    } catch (error) {
      this.#isSurveyStale = true;
      throw error;
    }
  }

  async #surveyIfStale(): Promise<void> {
    const { coverage, signal } = this.#context;
    const { atMs = 0, isSettled = false } = this.#survey ?? {};
    const isValid = !this.#isSurveyStale && this.#surveyJob.failure === undefined && isSettled &&
      !coverage.needsListing && !this.#window.damaged.hasSuspects &&
      this.#nowMs - atMs < surveyAgeMsMax;
    if (isValid) return;
    this.#isSurveyStale = false;
    await withArchiveErrors(() => this.#window.survey(), signal);
    const { all, hasSuspects } = this.#window.damaged;
    if (all.length === 0 && !hasSuspects) this.#findings.verify = undefined;
    this.#context.onSurvey?.();
  }

  /** Lists the archive, so that the status shows the result of a job when its command returns. */
  async #resurveyIfPossible(): Promise<void> {
    await this.resurvey().catch((error) => this.#ignoreOperational(error));
  }

  #ignoreOperational(error: unknown): void {
    if (!isOperationalError(error, this.#context.signal)) throw error;
  }

  /** Lists the archive if no backup is known, a job has met damage, or a reader has asked (`damage_notices.ts`). */
  async #serveRequests(): Promise<void> {
    const { clock, folder, state } = this.#context;
    const store = withCallTimeout(this.#context.store, clock);
    const timeline = timelineOf(folder);
    if (clock.monotonicMs() < this.#nextRequestMs) return;
    try {
      // The scheduler starts only a minute after a restart, and release 0.6.0 has left no record of its backups.
      const isUnknown = this.#survey === undefined && !state().window?.expected.length;
      if (isUnknown || this.#window.damaged.hasSuspects) await this.#refreshSurvey();
      if (!await isSurveyRequested(store, timeline)) return;
      await this.resurvey({ mayBeRepaired: true });
      await deleteSurveyRequest(store, timeline);
      // Another command may have relied on the same request.
      await this.resurvey();
    } catch (error) {
      this.#ignoreOperational(error);
      this.#nextRequestMs = clock.monotonicMs() + requestBackoffMs;
    }
  }

  /** True while the store refuses a backup or the log. It may be full. */
  get #isStoreRefusing(): boolean {
    return this.#context.shippingError?.() !== undefined ||
      jobKinds.some((kind) => isBackup(kind) && this.#queue.stateOf(kind).failure !== undefined);
  }

  /**
   * Runs expiry, and the verification that it relies on, outside the queue: the job at its head may be waiting for the
   * space that they would free. That job reports the store's failures, so none is recorded here.
   */
  async #freeSpace(): Promise<void> {
    try {
      await this.#refreshSurvey();
      const isVerifying = this.#queue.stateOf("verify").position !== undefined;
      // A store that takes no log would not take the marker either.
      if (!isVerifying && this.#context.shippingError?.() === undefined) {
        await this.#execute("verify", () => {}).catch((error) => this.#ignoreOperational(error));
      }
      await this.#execute("expire", () => {});
    } catch (error) {
      this.#ignoreOperational(error);
    }
  }

  async #execute(kind: JobKind, onProgress: ProgressListener): Promise<object> {
    const jobs: Record<JobKind, () => Promise<object>> = {
      full: () => this.#takeBaseBackup("full", onProgress),
      incremental: () => this.#takeIncrementalBackup("incremental", onProgress),
      differential: () => this.#takeIncrementalBackup("differential", onProgress),
      verify: () => this.#verify(onProgress),
      expire: () => this.#expire(),
      gather: () => this.#consolidate(),
      drill: () => this.#drill(onProgress),
    };
    try {
      // A base backup works on the node's own trees, so a bug in it must not pass for a failure of the archive.
      return await (kind === "full"
        ? jobs.full()
        : withArchiveErrors(jobs[kind], this.#context.signal));
    } finally {
      this.#isSurveyStale = true;
    }
  }

  async #takeBaseBackup(kind: JobKind, onProgress: ProgressListener): Promise<BackupOutcome> {
    const { clock } = this.#context;
    const isRepair = this.#needsRepair;
    const damagedCount = this.#damaged.size;
    const nextPauseMs = Math.min(2 * this.#repairPauseMs, repairPauseMsMax);
    if (this.#context.lifecycleRule?.() !== undefined) await renewMetadata(this.#context);
    const outcome = await takeBaseBackup(this.#context, {
      bytesPerSecond: this.#policy.schedule.bytesPerSecond,
      preferredVersion: this.#uncoveredBranchVersion,
      onProgress,
      onRetry: (reason) => this.#queue.setRetryReason(kind, reason),
    });
    this.#lastBaseBackupMs = clock.monotonicMs();
    if (isRepair) this.#lastRepair = { atMs: this.#lastBaseBackupMs, nextPauseMs };
    // The new backup supersedes a corrupt log, and smaller backups that have failed. Corruption that was found
    // meanwhile may be in a later segment.
    if (this.#damaged.size === damagedCount) this.#findings.gather = undefined;
    this.#queue.clearFailure("incremental");
    this.#queue.clearFailure("differential");
    await this.#resurveyIfPossible();
    return outcome;
  }

  /**
   * Set after a promotion whose parent is not restorable from this archive. A first backup as of the branch version
   * makes all of the new timeline restorable.
   */
  get #uncoveredBranchVersion(): number | undefined {
    const { coverage, state } = this.#context;
    const { began } = state();
    const isUncovered = began.parent !== undefined && !coverage.isProtected;
    return isUncovered && coverage.unbrokenFrom === began.at ? began.at : undefined;
  }

  /** Merges archived segments into a backup. Takes a base backup instead if that is impossible or no smaller. */
  async #takeIncrementalBackup(
    kind: "incremental" | "differential",
    onProgress: ProgressListener,
  ): Promise<BackupOutcome & { readonly reason?: string }> {
    const context = this.#context;
    const startedMs = context.clock.monotonicMs();
    await context.archived(await context.currentVersion());
    const { position } = context.state();
    const outcome = await isolateInvariants(() =>
      takeIncrementalBackup({
        ...context,
        store: withObserver(context.store, this.#observer),
        kind,
        job: newJobId(context.random),
        position,
        onProgress: ({ readBytes, totalBytes }) => onProgress({ doneBytes: readBytes, totalBytes }),
      })
    );
    if (outcome === undefined) {
      return { kind, from: position, to: position, sizeBytes: 0, tookMs: 0 };
    }
    if (outcome.fallbackReason !== undefined) {
      const reason = outcome.fallbackReason;
      context.logger.log("info", "full_backup_instead", { kind, reason });
      return { ...await this.#takeBaseBackup(kind, onProgress), reason };
    }
    const { segment: { from, to }, sizeBytes } = outcome;
    return {
      kind,
      from,
      to,
      sizeBytes,
      tookMs: Math.round(context.clock.monotonicMs() - startedMs),
    };
  }

  /** Reads back the newest unverified backup. */
  async #verify(onProgress: ProgressListener): Promise<object> {
    const { clock, store, scratch, signal, reportEvent } = this.#context;
    await this.#refreshSurvey();
    const backup = this.#usableBackups.findLast(({ isVerified }) => !isVerified);
    if (backup === undefined) return {};
    const { segment, name, sizeBytes: totalBytes } = backup;
    let doneBytes = 0;
    const onBytes = (count: number): void =>
      onProgress({ doneBytes: doneBytes += count, totalBytes });
    const access = { store, scratch, clock, signal, onBytes, checkChanges: archivedDeclarations };
    const problems = await isolateInvariants(() => verifySegment({ ...access, segment }));
    if (problems.length === 0) {
      this.#findings.verify = undefined;
      this.#expiredBy = undefined;
    } else {
      const [problem] = problems;
      for (const one of problems) this.#observer.onDamage(one);
      this.#findings.verify = `${name} cannot be restored: ${problem.name}: ${problem.reason}`;
      reportEvent(eventOf("backup_failed", this.#findings.verify));
    }
    return { name, problems };
  }

  /** Runs expiry. With an unknown recovery window it deletes nothing, and warns if the default window would. */
  async #expire(): Promise<object> {
    await this.#policy.confirm();
    const { schedule } = this.#policy;
    const request = {
      ...this.#context,
      timeline: this.#context.folder.slice(0, -1),
      keepMs: schedule.keepMs ?? defaultPolicy.keepMs,
      keepFullCount: schedule.keepFullCount,
      damaged: this.#window.damaged.all,
      isDryRun: schedule.keepMs === null,
    };
    const outcome = await isolateInvariants(() => expireTimelines(request));
    this.#expiredBy = schedule;
    if (!request.isDryRun) this.#window.giveUp({ start: outcome.start ?? 0 });
    this.#findings.policy = request.isDryRun && outcome.deletedCount > 0
      ? "no backup expires, because the previous primary's recovery window is unknown: " +
        "run ankylo backup policy set --keep DURATION"
      : undefined;
    return outcome;
  }

  async #consolidate(): Promise<object> {
    const { shippedBytes, signal, state, reportEvent } = this.#context;
    const atMs = this.#nowMs;
    const { position } = state();
    const damaged = await isolateInvariants(() => this.#consolidator.run({ position, signal }));
    this.#lastConsolidation = { atMs, shippedBytes };
    for (const error of damaged) {
      if (this.#damaged.has(error)) continue;
      this.#damaged.add(error);
      this.#findings.gather = "an archive segment is corrupt, so a full backup is due";
      reportEvent(eventOf("backup_failed", `an archive segment is corrupt: ${error}`));
    }
    return { damaged };
  }

  async #drill(onProgress: ProgressListener): Promise<DrillReport> {
    const { store, reopen = () => Promise.resolve(store) } = this.#context;
    const report = await drill({
      ...this.#context,
      reopen: async () => withObserver(await reopen(), this.#observer),
    }, onProgress);
    await this.#resurveyIfPossible();
    const { isPassed, keyCount, rpoMs, rtoMs, reason, warnings = [] } = report;
    const summary = [`${keyCount} keys, RPO ${rpoMs} ms, RTO ${rtoMs} ms`, ...warnings].join("; ");
    this.#context.reportEvent(
      isPassed
        ? eventOf("drill", `the test restore passed: ${summary}`)
        : eventOf("drill_failed", `the test restore failed: ${reason}`),
    );
    return report;
  }
}
