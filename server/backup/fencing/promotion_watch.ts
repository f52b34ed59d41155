/**
 * Polls one archive for promotion records, which tell a primary that a standby has taken its place.
 *
 * When it finds one, it determines whether the cluster kept archiving at the time of the promotion. `fencing.ts` bases
 * its decision on that. The evidence is this process's record of checks and outages (`watch_history.ts`), or for an
 * earlier promotion the segments in the archive.
 *
 * A cluster that has not written to the archive also reads the records of other timelines (`unlisted.ts`).
 *
 * @module
 */
import { type Clock, errorText, withTimeLimit } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  getPromotion,
  ignoreArchiveError,
  listSegments,
  type ObjectStore,
  type PromotionRecord,
  readingCopies,
  restoreTraces,
  wrapStore,
} from "../../../storage/mod.ts";
import {
  archiveOf,
  type ArchiveState,
  clusterIdsOf,
  type FoundPromotion,
  pause,
} from "../../../sharding/backup/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { abortableStore } from "../abortable_store.ts";
import { countEarlierTakeovers } from "./earlier_takeovers.ts";
import type { FencingContext } from "./fencing_record.ts";
import { adoptRecord, countRecords, isCounted, lineageOf } from "../restore/lineage_records.ts";
import { isLaterTakeover, isTimelineOf } from "../standby/takeover_order.ts";
import { type Unlisted, unlistedIn, watchedTimelines } from "./unlisted.ts";
import { WatchHistory } from "./watch_history.ts";

/** Dependencies of a {@linkcode PromotionWatch}. */
export interface WatchingNode extends FencingContext {
  /** Tells whether the process has just resumed after a suspension. */
  wasSuspended(): boolean;
  /** False while the writes of this process still wait for its first check. */
  hasServed(): boolean;
  /** Called when a promotion is ready for a decision, or a record has been passed over. */
  onFinding(): void;
}

/** A promotion record on which the cluster has not decided yet. */
export interface UndecidedPromotion {
  readonly promotion: FoundPromotion;
  /** Undefined while the archive is searched for evidence. */
  readonly keptArchiving: boolean | undefined;
  /** When the record was found, on the monotonic clock. */
  readonly atMs: number;
}

/** What a cluster did at a takeover. It was `watching` if this process has had no outage since, and is fenced if `absent`. */
type Evidence = "watching" | "running" | "absent";

/** An archive that is silent for this long during a check has an outage, and writes wait no longer for it. */
export const checkMsMax = 3_000;
/** The most reads that one attempt starts while none responds. */
const readCountMax = 20;
/** The same for one request during an investigation, while writes wait. */
const requestCountMax = 5;
const attemptCount = 3;
const retryMs = 150;
/** Uploads rely on a check for this long. */
const freshMs = 5_000;
/** The time that a restored cluster spends on the proof that a takeover has preceded it. */
const orderingMsMax = 15_000;

/** Watches the timelines of a cluster in one archive. */
export class PromotionWatch {
  readonly target: string;
  readonly #store: ObjectStore;
  readonly #node: WatchingNode;
  #history: WatchHistory;
  /** The timelines of the last check. */
  #watched: readonly string[] = [];
  /** The timelines of other clusters that the last check has read. */
  #related: readonly string[] = [];
  /** The version at which this process began to watch. */
  readonly #startedAt: number;
  #running: Promise<void> | undefined;
  #finding: UndecidedPromotion | undefined;
  /** The running search for evidence on a record of the cluster's own timelines. */
  #investigation: Promise<void> | undefined;
  /** A record that will fence the cluster once those before it have their decisions. */
  #laterFence: FoundPromotion | undefined;
  /** True if the last read has found a record, but failed on those after it. */
  #isReadIncomplete = false;
  /** True while it is open whether a record has preceded the restore of this cluster. */
  #isOrdering = false;
  /** By timeline, the number of the last record that a check has passed over. */
  readonly #passedNumbers = new Map<string, number>();
  /** The start of the running check, or the last response of the archive since. */
  #silentSinceMs = 0;
  /** True if the last read took longer than a check should. */
  #isSlow = false;
  #checkedAtMs = -Infinity;
  #failure: ArchiveError | undefined;

  constructor({ target, store }: { target: string; store: ObjectStore }, node: WatchingNode) {
    this.target = target;
    this.#store = store;
    this.#node = node;
    this.#startedAt = node.replica.versionNow;
    this.#history = new WatchHistory(node.clock.monotonicMs(), node.clock.wallMicros() / 1_000);
  }

  /** The error of the last check, if it failed. */
  get failure(): ArchiveError | undefined {
    return this.#failure;
  }

  /** The promotion that has been found, until the cluster has decided on it. */
  get finding(): UndecidedPromotion | undefined {
    if (this.#finding === undefined) return undefined;
    if (!this.#isUndecided(this.#finding.promotion)) this.#finding = undefined;
    return this.#finding;
  }

  /** The records that do not concern this cluster, until it has committed that. They may become unreadable later. */
  get passed(): readonly Pick<FoundPromotion, "timeline" | "number">[] {
    return [...this.#passedNumbers].map(([timeline, number]) => ({ timeline, number }))
      .filter(({ timeline, number }) =>
        [...this.#watched, ...this.#related].includes(timeline) &&
        number > (this.#node.record.state.fencing?.decidedCounts?.[timeline] ?? -1)
      );
  }

  /** True while a record has no decision, and this node would fence the cluster. */
  get isFencePending(): boolean {
    const { finding } = this;
    if (this.#laterFence && !this.#isUndecided(this.#laterFence)) this.#laterFence = undefined;
    return this.#isOrdering || this.#laterFence !== undefined ||
      (finding !== undefined && finding.keptArchiving !== true);
  }

  /** The time since the last check; Infinity if it failed, or was followed by an outage. */
  get ageMs(): number {
    return this.#isReadIncomplete ? Infinity : this.#node.clock.monotonicMs() - this.#checkedAtMs;
  }

  /** Records that the cluster is not archiving, or that this node cannot tell. */
  noteOutage(): void {
    this.#history.noteOutage();
    this.#checkedAtMs = -Infinity;
  }

  /** Checks the archive, or joins the check in progress. Never rejects: see {@linkcode failure}. */
  check(): Promise<void> {
    return this.#running ??= this.#check().finally(() => this.#running = undefined);
  }

  /** Returns a store that checks before it uploads, so that a fenced cluster does not extend its timeline. */
  guard(store: ObjectStore): ObjectStore {
    const guarded = wrapStore(store, (call) => call());
    guarded.put = async (name, bytes): Promise<void> => {
      if (this.#node.wasSuspended()) this.noteOutage();
      if (this.ageMs > freshMs) await this.check();
      this.requireNoSuccessor();
      try {
        await store.put(name, bytes);
        this.#noteResponse();
      } catch (error) {
        this.#checkedAtMs = -Infinity;
        throw error;
      }
    };
    return guarded;
  }

  /** @throws {ArchiveError} Unless the last check allows the cluster to go on archiving. */
  requireNoSuccessor(): void {
    // Credentials that cannot read the records must not stop archiving. The job `fencing` reports them.
    if (this.#failure?.code === "store_unavailable") throw this.#failure;
    // The first upload ends the search in the lineage, which may have further records.
    if (this.isFencePending || this.finding?.promotion.isAdopted || !this.#ownsTimeline) {
      throw new ArchiveError("store_unavailable", "The timeline may have a successor");
    }
  }

  get #archive(): ArchiveState | undefined {
    return archiveOf(this.#node.record.state.archives, this.target);
  }

  get #unlisted(): Unlisted | undefined {
    const { machine: { state }, identity, mark } = this.#node;
    // A recovered node replays the states of its former cluster.
    const isCurrent = mark.version >= 20 && state.clusterId === identity.clusterId;
    return isCurrent ? unlistedIn(state, this.target) : undefined;
  }

  get #ownsTimeline(): boolean {
    return this.#node.record.role.ownsTimeline;
  }

  #isUndecided({ timeline, number, isAdopted }: FoundPromotion): boolean {
    // A node that lags may have found the record of a timeline that the cluster has left since.
    const archive = this.#archive;
    const isOwn = isAdopted
      ? this.#unlisted !== undefined
      : archive !== undefined && watchedTimelines(archive).includes(timeline);
    return this.#ownsTimeline && isOwn && number > this.#decidedCount(timeline);
  }

  #decidedCount(timeline: string): number {
    return this.#node.record.state.fencing?.decidedCounts?.[timeline] ?? 0;
  }

  #passedCount(timeline: string): number {
    return Math.max(this.#decidedCount(timeline), this.#passedNumbers.get(timeline) ?? 0);
  }

  async #check(): Promise<void> {
    const { clock, signal } = this.#node;
    if (this.#archive === undefined && this.#unlisted === undefined) return;
    this.#silentSinceMs = clock.monotonicMs();
    for (let attempt = 1; attempt <= attemptCount; attempt++) {
      if (attempt > 1) await pause(retryMs, { clock, signal });
      try {
        // A result that an outage has delayed may be outdated, so read again, unless the archive is always slow.
        const wasSlow = this.#isSlow;
        this.#isSlow = await this.#hedgedRead() > checkMsMax;
        if (this.#isSlow && !wasSlow) this.#isSlow = await this.#hedgedRead() > checkMsMax;
        this.#failure = undefined;
        this.#checkedAtMs = clock.monotonicMs();
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (attempt < attemptCount) continue;
        this.#failure = error instanceof ArchiveError
          ? error
          : new ArchiveError("store_unavailable", errorText(error), { cause: error });
      }
    }
    this.noteOutage();
  }

  /** Starts further reads while none completes, because a request may be lost. Returns the duration of the winner. */
  async #hedgedRead(): Promise<number> {
    const { clock, signal } = this.#node;
    const losers = new AbortController();
    const abortable = abortableStore(abortableStore(this.#store, losers.signal), signal);
    const observed = wrapStore(abortable, async (call) => {
      const result = await call();
      this.#noteResponse();
      return result;
    });
    // A record may have been written and lost while this node was not watching.
    const store = this.#checkedAtMs === -Infinity ? readingCopies(observed) : observed;
    let readCount = 0;
    const read = (): Promise<number> => {
      readCount++;
      const elapsedMs = stopwatch(clock);
      return this.#read(store).then(elapsedMs);
    };
    try {
      return await hedged(read, { clock, countMax: readCountMax });
    } finally {
      if (readCount > 1) losers.abort();
    }
  }

  /** Records an outage if a check has waited too long for any response of the archive. */
  #noteResponse(): void {
    const nowMs = this.#node.clock.monotonicMs();
    const wasSilent = this.#running !== undefined && nowMs - this.#silentSinceMs >= checkMsMax;
    if (wasSilent) this.#history.noteOutage();
    this.#silentSinceMs = nowMs;
  }

  /** Reads the next promotion record of each timeline. If there is none, the check counts as successful. */
  async #read(store: ObjectStore): Promise<void> {
    const { clock } = this.#node;
    const [archive, target, unlisted] = [this.#archive, this.target, this.#unlisted];
    if ((archive ?? unlisted) === undefined || !this.#ownsTimeline) return;
    if (this.#isOrdering) return;
    // A hedged read that returned before the search has ended would abort it.
    if (this.finding !== undefined) return await this.#investigation;
    this.#isReadIncomplete = false;
    const elapsedMs = stopwatch(clock);
    const timelines = archive === undefined ? [] : watchedTimelines(archive);
    // Earlier checks prove nothing about a predecessor that the cluster has only just found in the archive.
    if (!this.#history.isEmpty && timelines.slice(1).some((one) => !this.#watched.includes(one))) {
      this.#history = new WatchHistory(clock.monotonicMs(), clock.wallMicros() / 1_000);
    }
    this.#watched = timelines;
    // Hedged reads join an investigation, so it must repeat lost requests itself.
    const persistent = wrapStore(
      store,
      (call) =>
        this.#investigation === undefined
          ? call()
          : hedged(call, { clock, countMax: requestCountMax }),
    );
    const takeovers = this.#openTakeovers(persistent, timelines);
    const first = await takeovers.next();
    const next = first.done ? this.#lostFence() : first.value;
    if (next !== undefined) {
      return await (this.#investigation ??= this.#investigate(next, takeovers)
        .finally(() => this.#investigation = undefined));
    }
    const adopted = unlisted && await this.#readLineage(store, unlisted);
    if (unlisted !== undefined && adopted !== undefined) {
      const restoredAt = this.#node.machine.state.events.find(({ kind }) => kind === "restored")
        ?.atMicros;
      // A record that an earlier check has not seen is certainly later than the restore.
      const mayBeEarlier = restoredAt !== undefined && !unlisted.isPromoted &&
        this.#history.isEmpty;
      return await (mayBeEarlier
        ? this.#order(adopted, { ...unlisted, restoredAt })
        : this.#investigate(adopted));
    }
    // An unmounted directory has no records either.
    await requireArchive(store, target, archive?.knownPast);
    // A read that an outage has delayed does not count as a check, or the history would hide that outage.
    const isCurrent = elapsedMs() < checkMsMax || this.#isSlow;
    if (this.#node.wasSuspended()) this.noteOutage();
    if (isCurrent) this.#history.noteCheck(clock.monotonicMs(), clock.wallMicros() / 1_000);
  }

  /** Returns the record that holds back writes, if checks no longer reach it. It takes the first missing number. */
  #lostFence(): FoundPromotion | undefined {
    const fence = this.#laterFence;
    if (fence === undefined || !this.#isUndecided(fence)) return undefined;
    const number = this.#passedCount(fence.timeline) + 1;
    return number <= fence.number ? this.#laterFence = { ...fence, number } : undefined;
  }

  /** Yields one record of each takeover that needs a decision. It passes over the records before the first. */
  async *#openTakeovers(
    store: ObjectStore,
    timelines: readonly string[],
  ): AsyncGenerator<FoundPromotion, void> {
    const found = new Set<string>();
    for (const timeline of timelines) {
      for (let number = this.#decidedCount(timeline) + 1;; number++) {
        const record = await getPromotion(store, { timeline, number });
        if (record === undefined) break;
        const isOpen = this.#concerns(record)
          ? !(record.isIndirect && await this.#isCounted(store, record))
          : await this.#isLaterRecovery(store, record);
        const takeover = `${record.successorId} ${record.promotedAt}`;
        if (isOpen && !found.has(takeover)) {
          found.add(takeover);
          yield { ...record, target: this.target, number };
        } else if (found.size === 0) this.#pass(timeline, number);
      }
    }
  }

  /** Passes over the records that the restore has missed in an outdated copy, and investigates the next. */
  async #order(
    adopted: FoundPromotion,
    { restoredAt, ...unlisted }: Unlisted & { readonly restoredAt: number },
  ): Promise<void> {
    const { clock, signal, machine } = this.#node;
    if (this.#isOrdering) return;
    this.#isOrdering = true;
    const ended = new AbortController();
    const store = abortableStore(abortableStore(this.#store, ended.signal), signal);
    const doubt = { isOrderUnknown: true } as const;
    const findNext = async (): Promise<readonly FoundPromotion[]> => {
      const ownIds = clusterIdsOf(machine.state);
      // A restore that has left its trace here has counted the records here.
      const traces = await restoreTraces(store);
      if (traces.some(({ clusterId }) => ownIds.includes(clusterId))) return [adopted];
      const counts = await countEarlierTakeovers(store, {
        ...{ clock, signal, restoredAt },
        related: await lineageOf(store, machine.state),
        passedCount: (timeline) => this.#passedCount(timeline),
      });
      for (const [timeline, count] of counts) this.#pass(timeline, count);
      const next = await this.#readLineage(store, unlisted);
      return next === undefined ? [] : [{ ...next, ...doubt }];
    };
    try {
      const finding = findNext().catch(ignoreArchiveError);
      const [next] = await withTimeLimit(finding, { clock, limitMs: orderingMsMax }) ??
        [{ ...adopted, ...doubt }];
      if (next !== undefined) await this.#investigate(next);
    } finally {
      ended.abort(new ArchiveError("store_unavailable", "The check has taken too long"));
      this.#isOrdering = false;
    }
  }

  /** Returns the earliest record in the lineage that needs a decision. Its takeover's other records then need none. */
  async #readLineage(
    store: ObjectStore,
    { since, isPromoted, lateTimeline }: Unlisted,
  ): Promise<FoundPromotion | undefined> {
    const { state } = this.#node.machine;
    const related = await lineageOf(store, state);
    const timelines = this.#related = related.map(({ name }) => name);
    if (!isPromoted && related.length > 0) {
      await this.#countOnce(store, { source: related[0].name, lateTimeline });
    }
    const ownIds = clusterIdsOf(state);
    const isOwn = ({ successorId, promotedAt }: PromotionRecord): boolean =>
      ownIds.includes(successorId) && promotedAt === state.standby?.parent?.promotedAt;
    const found = await Promise.all(related.map(async (one): Promise<FoundPromotion[]> => {
      const timeline = one.name;
      for (let number = this.#passedCount(timeline) + 1;; number++) {
        const read = await getPromotion(store, { timeline, number });
        if (read === undefined) return [];
        const record = adoptRecord(read, { ...one, since });
        const theirs = related.findLast((other) => isTimelineOf(read, other))?.name;
        const isLater = !isPromoted
          ? !await this.#isCounted(store, read)
          : !ownIds.includes(read.successorId) &&
            await isLaterTakeover(store, read, { timelines, isOwn, theirs });
        const isOpen = isLater && this.#concerns(record);
        if (isOpen) return [{ ...record, target: this.target, number, isAdopted: true }];
        this.#pass(timeline, number);
      }
    }));
    // A direct record shows best whether the successor descends from a copy.
    return found.flat().sort((left, right) =>
      left.promotedAt - right.promotedAt || Number(!right.isIndirect) - Number(!left.isIndirect)
    ).at(0);
  }

  /** Passes over the records that exist, unless the restore or an earlier check has counted them. */
  async #countOnce(
    store: ObjectStore,
    { source, lateTimeline }: { readonly source: string; readonly lateTimeline?: string },
  ): Promise<void> {
    const mark = lateTimeline ?? source;
    const isDone = (): boolean =>
      this.#passedNumbers.has(mark) ||
      this.#node.record.state.fencing?.decidedCounts?.[mark] !== undefined;
    if (isDone()) return;
    const counts = await countRecords(store, source);
    if (isDone()) return;
    for (const [timeline, count] of Object.entries(counts)) this.#pass(timeline, count);
    this.#pass(mark, 0);
  }

  /** Tells whether a record is that of a recovery which has followed this cluster's, and may not have seen its timeline. */
  async #isLaterRecovery(
    store: ObjectStore,
    record: PromotionRecord,
  ): Promise<boolean> {
    const { clusterId } = this.#node.identity;
    const archive = this.#archive;
    const isUnlisted = archive?.isAhead === true || archive?.knownPast !== archive?.past;
    return isUnlisted && record.successorId !== clusterId &&
      this.#concerns({ ...record, writerId: undefined }) &&
      await isLaterTakeover(store, record, {
        timelines: this.#watched,
        isOwn: ({ successorId }) => successorId === clusterId,
      });
  }

  /** Passes over a record, and has that committed at once: a later process may judge it differently. */
  #pass(timeline: string, number: number): void {
    if (number <= (this.#passedNumbers.get(timeline) ?? -1)) return;
    this.#passedNumbers.set(timeline, number);
    this.#node.onFinding();
  }

  /** See {@linkcode isCounted}. */
  async #isCounted(store: ObjectStore, record: PromotionRecord): Promise<boolean> {
    const { machine: { state }, mark } = this.#node;
    const counts = new Map(Object.entries(state.fencing?.decidedCounts ?? {}));
    for (const { timeline, number } of this.passed) counts.set(timeline, number);
    return mark.version >= 20 && await isCounted(store, record, { state, counts });
  }

  /** Tells whether a record needs a decision. A takeover may leave records for several timelines of one cluster. */
  #concerns({ writerId, successorId, promotedAt }: PromotionRecord): boolean {
    const { identity, mark, record } = this.#node;
    // Release 0.6.0 decides on every record.
    if (mark.version < 20) return true;
    const last = record.state.fencing?.failover;
    const isDecided = promotedAt > 0 && last?.promotedAt === promotedAt &&
      last.successorId === successorId;
    // A later recovery replaces an earlier one. An empty ID stands for a timeline whose record was unreadable.
    const isForOther = writerId !== undefined && writerId !== identity.clusterId &&
      (writerId !== "" || successorId === identity.clusterId);
    return !isDecided && !isForOther;
  }

  /** Tells whether a successor has its data from a restore, or from a copy of the disk of a node that runs here. */
  #isByCopy({ isFromCopy, survivorId }: PromotionRecord): boolean {
    const { identity, channel } = this.#node;
    return isFromCopy === true ||
      (survivorId !== undefined &&
        (survivorId === identity.nodeId || channel.isConnected(survivorId)));
  }

  /**
   * Sets {@linkcode finding} at once, which holds back writes, and completes it with the evidence.
   *
   * @param later The takeovers that follow. After an outage, writes must not resume if one of them fences the cluster.
   */
  async #investigate(
    record: FoundPromotion,
    later: AsyncIterable<FoundPromotion> | readonly FoundPromotion[] = [],
  ): Promise<void> {
    const { clock, onFinding } = this.#node;
    if (this.finding !== undefined) return;
    const { ends: _, ...promotion } = record;
    const finding = { promotion, keptArchiving: undefined, atMs: clock.monotonicMs() };
    this.#finding = finding;
    if (this.#node.wasSuspended()) this.noteOutage();
    // Sampled once, because the first check may time out while the archive is searched.
    const hasServed = !this.#history.isEmpty || this.#node.hasServed();
    let evidence: Evidence = "absent";
    try {
      const { timeline, number } = this.#laterFence ?? {};
      if (timeline === record.timeline && number === record.number) return;
      evidence = await this.#evidenceOf(record, { hasServed });
      if (evidence !== "running" || this.#laterFence !== undefined) return;
      for await (const next of later) {
        if (await this.#evidenceOf(next, { hasServed }) !== "absent") continue;
        this.#laterFence = next;
        break;
      }
    } catch (error) {
      // The next attempt starts over, because a record that was not read may fence the cluster.
      this.#isReadIncomplete = evidence === "running";
      throw error;
    } finally {
      const keptArchiving = evidence !== "absent";
      this.#finding = this.#isReadIncomplete ? undefined : { ...finding, keptArchiving };
      onFinding();
    }
  }

  /** Determines what the cluster was doing at a takeover. */
  async #evidenceOf(
    { ends, ...promotion }: FoundPromotion,
    { hasServed }: { readonly hasServed: boolean },
  ): Promise<Evidence> {
    const { clock, signal, replica } = this.#node;
    const { timeline, promotedAt, recordedAt = promotedAt, isIndirect } = promotion;
    const isFirstCheck = this.#history.isEmpty;
    const now = { nowMs: clock.monotonicMs(), versionNow: replica.versionNow };
    // A takeover reaches a related cluster with its record.
    const dated = isIndirect && ends ? { ...promotion, promotedAt: recordedAt } : promotion;
    const time = this.#history.timeOf(dated, now);
    // Without an earlier check, only the successor can tell which segments preceded its record.
    const end = isFirstCheck ? ends?.[timeline] : undefined;
    // The earliest time of the promotion, as a version of this cluster.
    const above = end ??
      (isFirstCheck ? promotedAt : Math.round(now.versionNow - (now.nowMs - time.from) * 1_000));
    // Counting back across a suspension dates the promotion too early, by up to this much.
    const errorMs = this.#history.uncountedMs(time.from, now.nowMs, clock.wallMicros() / 1_000);
    if (this.#history.covers({ from: time.from, to: time.to + errorMs })) return "watching";
    // A copy cannot tell a lost original from one that is cut off, so it never stops one that was serving. Its clock
    // may be ahead, so the start time alone does not show that.
    const isTrial = hasServed && this.#isByCopy(promotion) &&
      this.#startedAt <= (ends?.[timeline] ?? promotedAt);
    if (isTrial) return "running";
    const isUnreadable = promotedAt === 0;
    const wasWatching = !isFirstCheck && above + errorMs * 1_000 >= this.#startedAt;
    // The segments of an adopted record's timeline are another cluster's.
    if (isUnreadable || wasWatching || promotion.isAdopted) return "absent";
    // An earlier process may have gone on archiving. Uploads of the current process prove nothing.
    const listing = listSegments(abortableStore(this.#store, signal), `${timeline}/`, { above });
    const { segments = [] } = await withTimeLimit(listing, { clock, limitMs: checkMsMax }) ?? {};
    const hasGoneOn = segments.some(({ to }) =>
      to > above && (isFirstCheck || to <= this.#startedAt)
    );
    return hasGoneOn ? "running" : "absent";
  }
}

/** Starts a further read whenever none has completed in time, and returns the first result. @throws {ArchiveError} */
async function hedged<T>(
  read: () => Promise<T>,
  { clock, countMax }: { readonly clock: Clock; readonly countMax: number },
): Promise<T> {
  const reads: Promise<{ readonly result: T }>[] = [];
  while (reads.length < countMax) {
    reads.push(read().then((result) => ({ result })));
    const first = await withTimeLimit(Promise.race(reads), { clock, limitMs: checkMsMax });
    if (first !== undefined) return first.result;
  }
  throw new ArchiveError("store_unavailable", "The archive does not respond to reads");
}

/** Returns a function that tells the milliseconds since this call. Only the wall clock counts a suspension. */
export function stopwatch(clock: Clock): () => number {
  const [startMs, startMicros] = [clock.monotonicMs(), clock.wallMicros()];
  return () => Math.max(clock.monotonicMs() - startMs, (clock.wallMicros() - startMicros) / 1_000);
}
