/**
 * Ships the log into one timeline, while this node is the archiver.
 *
 * | Phase     | Work                                                                                  |
 * | --------- | ------------------------------------------------------------------------------------- |
 * | watching  | After a full restart, look for a clone. Meanwhile new writes go to a pending log      |
 * | comparing | Check that whatever the archive has beyond the committed position is also the cluster's |
 * | shipping  | Read the new writes, upload them as a segment, then advance the position              |
 *
 * One loop runs a step of the current phase, and retries it if it fails. No queue is needed for an outage, because
 * VACUUM keeps everything after the position. If the archive has writes that the cluster lacks, a new timeline
 * begins, so that no restore mixes two histories.
 *
 * Invariants:
 *
 *  1. The position advances after the upload, and VACUUM after the position.
 *  2. A segment has every write of its span.
 *  3. A gap ends at a version that all shards have closed.
 *  4. After a full restart, no gap skips the comparison: a new timeline begins instead.
 *
 * @module
 */
import { ignore, type JobState, type Random } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  hasTimelineRecord,
  listHistory,
  listLogAfter,
  listTimelineRecords,
  putTimelineRecord,
  readHistory,
  restorableSpansOf,
  segmentName,
  versionName,
} from "../../../storage/mod.ts";
import {
  type ArchiveState,
  type ClusterState,
  continuing,
  isEmptyPart,
  pause,
  ShardError,
  timelinesOf,
} from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { eventOf, timeOf } from "../archive_event.ts";
import { OffsetLog } from "../restore/archived_offsets.ts";
import type { ArchivePolicy } from "./archive_policy.ts";
import type { ArchiveGap, ArchivePhase, ShippingStatistics } from "./archive_admin.ts";
import type { ArchiveClaim } from "./archive_claim.ts";
import {
  type ArchiveSettings,
  newestAppliedVersion,
  type TimelineContext,
} from "./archive_context.ts";
import { Backlog, type BacklogConfig } from "./backlog.ts";
import { StartupWatch, WriterCheck } from "./clone_checks.ts";
import { ConfigurationLog } from "./configuration_log.ts";
import { Coverage, staleListingMsMax } from "./coverage.ts";
import { compareLog } from "./log_comparison.ts";
import { hurriedPauseMs, PendingShipping } from "./pending_shipping.ts";
import {
  clockSkewMicros,
  closeVersion,
  type EncodedSegment,
  encodePart,
  readPart,
} from "./segment_source.ts";
import { isRetryable, ShippingFailures } from "./shipping_failures.ts";
import { findLink } from "./timeline_link.ts";

/** Dependencies of {@linkcode LogShipping}. */
export interface ShippingConfig extends BacklogConfig {
  /** Read at each use, because the values may change. */
  readonly archive: Pick<ArchiveSettings, "everyMs" | "backlogBytesMax">;
  readonly claim: ArchiveClaim;
  readonly policy: Pick<ArchivePolicy, "isLoaded" | "load" | "handover">;
  readonly machine: Pick<ClusterState, "state">;
  /** True for the first archiver of a timeline, which has nothing to compare. */
  readonly isNew: boolean;
  /** The clusters of `--replace-cluster`. */
  readonly replacedIds?: readonly string[];
  /** Rejects if a standby may have replaced the cluster. */
  confirmUnfenced(): Promise<void>;
  /** Called when the timeline is known to be this cluster's, so that backups may begin. */
  onVerified(): void;
}

/** The reason why the timeline cannot be continued. */
interface Divergence {
  readonly cause: "cloned" | "commits_lost";
  readonly text: string;
}

/** What follows a step: a pause before the next one, or a new timeline. */
type Next = { readonly pauseMs: number } | Divergence;

/** The result of a step that cannot archive the backlog. */
interface Discard {
  readonly discardReason: string;
}

/** A caller that waits until a version is archived. */
interface Waiter extends PromiseWithResolvers<void> {
  readonly version: number;
}

/** An idle cluster uploads an empty segment this often, which shows standbys and clones that it is running. */
const heartbeatMs = 60_000;
/** A busy cluster commits its position this often. */
const commitIntervalMs = 10_000;
/** The pause between two listings while watching or comparing. */
const pollMs = 5_000;
const retryMs = 1_000;
const storeCallMsMax = 120_000;
const stuckMs = 300_000;

/** Ships the log of one timeline. */
export class LogShipping {
  readonly coverage: Coverage;
  readonly #config: ShippingConfig;
  readonly #context: TimelineContext;
  readonly #failures: ShippingFailures;
  readonly #backlog: Backlog;
  readonly #startupWatch: StartupWatch;
  readonly #writerCheck: WriterCheck;
  readonly #offsets = new OffsetLog();
  readonly #configuration = new ConfigurationLog();
  readonly #waiters = new Set<Waiter>();
  /** `opening` writes the timeline's record before the first upload. Operators see it as `comparing`. */
  #phase: "watching" | "comparing" | "opening" | "shipping";
  /** Set from a full restart until the timeline has caught up. */
  #pending: PendingShipping | undefined;
  /** The log is archived up to this version, except for gaps. The committed position may be lower. */
  #position: number;
  /** Nothing was written between the position and this version. */
  #idleThrough = 0;
  /** The segment being uploaded. It is kept for a retry. */
  #upload: EncodedSegment & { readonly isCaughtUp: boolean } | undefined;
  /** False only while the timeline certainly has no segment. An upload that fails may still take effect. */
  #mayHaveSegments: boolean;
  #comparingSinceMs: number | undefined;
  #uploadedAtMs = -Infinity;
  #committedAtMs: number;
  #shippedBytes = 0;
  #shippedCount = 0;
  /** Aborted to skip the pause after the current step. */
  #wakeUp = new AbortController();

  constructor(config: ShippingConfig) {
    const { position, isCompared } = config.claim.state;
    const { store, clock } = config.context;
    const context = { ...config.context, store: withCallTimeout(store, clock, storeCallMsMax) };
    this.#config = config;
    this.#context = context;
    this.coverage = new Coverage(context, position);
    this.#failures = new ShippingFailures(context);
    this.#backlog = new Backlog(config);
    this.#startupWatch = new StartupWatch(context, config.startupVersionMax);
    this.#writerCheck = new WriterCheck(context, { position, isTakeover: isCompared });
    this.#phase = config.isNew ? "opening" : isCompared ? "comparing" : "watching";
    this.#position = position;
    this.#mayHaveSegments = !config.isNew;
    this.#committedAtMs = context.clock.monotonicMs();
    context.signal.addEventListener("abort", () => {
      this.#wakeUp.abort();
      for (const waiter of this.#takeWaiters(Infinity)) waiter.reject(context.signal.reason);
    });
  }

  /** The archive's state, with the position of the last upload. */
  get state(): ArchiveState {
    return { ...this.#config.claim.state, position: this.#position };
  }

  /** True if every step has failed for minutes, so that another node should try. */
  get isStuck(): boolean {
    return this.#failures.failingMs >= stuckMs;
  }

  /** Every write up to this version is in the timeline or in the pending log, except for gaps. */
  get coveredVersion(): number {
    return Math.max(this.#position, this.#pending?.covered ?? 0);
  }

  /** The version that must be archived for the archive to have the current configuration. */
  get configurationVersion(): number {
    return Math.min(this.#configuration.version, this.#context.replica.versionNow);
  }

  get statistics(): ShippingStatistics {
    const failures = this.#failures;
    const isUploading = this.#phase === "shipping" || (this.#pending?.covered ?? 0) > 0;
    const isProtected = this.coverage.isProtected && isUploading;
    const activePhase = this.#phase === "opening" ? "comparing" : this.#phase;
    const phase = failures.isStoreDown ? "waiting" : activePhase;
    return {
      phase,
      waiting: this.#describe(phase),
      shippingJob: this.#jobState(phase),
      isProtected,
      rpoMs: this.#rpoMs(isProtected),
      backlogBytes: this.#backlog.reportedBytes(this.#position),
      shippedBytes: this.#shippedBytes,
      shippedCount: this.#shippedCount,
      failedCount: failures.storeFailureCount,
      gaps: this.#backlog.gaps,
      gapCount: this.#backlog.gapCount,
    };
  }

  /** Queues a snapshot if the settings, quotas, tokens or backup policy have changed. */
  observeConfiguration(): void {
    const { isNew, claim, policy, machine } = this.#config;
    const { replica } = this.#context;
    // Even the first snapshot must tell a successor the policy.
    if (!policy.isLoaded) return;
    const version = isNew && this.#configuration.version === 0
      ? claim.state.began.at
      : Math.max(replica.versionNow, replica.closedVersion + 1);
    this.#configuration.observe({ ...machine.state, backupPolicy: policy.handover }, version);
  }

  /** Queues a snapshot although nothing has changed. */
  renewConfiguration(): void {
    this.#configuration.forget();
    this.observeConfiguration();
  }

  /** Ships without delay, and resolves once a version is archived. @throws {ArchiveError} `not_covered` in a gap. */
  async archived(version: number): Promise<void> {
    const gap = this.#backlog.gaps.find(({ from, to }) => from < version && version < to);
    if (gap !== undefined) throw gapError(version, gap);
    if (version <= this.#position) return;
    this.#context.signal.throwIfAborted();
    const waiter = { version, ...Promise.withResolvers<void>() };
    this.#waiters.add(waiter);
    this.#wakeUp.abort();
    this.#pending?.hurry(version);
    await waiter.promise;
  }

  /** Ends the current pause. */
  wake(): void {
    this.#wakeUp.abort();
  }

  /** Resolves once it has committed a new timeline. Rejects with the signal's reason when the claim ends. */
  async run(): Promise<void> {
    const { clock, signal } = this.#context;
    try {
      for (;;) {
        signal.throwIfAborted();
        this.#wakeUp = new AbortController();
        const next = await this.#attemptStep();
        if ("cause" in next) return await this.#beginTimeline(next);
        if (next.pauseMs > 0) await pause(next.pauseMs, { clock, signal: this.#wakeUp.signal });
      }
    } finally {
      await this.#pending?.stop();
    }
  }

  /** Runs a step, and handles its failure. */
  async #attemptStep(): Promise<Next> {
    try {
      const result = await this.#step();
      if ("discardReason" in result) return await this.#discardBacklog(result.discardReason);
      this.#failures.recordSuccess();
      return result;
    } catch (error) {
      this.#context.signal.throwIfAborted();
      if (!isRetryable(error)) throw error;
      const pauseMs = this.#failures.recordFailure(error);
      // Commits show a restarted node that the cluster has kept running, so that it need not watch for clones.
      if (this.#failures.isStoreDown && this.#isCommitDue) await this.#commitPosition();
      const reason = this.#backlog.whyDiscard(this.#position, this.#failures);
      if (reason === undefined) return { pauseMs };
      return await this.#discardBacklog(reason).catch(ignore(ShardError)) ?? { pauseMs };
    }
  }

  async #step(): Promise<Next | Discard> {
    const { claim, policy } = this.#config;
    // A comparison could miss these commits, because they may lie below the position.
    if (claim.state.isAhead === true) {
      // A new timeline would release the writes that a fenced cluster must keep for their export.
      await this.#config.confirmUnfenced();
      return this.#commitsLost("may have commits that were lost in a forced recovery");
    }
    if (!policy.isLoaded) {
      await policy.load(this.#context.store);
      this.observeConfiguration();
    }
    switch (this.#phase) {
      case "watching":
        return await this.#watch();
      case "comparing":
        return await this.#compare();
      case "opening":
        return await this.#openTimeline();
      case "shipping":
        return await this.#ship();
    }
  }

  async #watch(): Promise<Next> {
    const pending = this.#pending ??= new PendingShipping({
      context: this.#context,
      configuration: this.#configuration,
      position: this.#position,
      archive: this.#config.archive,
    });
    if (!this.coverage.isKnown) await this.#listCoverage();
    const verdict = await this.#startupWatch.poll();
    if (verdict === "undecided") return { pauseMs: pollMs };
    if (verdict === "cloned" || await pending.hasEarlierClone()) return this.#cloned();
    this.#phase = "comparing";
    return { pauseMs: 0 };
  }

  async #compare(): Promise<Next> {
    const { claim } = this.#config;
    const { clock } = this.#context;
    const from = claim.state.position;
    this.#comparingSinceMs ??= clock.monotonicMs();
    const { segments } = await listLogAfter(this.#context, from);
    const endOrDifference = await compareLog(this.#context, { segments, from });
    if (typeof endOrDifference === "string") {
      const mayBeStale = clock.monotonicMs() - this.#comparingSinceMs < staleListingMsMax;
      return mayBeStale ? { pauseMs: pollMs } : this.#commitsLost(endOrDifference);
    }
    this.#position = Math.max(this.#position, endOrDifference);
    this.#writerCheck.markChecked(this.#position);
    // `isCompared` is set only with the first upload: until then, a clone cannot see that this cluster is running.
    if (!claim.state.isCompared) await claim.commit({ position: this.#position });
    this.#phase = "opening";
    return { pauseMs: 0 };
  }

  /** Writes the timeline's record if it is missing, and finds out what can be restored. */
  async #openTimeline(): Promise<Next> {
    const { claim, onVerified } = this.#config;
    const { past: name, knownPast } = claim.state;
    if (!await hasTimelineRecord(this.#context.store, name)) await this.#writeRecord();
    if (knownPast !== name) await claim.commit({ knownPast: name });
    await this.#listCoverage();
    this.#phase = "shipping";
    onVerified();
    return { pauseMs: 0 };
  }

  async #writeRecord(): Promise<void> {
    const { claim, machine: { state }, replacedIds } = this.#config;
    const { store, cluster: { clusterId } } = this.#context;
    const records = await listTimelineRecords(store, { isLenient: true });
    const { origin, source, found } = findLink(claim.state, { state, records, replacedIds });
    if (found !== undefined) await claim.commit(found);
    const isRestored = source !== undefined && state.standby === undefined;
    if (origin !== undefined || isRestored) await this.#config.confirmUnfenced();
    const { past: name, began: { at: beganAt, reason, parent } } = claim.state;
    const record = { name, beganAt, clusterId, reason, origin, parent, source };
    await putTimelineRecord(store, { ...record, answersPromotions: true });
  }

  async #listCoverage(): Promise<void> {
    const { store, folder } = this.#context;
    const { segments } = await listHistory(store, await readHistory(store, folder));
    this.coverage.recordListing(restorableSpansOf(segments), this.#position);
  }

  /** Uploads the next segment, if one is due, and commits the position when necessary. */
  async #ship(): Promise<Next | Discard> {
    const { claim, written, archive: { everyMs } } = this.#config;
    const { clock, store, folder, offsets } = this.#context;
    const startMs = clock.monotonicMs();
    written.sample();
    let hasRevocations = await this.#configuration.writeRevocations(store);
    await this.#offsets.write(store, folder, offsets?.samples());
    if (this.#upload === undefined) {
      const discard = await this.#prepareUpload();
      if (discard !== undefined) return discard;
    }

    const upload = this.#upload;
    if (upload !== undefined) {
      if (!await this.#writerCheck.isOnlyWriter(upload.segment)) return this.#cloned();
      await this.#send(upload);
      if (this.#isCommitDue || !claim.state.isCompared) await this.#commitPosition();
      if (!upload.isCaughtUp) return { pauseMs: 0 };
      this.#pending = undefined;
    }

    for (const waiter of this.#takeWaiters(this.#position)) waiter.resolve();
    const isIdle =
      newestAppliedVersion(this.#context) <= Math.max(this.#position, this.#idleThrough);
    if (this.#position > claim.state.position && (isIdle || this.#isCommitDue)) {
      await this.#commitPosition();
    }
    const intervalMs = this.#waiters.size > 0 ? Math.min(everyMs, hurriedPauseMs) : everyMs;
    const leftMs = (): number => startMs + intervalMs - clock.monotonicMs();
    while (hasRevocations && leftMs() > 0 && !this.#wakeUp.signal.aborted) {
      hasRevocations = await this.#configuration.writeRevocations(store);
    }
    return { pauseMs: Math.max(1, leftMs()) };
  }

  /** Reads and encodes the writes after the position. Sets `#upload` unless there is nothing to send. */
  async #prepareUpload(): Promise<Discard | undefined> {
    const { clock, replica } = this.#context;
    const after = this.#position;
    const wanted = Math.max(0, ...[...this.#waiters].map(({ version }) => version));
    // These cases need a segment even if nothing was written.
    const isDue = wanted > after || clock.monotonicMs() - this.#uploadedAtMs >= heartbeatMs ||
      this.#pending !== undefined || this.#failures.isStoreDown ||
      this.#configuration.has(0, replica.versionNow - clockSkewMicros);
    const through = await closeVersion(this.#context, isDue ? wanted : undefined);
    if (through <= after) return undefined;
    const discardReason = this.#backlog.whyDiscard(after, this.#failures);
    if (discardReason !== undefined) return { discardReason };

    let part = await readPart(this.#context, { after, through });
    if (part === undefined) return { discardReason: "VACUUM had already removed those versions" };
    if (part.through === after) return undefined;
    if (part.through === through) await this.#pending?.stop();
    part = this.#pending?.aligned(part, after) ?? part;
    if (isEmptyPart(part) && !isDue) {
      this.#idleThrough = part.through;
    } else {
      const encoded = await encodePart(this.#context, part, after);
      this.#upload = { ...encoded, isCaughtUp: part.through === through };
    }
    return undefined;
  }

  /** Uploads a segment after the configuration snapshots that it covers. */
  async #send({ segment, bytes }: EncodedSegment): Promise<void> {
    const { store, clock } = this.#context;
    await this.#configuration.write(store, { ...segment, from: 0 });
    this.#mayHaveSegments = true;
    await store.put(segmentName(segment), bytes);
    this.#failures.recordSuccess();
    this.#upload = undefined;
    this.#position = segment.to;
    this.#configuration.release(segment.to);
    this.#uploadedAtMs = clock.monotonicMs();
    this.#shippedCount++;
    this.#shippedBytes += bytes.length;
    for (const waiter of this.#takeWaiters(segment.to)) waiter.resolve();
  }

  get #isCommitDue(): boolean {
    return this.#context.clock.monotonicMs() - this.#committedAtMs >= commitIntervalMs;
  }

  /** Commits the position if the meta group is available. Uploads go on without it. */
  async #commitPosition(): Promise<void> {
    const { claim } = this.#config;
    const isCompared = claim.state.isCompared || this.#shippedCount > 0;
    const commit = claim.commit({ position: this.#position, isCompared });
    await commit.then(() => this.#committedAtMs = this.#context.clock.monotonicMs()).catch(
      ignore(ShardError),
    );
  }

  /** Advances the position to the present without archiving the writes in between. @throws {ShardError} */
  async #discardBacklog(reason: string): Promise<Next> {
    const { claim } = this.#config;
    if (!claim.state.isCompared) {
      return this.#commitsLost(
        "was not compared with the cluster, or not written since, before its backlog had " +
          `to be discarded: ${reason}`,
      );
    }
    const from = this.#position;
    const to = await this.#context.currentVersion();
    const gap = { from, to, reason };
    // A log that has not begun merely begins later, unless it was to continue its parent's.
    const { target, began } = claim.state;
    const isGap = this.#mayHaveSegments || from > began.at || began.parent !== undefined;
    const text = `${target} has a permanent gap from ${timeOf(from)} to ${timeOf(to)}: ${reason}`;
    const event = isGap
      ? { ...eventOf("archive_gap", text), details: { archive: target } }
      : undefined;
    await claim.commit({ position: to, discardedThrough: to }, event);
    this.#position = to;
    this.#upload = undefined;
    this.#backlog.recordDiscard(isGap ? gap : undefined);
    this.coverage.recordGap(gap);
    for (const { version, reject } of this.#takeWaiters(to - 1)) reject(gapError(version, gap));
    return { pauseMs: retryMs };
  }

  /** Commits a new timeline. It retries here, because another step might not find the divergence again. */
  async #beginTimeline({ cause, text }: Divergence): Promise<void> {
    const { claim } = this.#config;
    const { currentVersion, random, replica, signal } = this.#context;
    const { past: origin, isAhead } = claim.state;
    const attempt = async (): Promise<true> => {
      const at = await currentVersion();
      const past = newTimelineName(replica.versionNow, random);
      const event = eventOf(
        cause === "cloned" ? "archive_cloned" : "commits_lost",
        `${text}. Timeline ${past} starts at ${timeOf(at)} with a full backup; the previous ` +
          `timeline was ${origin}, up to ${timeOf(this.#position)}`,
      );
      const began = { at, reason: cause, ...continuing(timelinesOf(claim.state)) };
      const set = { past, began, position: at, isCompared: true };
      await claim.commit({ ...set, ...isAhead && { isAhead: false } }, event);
      return true;
    };
    while (!await attempt().catch(ignore(ShardError))) {
      await pause(retryMs, this.#context);
      signal.throwIfAborted();
    }
  }

  #cloned(): Divergence {
    return {
      cause: "cloned",
      text: `a clone of this cluster also archives to ${this.#context.target}`,
    };
  }

  #commitsLost(finding: string): Divergence {
    return { cause: "commits_lost", text: `${this.#context.target} ${finding}` };
  }

  /** Removes and returns the waiters for versions up to `through`. */
  #takeWaiters(through: number): Waiter[] {
    const taken = [...this.#waiters].filter(({ version }) => version <= through);
    for (const waiter of taken) this.#waiters.delete(waiter);
    return taken;
  }

  #rpoMs(isProtected: boolean): number | undefined {
    const restorable = isProtected
      ? Math.max(this.coveredVersion, this.#idleThrough)
      : this.coverage.lastRestorable;
    if (restorable === 0) return undefined;
    if (isProtected && newestAppliedVersion(this.#context) <= restorable) return 0;
    return Math.max(0, Math.round((this.#context.replica.versionNow - restorable) / 1_000));
  }

  #jobState(phase: ArchivePhase): JobState {
    const { failingMs, lastError } = this.#failures;
    if (phase === "waiting") {
      return { failure: this.#describe(phase), needsOperator: lastError?.code === "store_refused" };
    }
    if (failingMs > 0) return { failure: lastError?.message };
    return phase === "shipping" ? {} : { position: phase };
  }

  /** Says why nothing is shipped in a phase. */
  #describe(phase: ArchivePhase): string | undefined {
    switch (phase) {
      case "watching":
        return "after a full cluster restart, the archiver checks for cloned clusters for 70 s " +
          "and writes a pending log meanwhile";
      case "comparing":
        return "comparing the end of the archive with the cluster";
      case "waiting":
        return `writes to the archive are failing: ${this.#failures.lastError?.message}`;
      case "shipping":
        return undefined;
    }
  }
}

/** Returns a unique timeline name that sorts by the second in which it was created. */
export function newTimelineName(now: number, random: Random): string {
  return `${versionName(now).slice(0, 15)}-${random.bytes(4).toHex()}`;
}

function gapError(version: number, { from, to, reason }: ArchiveGap): ArchiveError {
  const message = `The archive has a permanent gap at ${timeOf(version)}: ` +
    `the log from ${timeOf(from)} to ${timeOf(to)} was discarded: ${reason}`;
  return new ArchiveError("not_covered", message);
}
