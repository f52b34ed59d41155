/**
 * Ships the log into one past of an archive, while this node is its archiver.
 *
 * ```
 * watch     after a start of all nodes: does another cluster, on copies of the disks, ship there too?
 *           meanwhile the log goes into a pending log (`pending_shipping.ts`)
 * compare   what the archive has beyond the position must be what the cluster has
 * ship      each second, if something was written: read it, put a piece, then move the position
 * ```
 *
 * While the store is away the log waits in the trees: VACUUM leaves what lies above the position. If that becomes
 * too much, the position is **let go**: a gap begins there, over which no restore leads, and a full backup is due.
 *
 * Another **past** begins where the archive has what the cluster has not: a folder of its own, so that no restore
 * ever mixes two histories.
 *
 * Invariants:
 *
 *  1. The position moves after the put, and VACUUM after the position.
 *  2. A piece has every write of its span: the trees here were held at its beginning while it was read.
 *  3. A gap ends at a version that all shards have closed.
 *  4. What was not compared is never let go: then another past begins.
 *
 * @module
 */
import type { Timer } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  EntryKind,
  hasTimelineRecord,
  putTimelineRecord,
  restorableSpansOf,
  type RetentionRule,
  type Segment,
  segmentName,
  segmentsIn,
  StorageError,
  versionName,
  writeLogSegment,
} from "../../../storage/mod.ts";
import {
  type ArchiveState,
  type EventText,
  isEmptyPart,
  type LogPart,
  type MetaState,
  type PastBeginning,
  readLog,
  type RetryScope,
  ShardError,
  shareWithin,
  shippingThreadShare as threadShare,
} from "../../../sharding/backup/mod.ts";
import type { ArchiveGap, ArchivePhase, ShippingStatistics } from "./archive_admin.ts";
import { eventOf, timeOf } from "../archive_event.ts";
import {
  type ArchiveContext,
  type ArchiveTarget,
  isAnyDiskFull,
  newestAppliedVersion,
} from "./archive_context.ts";
import { OffsetLog } from "../archived_offsets.ts";
import { coverageKey, encodeCoverage } from "../record_coverage.ts";
import { ConfigurationLog } from "./configuration_log.ts";
import { compareLog } from "./log_comparison.ts";
import { StoreRetrier } from "./store_retrier.ts";
import { PendingShipping } from "./pending_shipping.ts";
import type { WrittenBytes } from "./written_bytes.ts";

/** Dependencies of {@linkcode LogShipping}. */
export interface ShippingConfig {
  readonly archive: Omit<ArchiveTarget, "schedule">;
  /** The means of all jobs, but for those that the shipping itself gives. */
  readonly work: Omit<ArchiveContext, "state" | "archived" | "isProtected" | "shippedBytes">;
  /** Lowers the size of a piece of the log, on a node with little memory. */
  readonly segmentSizeBytesMax?: number;
  /** The state with which the work begins. */
  readonly state: ArchiveState;
  /** True in a past that has just begun: there is nothing to compare. */
  readonly isNew: boolean;
  /** No version above it was given out before all nodes were started. */
  readonly lastWindow: number;
  readonly written: WrittenBytes;
  retryScope(): RetryScope;
  /** Returns the free bytes of the data disk. */
  freeBytes(): number;
  /** Commits a change. @throws {ArchiverReplacedError} @throws {ShardError} */
  change(state: ArchiveState, set: Partial<ArchiveState>, event?: EventText): Promise<ArchiveState>;
  /** Called once the archive is known to be that of this cluster: other jobs may begin. */
  compared(): void;
}

/** Another node is the archiver now, or the archive was forgotten. */
export class ArchiverReplacedError extends Error {
  override readonly name = "PlaceLostError";
}

/** Thrown where another past begins. */
class PastEndedError extends Error {
  override readonly name = "PastEndedError";
  readonly next: ArchiveState;

  constructor(next: ArchiveState) {
    super(`Timeline ${next.past} is starting`);
    this.next = next;
  }
}

/** Thrown where the position was let go: whoever works from it begins again. */
class LetGoError extends Error {
  override readonly name = "LetGoError";
}

/** The last look for pieces that another cluster has put. */
interface Look {
  atMs: number;
  /** The end of the log then. */
  to: number;
  /** Ends of the pieces that this node has put since. */
  readonly ends: Set<number>;
  /** Set after a change of the archiver: the one before may have gone on for a moment. */
  isFirst: boolean;
}

/** A job that waits until a version is in the archive. */
interface Waiter {
  readonly version: number;
  resolve(): void;
  reject(error: unknown): void;
}

const idleMs = 60_000;
const commitMs = 10_000;
/** The pause between two pieces while a job waits for the log. */
const awaitedPauseMs = 50;
const watchMs = 70_000;
const watchPauseMs = 5_000;
/** Time for which a listing may be old. */
const staleMsMax = 60_000;
const comparePauseMs = 5_000;
/** Time between two looks for pieces of another cluster. */
const lookMs = 30_000;
const retryMsMin = 1_000;
const retryMsMax = 30_000;
const stuckMs = 300_000;
/** A backlog of this size is worth no gap, however full the disk is. */
const backlogBytesMin = 67_108_864;
/** A store that answers may be so far behind, however little is kept for one that is away. */
const answeredBytesMin = 8 * 1_073_741_824;
/** Pause between two gaps that are there because the disk is full. */
const fullMs = 60_000;
const gapCountMax = 16;
/** Distance to the present that clocks may have. */
const toleranceMicros = 100_000;

/** Ships the log of one past. */
export class LogShipping {
  readonly #config: ShippingConfig;
  #state: ArchiveState;
  /** All up to it is in the archive. */
  #shipped: number;
  /** Nothing was written between the last piece and this version. */
  #quiet = 0;
  /** The version from which the log in the archive is whole. */
  #wholeFrom: number;
  /** The newest moment that can be restored; 0 for none. */
  #restorable = 0;
  #isProtected = false;
  #isSurveyed = false;
  #phase: ArchivePhase = "comparing";
  readonly #waiters = new Set<Waiter>();
  #hasNewWaiter = false;
  #pausing: { readonly timer: Timer; resolve(): void } | undefined;
  readonly #store: StoreRetrier;
  readonly #offsets = new OffsetLog();
  readonly #configuration = new ConfigurationLog();
  /** Set from a full restart until the timeline has caught up. */
  #pending: PendingShipping | undefined;
  #putAtMs = -Infinity;
  /** Set once a segment may be in the archive, even if its upload seemed to fail. */
  #hasTriedPut = false;
  readonly #look: Look;
  #committedAtMs: number;
  #stuckSinceMs = Infinity;
  #letGoAtMs = -Infinity;
  #gaps: ArchiveGap[] = [];
  /** The last failure of the data here. */
  #lastError: string | undefined;
  #counts = { shippedBytes: 0, shippedCount: 0, gapCount: 0 };

  constructor(config: ShippingConfig) {
    const { state, work } = config;
    this.#config = config;
    this.#state = state;
    this.#shipped = state.position;
    this.#wholeFrom = state.position;
    this.#committedAtMs = work.clock.monotonicMs();
    this.#look = {
      atMs: -Infinity,
      to: state.position,
      ends: new Set(),
      isFirst: state.isCompared,
    };
    this.#store = new StoreRetrier({
      ...work,
      failed: () => this.#waited(),
      pause: (delayMs) => this.#pause(delayMs),
    });
    work.signal.addEventListener("abort", () => {
      this.#wake();
      for (const waiter of this.#waiters) waiter.reject(work.signal.reason);
      this.#waiters.clear();
    });
  }

  /** The state as the meta group has it. */
  get committed(): ArchiveState {
    return this.#state;
  }

  /** True if every step has failed for minutes: another node may be luckier. */
  get isStuck(): boolean {
    return this.#stuckMs >= stuckMs;
  }

  /** Time for which every step has failed, at the store or here. */
  get #stuckMs(): number {
    const hereMs = this.#config.work.clock.monotonicMs() - this.#stuckSinceMs;
    return Math.max(0, hereMs, this.#store.outageMs);
  }

  /** The state as this node knows it: the position may not be committed yet. */
  get state(): ArchiveState {
    return { ...this.#state, position: this.#shipped };
  }

  /** Every write up to this version is in the timeline or in the pending log, but for gaps. */
  get coveredVersion(): number {
    return Math.max(this.#shipped, this.#pending?.covered ?? 0);
  }

  /** False until this node has listed the archive, and so knows whether it has a full backup. */
  get isSurveyed(): boolean {
    return this.#isSurveyed;
  }

  get shippedBytes(): number {
    return this.#counts.shippedBytes;
  }

  get statistics(): ShippingStatistics {
    const { written, work: { replica } } = this.#config;
    const pending = this.#pending?.covered ?? 0;
    const isProtected = this.#isProtected && (this.#phase === "shipping" || pending > 0);
    const reached = isProtected ? Math.max(this.#shipped, this.#quiet, pending) : this.#restorable;
    const isAllThere = isProtected && newestAppliedVersion(this.#config.work) <= reached;
    const ageMs = Math.max(0, Math.round((replica.versionNow - reached) / 1_000));
    const phase = this.#store.isUnavailable ? "waiting" : this.#phase;
    return {
      phase,
      waiting: this.#waitingIn(phase),
      isProtected,
      rpoMs: reached === 0 ? undefined : isAllThere ? 0 : ageMs,
      backlogBytes: written.since(this.#shipped),
      failedCount: this.#store.failedCount,
      lastError: this.#store.lastError ?? this.#lastError,
      gaps: this.#gaps,
      ...this.#counts,
    };
  }

  /** The version from which the archive has the current configuration. */
  get configurationVersion(): number {
    return Math.min(this.#configuration.version, this.#config.work.replica.versionNow);
  }

  /** Records changes of settings, quotas and tokens. */
  observe(meta: MetaState): void {
    const { isNew, state, work: { replica } } = this.#config;
    const isFirst = isNew && this.#configuration.version === 0;
    const now = Math.max(replica.versionNow, replica.closedVersion + 1);
    this.#configuration.observe(meta, isFirst ? state.began.at : now);
  }

  /** Says why nothing is shipped now. */
  #waitingIn(phase: ArchivePhase): string | undefined {
    switch (phase) {
      case "watching":
        return "after a full cluster restart, the archiver checks for cloned clusters for 70 s " +
          "and writes a pending log meanwhile";
      case "comparing":
        return "comparing the end of the archive with the cluster";
      case "waiting":
        return `writes to the archive are failing: ${this.#store.lastError}`;
      case "shipping":
        return undefined;
    }
  }

  /**
   * Works until `signal` is aborted, and rejects with its reason then.
   *
   * @returns The state of the next past, once one has begun.
   * @throws {ArchiverReplacedError}
   */
  async run(): Promise<ArchiveState> {
    try {
      return await this.#run();
    } finally {
      await this.#pending?.stop();
    }
  }

  async #run(): Promise<ArchiveState> {
    let isCompared = this.#config.isNew;
    for (;;) {
      try {
        // No comparison would find them: they may lie below the position.
        if (this.#state.isAhead === true) {
          const why = "may have commits that were lost with the majority of a shard";
          await this.#beginPast("commits_lost", `${this.#state.target} ${why}`);
        }
        if (!isCompared) {
          if (!this.#state.isCompared) await this.#watch();
          await this.#compare();
          isCompared = true;
        }
        await this.#prepare();
        this.#config.compared();
        await this.#ship();
      } catch (error) {
        if (error instanceof PastEndedError) return error.next;
        if (!(error instanceof LetGoError)) throw error;
        await this.#pause(retryMsMin);
      }
    }
  }

  /** Has the log shipped at once. See `ArchiveContext.archived`. */
  async archived(version: number): Promise<void> {
    const gap = this.#gaps.find(({ from, to }) => from < version && version < to);
    if (gap !== undefined) throw letGoFailure(version, gap);
    if (version <= this.#shipped) return;
    // Nobody would tell who comes later.
    this.#config.work.signal.throwIfAborted();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiters.add({ version, resolve, reject });
    this.#hasNewWaiter = true;
    this.#wake();
    this.#pending?.hurry(version);
    await promise;
  }

  /** See `ArchiveContext.isProtected`. */
  async isProtected(): Promise<boolean> {
    if (!this.#isProtected) await this.#survey();
    return this.#isProtected;
  }

  /** Looks for pieces that another cluster puts. */
  async #watch(): Promise<void> {
    const { work: { clock, replica }, lastWindow } = this.#config;
    this.#phase = "watching";
    const pending = this.#pending ??= new PendingShipping({
      work: this.#config.work,
      position: this.#state.position,
      everyMs: this.#config.archive.everyMs,
      configuration: this.#configuration,
      closed: (wanted) => this.#closed(wanted),
      encode: (segment, part) => this.#encode(segment, part),
    });
    const known = new Set((await this.#logPieces(lastWindow)).map(segmentName));
    const startVersion = replica.versionNow;
    const startMs = clock.monotonicMs();
    await this.#store.call(() => this.#survey());
    for (let passedMs = 0; passedMs < watchMs; passedMs = clock.monotonicMs() - startMs) {
      await this.#pause(watchPauseMs);
      for (const segment of await this.#logPieces(lastWindow)) {
        if (known.has(segmentName(segment))) continue;
        known.add(segmentName(segment));
        // The first listing may have been old, and lack what this cluster has put.
        const isLate = clock.monotonicMs() - startMs >= staleMsMax;
        if (isLate || segment.to > startVersion) await this.#endAsClone();
      }
    }
    if (await this.#store.call(() => pending.hasEarlierClone())) await this.#endAsClone();
  }

  /** Compares until the archive has what the cluster has, or surely something else. */
  async #compare(): Promise<void> {
    const { clock } = this.#config.work;
    this.#phase = "comparing";
    const startMs = clock.monotonicMs();
    for (;;) {
      const { position: from } = this.#state;
      const found = await this.#untilCalm(async () => {
        const segments = await this.#logPieces(from);
        return await this.#store.call(() => compareLog(this.#config.work, { segments, from }));
      });
      if (typeof found === "number") {
        this.#shipped = this.#look.to = Math.max(this.#shipped, found);
        this.#look.atMs = clock.monotonicMs();
        if (this.#state.isCompared) return;
        // It counts as compared with the first piece: until then nobody could see this cluster there.
        const set = { position: this.#shipped };
        return await this.#untilCalm(() => this.#change(set));
      }
      this.#lastError = found;
      if (clock.monotonicMs() - startMs >= staleMsMax) {
        await this.#beginPast("commits_lost", `${this.#state.target} ${found}`);
      }
      await this.#pause(comparePauseMs);
    }
  }

  /** Tells the archive of this past, and finds out what can be restored. */
  async #prepare(): Promise<void> {
    const { store, folder, source, cluster: { clusterId } } = this.#config.work;
    const { past: name, began: { at: beganAt, reason, origin, parent }, knownPast } = this.#state;
    if (!await this.#store.call(() => hasTimelineRecord(store, name))) {
      const past = { name, beganAt, clusterId, reason, origin, parent, source };
      await this.#store.call(() => putTimelineRecord(store, { ...past, answersPromotions: true }));
    }
    if (knownPast !== name) await this.#untilCalm(() => this.#change({ knownPast: name }));
    const objects = await this.#store.call(() => store.list(folder));
    // What was set aside in folders of its own does not count.
    const segments = segmentsIn(objects.map((object) => object.name))
      .filter((segment) => segment.folder === folder);
    this.#wholeFrom = wholeFrom(segments, this.#shipped);
    this.#noteReach(segments);
  }

  /** Ships for ever. */
  async #ship(): Promise<never> {
    const { work: { clock }, archive: { everyMs } } = this.#config;
    this.#phase = "shipping";
    for (;;) {
      const startMs = clock.monotonicMs();
      this.#hasNewWaiter = false;
      if (await this.#untilCalm(() => this.#shipNext())) continue;
      if (this.#shipped > this.#state.position) {
        const isIdle =
          newestAppliedVersion(this.#config.work) <= Math.max(this.#shipped, this.#quiet);
        if (isIdle || clock.monotonicMs() - this.#committedAtMs >= commitMs) await this.#commit();
      }
      // Writes may be paused until it has its answer.
      if (this.#hasNewWaiter && this.#waiters.size > 0) continue;
      const pauseMs = this.#waiters.size > 0 ? Math.min(everyMs, awaitedPauseMs) : everyMs;
      await this.#pause(Math.max(1, startMs + pauseMs - clock.monotonicMs()));
    }
  }

  /** Puts the next piece, if one is due. @returns `true` if there is more to ship at once. */
  async #shipNext(): Promise<boolean> {
    const { work, written } = this.#config;
    const { clock, folder } = work;
    written.sample();
    const configuration = this.#configuration;
    if (configuration.hasRevocations) {
      await this.#store.call(() => configuration.writeRevocations(work.store));
    }
    await this.#writeOffsets();
    const after = this.#shipped;
    const wanted = Math.max(0, ...[...this.#waiters].map(({ version }) => version));
    const isDue = wanted > after || clock.monotonicMs() - this.#putAtMs >= idleMs ||
      this.#pending !== undefined ||
      configuration.has(0, work.replica.versionNow - toleranceMicros);
    const through = await this.#closed(isDue ? wanted : undefined);
    if (through <= after) return false;
    await this.#checkBacklog();
    let part = await readLog(this.#reading, { after, through });
    if (part === undefined) return await this.#letGo("VACUUM had already removed those versions");
    if (part.through === after) return false;
    if (part.through === through) await this.#pending?.stop();
    part = this.#pending?.aligned(part, after) ?? part;
    if (isEmptyPart(part) && !isDue) {
      this.#quiet = part.through;
      return false;
    }
    const segment: Segment = { folder, from: after, to: part.through, job: undefined };
    const sizeBytes = await this.#put(segment, part);
    this.#shipped = segment.to;
    configuration.release(segment.to);
    if (segment.to === through) this.#pending = undefined;
    this.#putAtMs = clock.monotonicMs();
    this.#counts.shippedCount++;
    this.#counts.shippedBytes += sizeBytes;
    this.#answerWaiters();
    const isLate = this.#putAtMs - this.#committedAtMs >= commitMs;
    if (isLate || !this.#state.isCompared) await this.#commit();
    return part.through < through;
  }

  /**
   * Returns a version that all shards have closed here, above all that was written until now.
   *
   * @param wanted Set to have it reach this version, and the present.
   */
  async #closed(wanted: number | undefined): Promise<number> {
    const { replica, awaitClosed, currentVersion } = this.#config.work;
    try {
      if (wanted !== undefined) {
        await awaitClosed(Math.max(wanted, replica.versionNow - toleranceMicros));
      } else if (newestAppliedVersion(this.#config.work) > replica.closedVersion) {
        await currentVersion();
      }
    } catch (error) {
      // Without a leader the archive gets what is here.
      if (!(error instanceof ShardError)) throw error;
    }
    return replica.closedVersion;
  }

  async #writeOffsets(): Promise<void> {
    const { offsets, store, folder } = this.#config.work;
    const samples = offsets?.samples() ?? [];
    if (!this.#offsets.isDue(samples)) return;
    await this.#store.call(() => this.#offsets.write(store, { folder, samples }));
  }

  #encode(segment: Segment, { writes, records, changes }: LogPart): Promise<Uint8Array> {
    const { scratch, clock, replica, cluster: { clusterId } } = this.#config.work;
    const metadata = { clusterId, rules: lastingRules(replica.horizons.rules), changes };
    const from = records === undefined ? segment.to : segment.from;
    const value = encodeCoverage({ from, scope: this.#config.retryScope() });
    const coverage = { key: coverageKey, version: segment.to, kind: EntryKind.value, value };
    return writeLogSegment(segment, writes.concat(coverage, records ?? []), {
      scratch,
      clock,
      metadata,
      threadShare,
    });
  }

  async #put(segment: Segment, part: LogPart): Promise<number> {
    const { store } = this.#config.work;
    const bytes = await this.#encode(segment, part);
    const isAlone = await this.#store.call(async () => {
      if (!await this.#isAlone(segment.to)) return false;
      await this.#configuration.write(store, { ...segment, from: 0 });
      this.#hasTriedPut = true;
      await store.put(segmentName(segment), bytes);
      return true;
    });
    if (!isAlone) await this.#endAsClone();
    return bytes.length;
  }

  /**
   * Tells whether only this node puts pieces. A copy of the cluster may have been started while this one could
   * not be seen in the archive.
   *
   * @param end Of the piece that is about to be put, and may be there already: an answer may have been lost.
   */
  async #isAlone(end: number): Promise<boolean> {
    const look = this.#look;
    const nowMs = this.#config.work.clock.monotonicMs();
    look.ends.add(end);
    if (nowMs - look.atMs < lookMs) return true;
    const segments = await this.#listLog(look.to);
    // What was gathered ends where one of its parts did.
    if (!look.isFirst && segments.some(({ to }) => !look.ends.has(to))) return false;
    look.isFirst = false;
    look.atMs = nowMs;
    look.to = Math.max(this.#shipped, ...segments.map(({ to }) => to));
    look.ends.clear();
    look.ends.add(end);
    return true;
  }

  #answerWaiters(): void {
    for (const waiter of this.#waiters) {
      if (waiter.version > this.#shipped) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Moves the committed position, if the meta group takes it now. @throws {ArchiverReplacedError} */
  async #commit(): Promise<void> {
    try {
      const isCompared = this.#state.isCompared || this.#putAtMs > -Infinity;
      await this.#change({ position: this.#shipped, isCompared });
      this.#committedAtMs = this.#config.work.clock.monotonicMs();
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
    }
  }

  async #change(set: Partial<ArchiveState>, event?: EventText): Promise<void> {
    this.#state = await this.#config.change(this.#state, set, event);
  }

  /** Repeats a step until shards and disk let it through. Meanwhile the backlog may become too much. */
  async #untilCalm<Result>(step: () => Promise<Result>): Promise<Result> {
    for (let pauseMs = retryMsMin;; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      try {
        const result = await step();
        this.#stuckSinceMs = Infinity;
        return result;
      } catch (error) {
        if (!(error instanceof ShardError) && !(error instanceof StorageError)) throw error;
        const { signal, clock } = this.#config.work;
        signal.throwIfAborted();
        this.#lastError = error.message;
        this.#stuckSinceMs = Math.min(this.#stuckSinceMs, clock.monotonicMs());
      }
      await this.#pause(pauseMs);
      await this.#checkBacklogCalmly();
    }
  }

  /** Goes on with what must not wait for the store. @throws {LetGoError} @throws {ArchiverReplacedError} */
  async #waited(): Promise<void> {
    const { clock } = this.#config.work;
    // Whoever sees the state change knows that some node was there all the time.
    if (clock.monotonicMs() - this.#committedAtMs >= commitMs) await this.#commit();
    await this.#checkBacklogCalmly();
  }

  /** As `checkBacklog`; what fails is tried at the next look. @throws {LetGoError} */
  async #checkBacklogCalmly(): Promise<void> {
    try {
      await this.#checkBacklog();
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
    }
  }

  /** Lets the position go if too much was written behind it. @throws {LetGoError} @throws {ShardError} */
  async #checkBacklog(): Promise<void> {
    const why = this.#excess();
    if (why !== undefined) await this.#letGo(why);
  }

  /** Says why the backlog is too large; undefined if it is not. */
  #excess(): string | undefined {
    const { archive, written, freeBytes, work: { clock } } = this.#config;
    const backlogBytes = written.since(this.#shipped);
    const size = `${Math.round(backlogBytes / 1_048_576)} MiB`;
    // Writes alone are no reason: a gap would follow the other, and no full backup would ever end.
    const answeredBytesMax = Math.max(archive.backlogBytesMax, answeredBytesMin);
    const backlogBytesMax = this.#store.isUnavailable ? archive.backlogBytesMax : answeredBytesMax;
    if (backlogBytes > backlogBytesMax) return `the backlog reached ${size}`;
    if (backlogBytes > Math.max(freeBytes(), backlogBytesMin)) {
      return `the backlog reached ${size}, which is too much for the free disk space`;
    }
    const nowMs = clock.monotonicMs();
    const isFull = isAnyDiskFull(this.#config.work);
    // Only VACUUM may make room.
    const isStuck = isFull && this.#stuckMs >= fullMs && nowMs - this.#letGoAtMs >= fullMs;
    return isStuck && newestAppliedVersion(this.#config.work) > this.#shipped
      ? "the data disk is full"
      : undefined;
  }

  /** Gives the versions up to now up. @throws {LetGoError} always, or {ShardError}. */
  async #letGo(why: string): Promise<never> {
    const { work: { clock, currentVersion } } = this.#config;
    const { target, isCompared, began } = this.#state;
    const from = this.#shipped;
    if (!isCompared) {
      const reason =
        "was not compared with the cluster, or not written since, before its backlog had " +
        `to be discarded: ${why}`;
      await this.#beginPast("commits_lost", `${target} ${reason}`);
    }
    // Not the newest version: what is on its way below that could still be written.
    const to = await currentVersion();
    // At its beginning, nobody has relied on the past yet. But an archiver before may have been beyond the position.
    const isTold = from > began.at || this.#hasTriedPut || !this.#config.isNew;
    const text = `${target} has a permanent gap from ${timeOf(from)} to ${timeOf(to)}: ${why}`;
    await this.#change({ position: to }, isTold ? eventOf("archive_gap", text) : undefined);
    if (isTold) {
      this.#gaps = [...this.#gaps, { from, to, reason: why }].slice(-gapCountMax);
      this.#counts.gapCount++;
    }
    if (this.#isProtected) this.#restorable = from;
    this.#isProtected = false;
    this.#letGoAtMs = clock.monotonicMs();
    this.#shipped = this.#wholeFrom = to;
    for (const waiter of this.#waiters) {
      if (waiter.version >= to) continue;
      this.#waiters.delete(waiter);
      waiter.reject(letGoFailure(waiter.version, { from, to, reason: why }));
    }
    throw new LetGoError(text);
  }

  #endAsClone(): Promise<never> {
    const text = `a clone of this cluster also archives to ${this.#state.target}`;
    return this.#beginPast("cloned", text);
  }

  /** Ends this past, and begins another. @throws {PastEndedError} always. */
  async #beginPast(reason: PastBeginning["reason"], why: string): Promise<never> {
    for (;;) {
      try {
        await this.#changePast(reason, why);
        throw new PastEndedError(this.#state);
      } catch (error) {
        // What is known now might not be seen again: so it is not given up.
        if (!(error instanceof ShardError)) throw error;
        await this.#pause(retryMsMin);
      }
    }
  }

  async #changePast(reason: PastBeginning["reason"], why: string): Promise<void> {
    const { work: { currentVersion, random, replica } } = this.#config;
    const at = await currentVersion();
    const past = newTimelineName(replica.versionNow, random);
    const text =
      `${why}. Timeline ${past} starts at ${timeOf(at)} with a full backup; the previous ` +
      `timeline was ${this.#state.past}, up to ${timeOf(this.#shipped)}`;
    const began = { at, reason, origin: this.#state.past };
    const kind = reason === "cloned" ? "archive_cloned" : "commits_lost";
    const set = { past, began, position: at, isCompared: true };
    await this.#change(this.#state.isAhead ? { ...set, isAhead: false } : set, eventOf(kind, text));
  }

  /** Lists the pieces of the log that end above a version, once the store answers. */
  #logPieces(after: number): Promise<readonly Segment[]> {
    return this.#store.call(() => this.#listLog(after));
  }

  async #listLog(after: number): Promise<readonly Segment[]> {
    const { store, folder } = this.#config.work;
    const prefix = `${folder}log/`;
    const objects = await store.list(prefix, { after: prefix + versionName(after) });
    return segmentsIn(objects.map(({ name }) => name)).filter(({ to }) => to > after);
  }

  /** Looks for a full backup that leads to now. @throws {ArchiveError} */
  async #survey(): Promise<void> {
    const { store, folder } = this.#config.work;
    const objects = await store.list(folder);
    const segments = segmentsIn(objects.map(({ name }) => name))
      .filter((segment) => segment.folder === folder);
    // The listing at the start may have been old, and a backup that went on after a restart begins before it.
    this.#wholeFrom = wholeFrom(segments, this.#wholeFrom);
    this.#noteReach(segments);
  }

  #noteReach(segments: readonly Segment[]): void {
    const to = this.#shipped;
    const log = { folder: "", from: this.#wholeFrom, to, job: undefined };
    const newest = restorableSpansOf([...segments, log]).at(-1)?.to ?? 0;
    this.#restorable = Math.max(this.#restorable, newest);
    this.#isProtected = newest >= to;
    this.#isSurveyed = true;
  }

  get #reading() {
    const { replica, placed, clock } = this.#config.work;
    const share = shareWithin(this.#config.segmentSizeBytesMax);
    return { replica, placed, clock, owner: this.#state.target, share };
  }

  async #pause(delayMs: number): Promise<void> {
    const { clock, signal } = this.#config.work;
    signal.throwIfAborted();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#pausing = { timer: clock.setTimer(delayMs, resolve), resolve };
    await promise;
    signal.throwIfAborted();
  }

  #wake(): void {
    this.#pausing?.timer.cancel();
    this.#pausing?.resolve();
  }
}

/** Returns the name of a new past: the time of now, and something that no other one has. */
export function newTimelineName(now: number, random: ArchiveContext["random"]): string {
  return `${versionName(now).slice(0, 15)}-${random.bytes(4).toHex()}`;
}

/** Returns the version from which the pieces of a log lead to another without a gap. */
function wholeFrom(segments: readonly Segment[], to: number): number {
  let from = to;
  const log = segments.filter(({ job }) => job === undefined);
  for (const segment of log.sort((left, right) => right.to - left.to)) {
    if (segment.to >= from) from = Math.min(from, segment.from);
  }
  return from;
}

/** Returns the rules without what changes all the time, so that equal pieces have equal bytes. */
function lastingRules(rules: readonly RetentionRule[]): readonly RetentionRule[] {
  return rules.filter(({ isRetired }) => !isRetired).map((rule) => ({
    prefix: rule.prefix,
    retentionMicros: rule.retentionMicros,
    versionCount: rule.versionCount,
    isRetired: false,
    version: 0,
  }));
}

function letGoFailure(version: number, { from, to, reason }: ArchiveGap): ArchiveError {
  const gap = `the log from ${timeOf(from)} to ${timeOf(to)} was discarded: ${reason}`;
  return new ArchiveError(
    "not_covered",
    `The archive has a permanent gap at ${timeOf(version)}: ${gap}`,
  );
}
