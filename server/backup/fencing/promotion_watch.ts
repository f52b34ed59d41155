/**
 * One node's checks of one archive for promotion records, and its evidence that the cluster kept archiving.
 *
 * @module
 */
import { type Clock, withTimeLimit } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  getPromotion,
  listSegments,
  type ObjectStore,
} from "../../../storage/mod.ts";
import { type ArchiveState, type FoundPromotion, pause } from "../../../sharding/backup/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { abortableStore, wrapStore } from "../abortable_store.ts";
import { WatchHistory } from "./watch_history.ts";

/** Dependencies of a {@linkcode PromotionWatch}. */
export interface PromotionWatchConfig {
  readonly store: ObjectStore;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  ownsTimeline(): boolean;
  wasSuspended(): boolean;
  archive(): ArchiveState | undefined;
  decidedCount(timeline: string): number;
  versionNow(): number;
  onFinding(): void;
}

/** A record without a decision. */
export interface UndecidedPromotion {
  readonly promotion: FoundPromotion;
  /** Undefined while the archive is searched for evidence. */
  readonly keptArchiving: boolean | undefined;
  readonly atMs: number;
}

/** An archive that is silent for this long during a check has an outage, and writes wait no longer for it. */
export const checkMsMax = 3_000;
const readCountMax = 20;
const attemptCount = 3;
const retryMs = 150;
/** Uploads rely on a check for this long. */
const freshMs = 5_000;

/** Watches the timelines of a cluster in one archive. */
export class PromotionWatch {
  readonly #config: PromotionWatchConfig;
  readonly #history = new WatchHistory();
  readonly #startedAt: number;
  #running: Promise<void> | undefined;
  #finding: UndecidedPromotion | undefined;
  #silentSinceMs = 0;
  /** True if the last read took longer than a check should. */
  #isSlow = false;
  #checkedAtMs = -Infinity;
  #failure: ArchiveError | undefined;

  constructor(config: PromotionWatchConfig) {
    this.#config = config;
    this.#startedAt = config.versionNow();
  }

  get finding(): UndecidedPromotion | undefined {
    if (this.#finding === undefined) return undefined;
    const { ownsTimeline, decidedCount } = this.#config;
    const { timeline, number } = this.#finding.promotion;
    // A node that lags may have found the record of a timeline that the cluster has left since.
    const archive = this.#config.archive();
    const isOwn = ownsTimeline() && archive !== undefined &&
      timelinesOf(archive).includes(timeline);
    if (!isOwn || number <= decidedCount(timeline)) this.#finding = undefined;
    return this.#finding;
  }

  /** True while a record has no decision, and this node would fence the cluster. */
  get isFencePending(): boolean {
    const { finding } = this;
    return finding !== undefined && finding.keptArchiving !== true;
  }

  /** The time since the last check; Infinity if it failed, or was followed by an outage. */
  get ageMs(): number {
    return this.#config.clock.monotonicMs() - this.#checkedAtMs;
  }

  /** Records that the cluster is not archiving, or that this node cannot tell. */
  noteOutage(): void {
    this.#history.noteOutage();
    this.#checkedAtMs = -Infinity;
  }

  /** Checks the archive, or joins the check in progress. A failure of the archive is not thrown. */
  check(): Promise<void> {
    return this.#running ??= this.#check().finally(() => this.#running = undefined);
  }

  /** Returns a store that checks before it uploads, so that a fenced cluster does not extend its timeline. */
  guard(store: ObjectStore): ObjectStore {
    const guarded = wrapStore(store, (call) => call());
    guarded.put = async (name, bytes): Promise<void> => {
      if (this.#config.wasSuspended()) this.noteOutage();
      if (this.ageMs > freshMs) await this.check();
      // Credentials that cannot read the records must not stop the archive.
      if (this.#failure?.code === "store_unavailable") throw this.#failure;
      if (this.isFencePending || !this.#config.ownsTimeline()) {
        throw new ArchiveError("store_unavailable", "The timeline may have a successor");
      }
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

  async #check(): Promise<void> {
    const { clock, signal } = this.#config;
    if (this.#config.archive() === undefined) return;
    this.#silentSinceMs = clock.monotonicMs();
    for (let attempt = 1; attempt <= attemptCount; attempt++) {
      if (attempt > 1) await pause(retryMs, { clock, signal });
      try {
        // An outage may have delayed the result. If the next one is slow too, so is the archive.
        const wasSlow = this.#isSlow;
        this.#isSlow = await this.#firstRead() > checkMsMax;
        if (this.#isSlow && !wasSlow) this.#isSlow = await this.#firstRead() > checkMsMax;
        this.#failure = undefined;
        this.#checkedAtMs = clock.monotonicMs();
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ArchiveError)) throw error;
        if (attempt === attemptCount) this.#failure = error;
      }
    }
    this.noteOutage();
  }

  /** Starts further reads while none completes, because a request may be lost. Returns the duration of the winner. */
  async #firstRead(): Promise<number> {
    const { clock, signal } = this.#config;
    const losers = new AbortController();
    const ending = abortableStore(abortableStore(this.#config.store, losers.signal), signal);
    const store = wrapStore(ending, async (call) => {
      const result = await call();
      this.#noteResponse();
      return result;
    });
    const reads: Promise<number>[] = [];
    try {
      while (reads.length < readCountMax) {
        const startMs = clock.monotonicMs();
        reads.push(this.#read(store).then(() => clock.monotonicMs() - startMs));
        const durationMs = await withTimeLimit(Promise.race(reads), { clock, limitMs: checkMsMax });
        if (durationMs !== undefined) return durationMs;
      }
      throw new ArchiveError("store_unavailable", "The archive does not respond to reads");
    } finally {
      if (reads.length > 1) losers.abort();
    }
  }

  #noteResponse(): void {
    const nowMs = this.#config.clock.monotonicMs();
    const wasSilent = this.#running !== undefined && nowMs - this.#silentSinceMs >= checkMsMax;
    if (wasSilent) this.#history.noteOutage();
    this.#silentSinceMs = nowMs;
  }

  async #read(store: ObjectStore): Promise<void> {
    const { clock, decidedCount } = this.#config;
    const archive = this.#config.archive();
    if (archive === undefined || !this.#config.ownsTimeline() || this.finding !== undefined) return;
    const { target, knownPast } = archive;
    const startMs = clock.monotonicMs();
    for (const timeline of timelinesOf(archive)) {
      const number = decidedCount(timeline) + 1;
      const record = await getPromotion(store, { timeline, number });
      if (record !== undefined) return await this.#judge({ ...record, target, number });
    }
    // An unmounted directory has no records either.
    await requireArchive(store, { target, knownPast: () => knownPast });
    // A period must not begin within the outage that has delayed this read.
    const isCurrent = clock.monotonicMs() - startMs < checkMsMax || this.#isSlow;
    if (isCurrent) this.#history.noteCheck(clock.monotonicMs());
  }

  async #judge(promotion: FoundPromotion): Promise<void> {
    const { clock, store, signal, versionNow, onFinding } = this.#config;
    const { timeline, promotedAt } = promotion;
    if (this.finding !== undefined) return;
    const finding = { promotion, keptArchiving: undefined, atMs: clock.monotonicMs() };
    this.#finding = finding;
    onFinding();
    if (this.#config.wasSuspended()) this.noteOutage();
    const { isEmpty } = this.#history;
    const now = { nowMs: finding.atMs, versionNow: versionNow() };
    const time = this.#history.timeOf(promotion, now);
    const above = Math.round(now.versionNow - (now.nowMs - time.from) * 1_000);
    let keptArchiving = this.#history.covers(time);
    try {
      if (keptArchiving || promotedAt === 0 || (!isEmpty && above >= this.#startedAt)) return;
      // An earlier process may have gone on archiving. What this one has uploaded since its start proves nothing.
      const listing = listSegments(abortableStore(store, signal), `${timeline}/`, { above });
      const { segments = [] } = await withTimeLimit(listing, { clock, limitMs: checkMsMax }) ?? {};
      keptArchiving = segments.some(({ to }) => to > above && (isEmpty || to <= this.#startedAt));
    } finally {
      this.#finding = { ...finding, keptArchiving };
      onFinding();
    }
  }
}

/** Returns the timelines that standbys may follow. They stay on the old one if the cluster has lost commits. */
export function timelinesOf({ past, began: { reason, origin } }: ArchiveState): readonly string[] {
  return reason === "commits_lost" && origin !== undefined ? [past, origin] : [past];
}
