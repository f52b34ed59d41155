/**
 * One node's checks of one archive for promotion records, and its evidence that the cluster kept archiving.
 *
 * @module
 */
import { type Clock, withTimeLimit } from "../../../storage/env/mod.ts";
import { ArchiveError, getPromotion, type ObjectStore } from "../../../storage/mod.ts";
import type { ArchiveState } from "../../../sharding/cluster/state/archive_state.ts";
import type { FoundPromotion } from "../../../sharding/cluster/state/fencing_state.ts";
import { pause } from "../../../sharding/shard/model/pause.ts";
import { requireArchive } from "../archiving/found_store.ts";
import { endingStore, storeWithin } from "../ending_store.ts";
import { endBeyond } from "../standby/timeline_end.ts";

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
export interface Finding {
  readonly promotion: FoundPromotion;
  /** Undefined while the archive is searched for evidence. */
  readonly keptArchiving: boolean | undefined;
  readonly atMs: number;
}

/** A check that takes longer counts as an outage, and writes wait no longer for it. */
export const checkMsMax = 3_000;
const callMsMax = 10_000;
const attemptCount = 3;
const retryMs = 150;
/** Uploads rely on a check for this long. */
const freshMs = 5_000;

/** Watches the timelines of a cluster in one archive. */
export class PromotionWatch {
  readonly #config: PromotionWatchConfig;
  #running: Promise<void> | undefined;
  #finding: Finding | undefined;
  /** The version since which all checks have succeeded, and the cluster has been archiving. */
  #watchedSince = Infinity;
  #hasSeenNoRecord = false;
  #checkedAtMs = -Infinity;
  #failure: ArchiveError | undefined;

  constructor(config: PromotionWatchConfig) {
    this.#config = config;
  }

  get finding(): Finding | undefined {
    if (this.#finding === undefined) return undefined;
    const { ownsTimeline, decidedCount } = this.#config;
    const { timeline, number } = this.#finding.promotion;
    if (!ownsTimeline() || number <= decidedCount(timeline)) this.#finding = undefined;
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
    this.#watchedSince = Infinity;
    this.#checkedAtMs = -Infinity;
  }

  /** Checks the archive, or joins the check in progress. A failure of the archive is not thrown. */
  check(): Promise<void> {
    return this.#running ??= this.#check().finally(() => this.#running = undefined);
  }

  /** Returns a store that checks before it uploads, so that a fenced cluster does not extend its timeline. */
  guard(store: ObjectStore): ObjectStore {
    const guarded = storeWithin(store, (call) => call());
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
    const startMs = clock.monotonicMs();
    for (let attempt = 1; attempt <= attemptCount; attempt++) {
      if (attempt > 1) await pause(retryMs, { clock, signal });
      try {
        await withTimeLimit(this.#read(startMs), { clock, limitMs: callMsMax });
        this.#failure = undefined;
        if (clock.monotonicMs() - startMs > checkMsMax) this.#watchedSince = Infinity;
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

  async #read(startMs: number): Promise<void> {
    const { clock, signal, decidedCount, versionNow } = this.#config;
    const archive = this.#config.archive();
    if (archive === undefined || !this.#config.ownsTimeline() || this.finding !== undefined) return;
    const { target, knownPast } = archive;
    const store = endingStore(this.#config.store, signal);
    for (const timeline of timelinesOf(archive)) {
      const number = decidedCount(timeline) + 1;
      const record = await getPromotion(store, { timeline, number });
      if (clock.monotonicMs() - startMs > checkMsMax) this.#watchedSince = Infinity;
      if (record !== undefined) return await this.#judge({ ...record, target, number }, store);
    }
    // An unmounted directory has no records either.
    await requireArchive(store, { target, knownPast: () => knownPast });
    this.#hasSeenNoRecord = true;
    this.#watchedSince = Math.min(this.#watchedSince, versionNow());
  }

  async #judge(promotion: FoundPromotion, store: ObjectStore): Promise<void> {
    const { clock, versionNow, onFinding } = this.#config;
    const { timeline: past, promotedAt } = promotion;
    if (this.finding !== undefined) return;
    const finding = { promotion, keptArchiving: undefined, atMs: clock.monotonicMs() };
    this.#finding = finding;
    onFinding();
    if (this.#config.wasSuspended()) this.noteOutage();
    let keptArchiving = this.#watchedSince < (promotedAt || versionNow());
    try {
      if (this.#hasSeenNoRecord || promotedAt === 0) return;
      // An earlier process may have gone on archiving: one of an older release, for example.
      const listing = endBeyond(store, { past, position: promotedAt });
      const end = await withTimeLimit(listing, { clock, limitMs: checkMsMax });
      keptArchiving = (end ?? 0) > promotedAt;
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
