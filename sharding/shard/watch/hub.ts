/**
 * Delivers the commits of one replica to its watches.
 *
 * ```
 * entry applied ─▶ changes ─▶ index by key ─▶ queues of live watches ─▶ consumers
 * change records in the tree ─▶ pieces (catch_up.ts) ─▶ consumers of lagging watches
 * ```
 *
 * A watch is **live** while its consumer keeps up. It is **lagging** when it starts in the past or its
 * queue is full. Then it has no queue, only a position and a hold on that version, and reads a piece
 * of the tree each time its consumer asks. When a piece reaches the last entry the watch is live again.
 *
 * A key that expires leaves no entry in the log. The next entry at or above that version tells of it, from
 * the index of expiries (`expiry_index.ts`); while nobody writes, the leader sees to one (`upkeep.ts`). If
 * very many keys expire between two entries, all live watches start to lag.
 *
 * Once shards are placed, no entries come here. All watches lag then, and their pieces are **pulled** from other nodes.
 *
 * A watch fails with `no_leader` if the node cannot confirm that it is current (`staleness_monitor.ts`).
 *
 * Live watches with queued events share one hold on the oldest of these events, so that each of them
 * can start to lag. A timer moves this hold, not each event.
 *
 * Invariants:
 *
 *  1. A consumer gets every commit of its keys once, whole and in order, or a reset.
 *  2. A lagging watch holds the versions that it still has to read. The shared hold does so for the
 *     live ones.
 *  3. Memory is bounded by `WatchOptions`, plus the keys and new values of one commit.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import { dropsOf, horizonOver, type Horizons, tryRead } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { AppliedChange } from "../commands/commit.ts";
import { treeRange } from "../model/key_codec.ts";
import type {
  HoldOptions,
  KeyRange,
  SnapshotHold,
  SnapshotHolder,
  Watch,
  WatchRequest,
} from "../api/database.ts";
import { ExpiryWalk, nextDue } from "../model/expiry_index.ts";
import { toShardError } from "../model/failures.ts";
import { Refresher } from "../model/refresher.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { CatchUp, type CatchUpPiece, type CatchUpRequest } from "./catch_up.ts";
import { CommitBudget } from "./commit_budget.ts";
import { ChangeEvents, type EventSource, type SharedEvent } from "./event.ts";
import { type Watchers, WatchIndex } from "./key_index.ts";
import {
  type WatchHome,
  type WatchOptions,
  watchOptions,
  WatchQueue,
  type WatchReset,
} from "./queue.ts";
import { StalenessMonitor, type StalenessMonitorConfig } from "./staleness_monitor.ts";

/** Keys that may have expired between two entries, at most, for which live watches stay live. */
const expiryCountMax = 512;

/** An entry that was applied. */
export interface HubEntry {
  readonly changes: readonly AppliedChange[];
  /** Set if the changes were too large to keep. Watches then read them from the tree. */
  readonly lacksChanges?: boolean;
  /** The earliest expiry that was written; `Infinity` if none was. */
  readonly earliestDue: number;
}

/** Reads for all watches of a node that does not have all shards. */
export interface PulledWatches {
  /** A watch that has got this far is not late. */
  readonly promptVersion: number;
  want(request: CatchUpRequest): void;
}

/** Dependencies of a hub. */
export interface WatchHubConfig {
  readonly store: Pick<ReadStore, "get" | "entry" | "cursor">;
  readonly replica: {
    readonly lastVersion: number;
    readonly closedVersion: number;
    /** Returns the closed version of the shards of a range; that of all by default. */
    closedOver?(range: KeyRange): number;
    /** Nothing has changed above the last version and up to this one; the closed version by default. */
    readonly quietVersion?: number;
    /** With the watermark as it was drawn. */
    readonly horizons: Horizons;
    hold(holder: SnapshotHolder, options?: HoldOptions): SnapshotHold;
  };
  readonly clock: Clock;
  readonly options?: Partial<WatchOptions>;
  /** Replaces the option `watchLagMsMax` with a value that may change. */
  readonly lagMsMax?: () => number;
  /** Enables the detection of stale watches. */
  readonly probes?: Pick<StalenessMonitorConfig, "shardsOf" | "onFatal" | "electionTimeoutMs">;
  /** Returns the error for a new watch, if the replica serves none now. */
  refusal?(): ShardError | undefined;
  /** Called when a watch begins to wait for entries. */
  onLive?(): void;
  /** Returns who reads in place of the tree; undefined while that has all keys. */
  pulled?(): PulledWatches | undefined;
}

/** Figures of the watches of a node. */
export interface WatchStatistics {
  /** Open watches. */
  readonly watchCount: number;
  /** Open watches that read the tree. */
  readonly laggingCount: number;
  readonly deliveredEventCount: number;
  /** Watches that ended with a reset. */
  readonly resetCount: number;
  /** Bytes of queued events. An event in several queues counts once. */
  readonly queuedBytes: number;
  /** Age of the oldest commit that a watch has not delivered yet. */
  readonly lagMsMax: number;
}

const reviewMsMax = 1_000;

/** The review period while a watch waits for a version that its node has not applied yet. */
const progressReviewMs = 10;

const holdMsMax = 1_000;

const heartbeatMsMin = 1_000;

const microsPerMs = 1_000;

/** Delivers the commits of one replica to its watches. */
export class WatchHub {
  readonly #config: WatchHubConfig;
  readonly #options: WatchOptions;
  readonly #catchUp: CatchUp;
  readonly #staleness: StalenessMonitor | undefined;
  readonly #home: WatchHome;
  readonly #watches = new Set<WatchQueue>();
  readonly #live = new WatchIndex<WatchQueue>();
  /** Watches that got an event of the current entry. */
  readonly #touched = new Set<WatchQueue>();
  readonly #found: Watchers<WatchQueue>[] = [];
  #sharedHold: SnapshotHold | undefined;
  #reviewTimer: Timer | undefined;
  #reviewMs = reviewMsMax;
  #resetCount = 0;
  /** The last version of the entry that was applied last: live watches have all up to it. */
  #appliedVersion: number;
  /** No key expires above `#appliedVersion` and below this version. */
  #nextDue = 0;
  readonly #nextDueRefresher = new Refresher();
  #isClosed = false;

  constructor(config: WatchHubConfig) {
    this.#config = config;
    this.#options = watchOptions(config.options);
    const { store, replica, clock } = config;
    this.#catchUp = new CatchUp({ store, replica, clock, options: this.#options });
    this.#staleness = config.probes && new StalenessMonitor({
      ...config.probes,
      clock,
      watches: () => this.#watches.values().map(({ request }) => request),
      onStale: () => this.#failStale(),
    });
    this.#appliedVersion = replica.lastVersion;
    this.#home = {
      options: this.#options,
      get lastVersion() {
        return config.replica.lastVersion;
      },
      queuedBytes: 0,
      waitingCount: 0,
      deliveredEventCount: 0,
      nowMs: () => config.clock.monotonicMs(),
      catchUp: (watch) => this.#read(watch),
      reportProgress: (watch) => this.#reportProgress(watch),
      ended: (watch) => this.#forget(watch),
    };
  }

  /** True while a live watch exists. */
  get isWatched(): boolean {
    return this.#live.size > 0;
  }

  /**
   * Opens a watch. If its start is no longer kept, it delivers a reset and ends.
   *
   * @throws {ShardError} `overloaded`, `no_leader`, `version_to_come`, `stopped`.
   */
  watch(request: WatchRequest): Watch {
    const { replica } = this.#config;
    const { lastVersion } = replica;
    const { from = replica.closedVersion } = request;
    const closedVersion = this.#closedOver(request.range);
    if (this.#isClosed) throw new ShardError("stopped", "Cannot watch: the node is shutting down");
    const refusal = this.#config.refusal?.();
    if (refusal !== undefined) throw refusal;
    if (this.#watches.size >= this.#options.watchCountMax) {
      throw new ShardError("overloaded", "Cannot watch: too many watches are open");
    }
    if (this.#staleness?.isStale(request)) throw staleError();
    if (from > closedVersion) {
      throw new ShardError(
        "version_to_come",
        `Cannot watch from version ${from}: the newest is ${closedVersion}`,
      );
    }
    const state = from >= lastVersion && this.#config.pulled?.() === undefined ? "live" : "lagging";
    const startLag = Math.max(0, replica.closedVersion - from);
    const watch = new WatchQueue(this.#home, { request, from, startLag, state });
    this.#watches.add(watch);
    if (state === "live") this.#addLive(watch);
    else this.#protect(watch);
    this.#scheduleReview(Math.min(reviewMsMax, watch.progressMs));
    this.#staleness?.start();
    return watch;
  }

  /**
   * Queues the events of an applied entry for the live watches, and those of all keys that have expired
   * since the entry before. To be called for each entry. Keeps no reference to the changes.
   */
  applied({ changes, lacksChanges, earliestDue }: HubEntry): void {
    if (lacksChanges === true) return this.missed(this.#appliedVersion + 1);
    const { lastVersion } = this.#config.replica;
    const after = this.#appliedVersion;
    this.#appliedVersion = lastVersion;
    this.#nextDue = Math.min(this.#nextDue, earliestDue);
    if (this.#live.size === 0) return;
    const expired = this.#nextDue > lastVersion ? noChanges : this.#expiredAfter(after);
    if (expired === undefined) return this.#fallBehindAll(after + 1);
    const all = expired.length === 0 ? changes : inOrder([...expired, ...changes]);
    if (all.length === 0) return;
    const firstVersion = all[0].version;
    const drops = expired.length === 0 ? undefined : dropsOf(this.#config.replica.horizons);
    const source = { drops, budget: new CommitBudget(all.length) };
    for (const change of all) this.#queueChange(change, source, firstVersion);
    if (this.#touched.size === 0) return;
    for (const watch of this.#touched) {
      if (watch.isFull) this.#fallBehind(watch, firstVersion);
      else watch.deliver(lastVersion);
    }
    this.#touched.clear();
    // Everything before this entry is delivered or held already.
    if (this.#home.waitingCount > 0) this.#share(firstVersion - 1);
  }

  /** Has all live watches read the tree: changes from a version on were not told. */
  missed(firstVersion: number): void {
    this.#appliedVersion = this.#config.replica.lastVersion;
    this.#nextDue = 0;
    this.#fallBehindAll(firstVersion);
  }

  /** Ends the impatient watches whose shards have got further than what can be told: another shard is away. */
  stalled(): void {
    const { lastVersion } = this.#config.replica;
    for (const watch of [...this.#watches]) {
      const { isImpatient, range } = watch.request;
      if (isImpatient !== true) continue;
      if (this.#closedOver(range) > Math.max(watch.version, lastVersion)) watch.close();
    }
  }

  /** Ends all watches: a raft snapshot has replaced the tree, and the commits between are not here. */
  restored(): void {
    this.#appliedVersion = this.#config.replica.lastVersion;
    this.#nextDue = 0;
    for (const watch of [...this.#watches]) this.#reset(watch, "released");
  }

  statistics(): WatchStatistics {
    const { closedVersion } = this.#config.replica;
    const { queuedBytes, deliveredEventCount } = this.#home;
    const promptVersion = this.#config.pulled?.()?.promptVersion;
    let lag = 0;
    let promptCount = this.#live.size;
    for (const watch of this.#watches) {
      const { untoldVersion } = watch;
      if (promptVersion !== undefined && watch.seenVersion >= promptVersion) promptCount++;
      else if (untoldVersion !== undefined) lag = Math.max(lag, closedVersion - untoldVersion);
    }
    return {
      watchCount: this.#watches.size,
      laggingCount: this.#watches.size - promptCount,
      deliveredEventCount,
      resetCount: this.#resetCount,
      queuedBytes,
      lagMsMax: lag / microsPerMs,
    };
  }

  /** Ends all watches. Resolves once no read of the tree is running. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#staleness?.stop();
    for (const watch of [...this.#watches]) watch.close();
    this.#reviewTimer?.cancel();
    this.#reviewTimer = undefined;
    this.#sharedHold?.release();
    this.#sharedHold = undefined;
    await this.#catchUp.settled();
  }

  /** Ends all current watches with an error. */
  failAll(error: ShardError): void {
    for (const watch of [...this.#watches]) watch.fail(error);
  }

  #failStale(): void {
    const error = staleError();
    for (const watch of [...this.#watches]) {
      if (this.#staleness?.isStale(watch.request)) watch.fail(error);
    }
  }

  #closedOver(range: KeyRange): number {
    const { replica } = this.#config;
    return replica.closedOver?.(range) ?? replica.closedVersion;
  }

  #addLive(watch: WatchQueue): void {
    this.#live.add(watch.request.range, watch);
    this.#config.onLive?.();
  }

  #queueChange(
    change: AppliedChange,
    { drops, budget }: Pick<EventSource, "drops"> & { readonly budget: CommitBudget },
    firstVersion: number,
  ): void {
    budget.accrue();
    this.#live.findFor(change, this.#found);
    if (this.#found.length === 0) return;
    const { version, envelope } = change;
    const { store } = this.#config;
    const events = new ChangeEvents(change, { store, version, envelope, drops, budget });
    let isOverBudget = false;
    for (const watchers of this.#found) {
      for (const watch of watchers) {
        // A watch may begin between the last entry and an expiry before this one.
        if (change.version <= watch.version) continue;
        if (watch.isFull) {
          // Each further change of the entry would visit it again.
          this.#live.delete(watch.request.range, watch);
          continue;
        }
        this.#touched.add(watch);
        if (!budget.admits(watch.queuedCount)) isOverBudget = true;
        try {
          const event = envelope !== undefined && !watch.request.withPrevious
            ? events.of(watch.request)
            : this.#readEvent(events, watch, firstVersion);
          if (event !== undefined) watch.push(event);
        } catch (error) {
          if (!(toShardError(error) instanceof ShardError)) throw error;
          // A damaged previous value must not stop the apply loop. The watch reads the tree later and
          // fails there.
          watch.isFull = true;
        }
      }
    }
    if (!isOverBudget) return;
    for (const watch of budget.evict(this.#touched, (one) => one.isFull ? 0 : one.queuedCount)) {
      watch.isFull = this.#canCatchUp(watch, firstVersion);
    }
  }

  /**
   * Returns an event that may need the tree. Apply cannot wait for a slow disk, so the watch starts to lag instead,
   * unless the history that it would need is not retained.
   */
  #readEvent(
    events: ChangeEvents,
    watch: WatchQueue,
    firstVersion: number,
  ): SharedEvent | undefined {
    const read = () => events.of(watch.request);
    return tryRead(read, () => {
      if (!this.#canCatchUp(watch, firstVersion)) return read();
      watch.isFull = true;
      return undefined;
    });
  }

  /** Returns true if the history is retained that a watch would need after falling behind. */
  #canCatchUp(watch: WatchQueue, firstVersion: number): boolean {
    const neededVersion = Math.min(watch.untoldVersion ?? Infinity, firstVersion) - 1;
    return neededVersion >= this.#oldestVersion(watch.request.range);
  }

  /**
   * Returns the keys that may have expired above a version, up to that of the last entry; undefined if
   * they are too many, or cannot be read. A slow disk is treated as in `#readEvent`.
   */
  #expiredAfter(after: number): AppliedChange[] | undefined {
    return tryRead(() => this.#readExpired(after), () => {
      const mustStayLive = this.#watches.values()
        .some((watch) => watch.state === "live" && !this.#canCatchUp(watch, after + 1));
      if (mustStayLive) return this.#readExpired(after);
      // Otherwise every later entry would miss the same block.
      this.#refreshNextDue();
      return undefined;
    });
  }

  #refreshNextDue(): void {
    this.#nextDueRefresher.refresh(() => {
      if (this.#isClosed) return;
      const { store, replica: { lastVersion } } = this.#config;
      this.#nextDue = nextDue(store, { after: this.#appliedVersion, version: lastVersion });
    });
  }

  #readExpired(after: number): AppliedChange[] | undefined {
    const { store, replica: { lastVersion } } = this.#config;
    const expired: AppliedChange[] = [];
    try {
      using walk = new ExpiryWalk(store, { after, version: lastVersion });
      while (walk.due <= lastVersion) {
        const version = walk.due;
        for (const change of walk.take()) expired.push({ ...change, version, envelope: undefined });
        if (expired.length > expiryCountMax) return undefined;
      }
      this.#nextDue = walk.due;
      return expired;
    } catch (error) {
      // Damage must not stop the apply loop. The watches read the tree later and fail there.
      if (!(toShardError(error) instanceof ShardError)) throw error;
      return undefined;
    }
  }

  #fallBehindAll(firstVersion: number): void {
    for (const watch of [...this.#watches]) {
      if (watch.state === "live") this.#fallBehind(watch, firstVersion);
    }
  }

  #fallBehind(watch: WatchQueue, firstVersion: number): void {
    this.#live.delete(watch.request.range, watch);
    watch.fallBehind(firstVersion);
    this.#protect(watch);
    if (watch.state === "lagging" && watch.isAwaited) this.#read(watch);
  }

  /** Holds the position of a lagging watch, or resets the watch if that version is gone. */
  #protect(watch: WatchQueue): void {
    const { range, owner } = watch.request;
    const { replica, pulled } = this.#config;
    // A hold in the trees lies in all shards, and the watch may have begun ahead of some.
    const versionMax = pulled?.() === undefined ? replica.closedVersion : this.#closedOver(range);
    let hold: SnapshotHold;
    try {
      hold = replica.hold(
        { kind: "watch", owner },
        {
          version: Math.min(watch.version, versionMax),
          range,
          readsChanges: true,
          onEnded: () => this.#reset(watch, "released"),
        },
      );
    } catch (error) {
      if (!isVacuumed(error)) throw error;
      return this.#reset(watch, "vacuumed");
    }
    watch.hold?.release();
    watch.hold = hold;
    watch.heldAtMs = this.#config.clock.monotonicMs();
  }

  /** Reads the next piece for a lagging watch whose consumer waits. */
  #read(watch: WatchQueue): void {
    if (watch.isPostponed) return;
    const { clock } = this.#config;
    const startMs = clock.monotonicMs();
    const pulled = this.#config.pulled?.();
    // A consumer that has not returned from a heartbeat makes a new request when it does.
    const endWait = (): boolean => {
      watch.isPostponed = false;
      return watch.isAwaited;
    };
    (pulled ?? this.#catchUp).want({
      range: watch.request.range,
      within: watch.request.within,
      withPrevious: watch.request.withPrevious,
      withConflicts: watch.request.withConflicts,
      owner: watch.request.owner,
      connection: watch.request.connection,
      isCongested: watch.request.isCongested,
      after: watch.version,
      isWanted: () => watch.state === "lagging",
      isProgressDue: () =>
        watch.isProgressWanted || clock.monotonicMs() - startMs >= watch.progressMs,
      passed: (version) => watch.passedVersion = version,
      postponed: () => watch.isPostponed = true,
      take: (piece) => {
        if (endWait()) this.#takePiece(watch, piece);
      },
      fail: (error) => {
        if (!endWait()) return;
        if (pulled !== this.#config.pulled?.()) this.#read(watch);
        else if (isVacuumed(error)) this.#reset(watch, "vacuumed");
        else watch.fail(error);
      },
    });
  }

  #takePiece(watch: WatchQueue, { events, through, isNewest }: CatchUpPiece): void {
    watch.tell(events, through);
    if (isNewest && this.#config.pulled?.() === undefined) {
      watch.hold?.release();
      watch.hold = undefined;
      watch.state = "live";
      this.#addLive(watch);
      if (watch.isProgressWanted && watch.isAwaited) this.#reportProgress(watch);
      return;
    }
    if (events.length === 0) watch.tellProgress(through);
    if (this.#config.clock.monotonicMs() - watch.heldAtMs >= holdMsMax) this.#protect(watch);
  }

  #reset(watch: WatchQueue, reason: WatchReset["reason"]): void {
    if (watch.state === "ended") return;
    this.#resetCount++;
    const oldestVersion = this.#oldestVersion(watch.request.range);
    watch.end({ kind: "reset", reason, oldestVersion, resumeVersion: watch.version });
  }

  #oldestVersion(range: KeyRange): number {
    const { horizons } = this.#config.replica;
    const { start, end } = treeRange(range);
    return Math.max(horizons.userVersion, horizonOver(horizons, start, end));
  }

  #forget(watch: WatchQueue): void {
    if (watch.state === "live") this.#live.delete(watch.request.range, watch);
    this.#watches.delete(watch);
    if (this.#watches.size > 0) return;
    this.#reviewTimer?.cancel();
    this.#reviewTimer = undefined;
    this.#share(undefined);
  }

  /** Schedules the next review of all watches, at the latest in `withinMs`. */
  #scheduleReview(withinMs: number): void {
    if (this.#reviewTimer !== undefined && this.#reviewMs <= withinMs) return;
    this.#reviewTimer?.cancel();
    this.#reviewMs = withinMs;
    this.#reviewTimer = this.#config.clock.setTimer(withinMs, () => {
      this.#reviewTimer = undefined;
      this.#reviewAll();
    });
  }

  #reportProgress(watch: WatchQueue): void {
    watch.offerProgress(this.#findQuietVersion());
    if (watch.isProgressWanted) this.#scheduleReview(progressReviewMs);
  }

  #reviewAll(): void {
    const { closedVersion } = this.#config.replica;
    const quietVersion = this.#findQuietVersion();
    const nowMs = this.#config.clock.monotonicMs();
    let nextReviewMs = reviewMsMax;
    let oldest = Infinity;
    for (const watch of [...this.#watches]) {
      const { untoldVersion } = watch;
      nextReviewMs = Math.min(nextReviewMs, watch.progressMs);
      if (untoldVersion === undefined) {
        const isDue = watch.isAwaited && nowMs - watch.toldAtMs >= watch.progressMs;
        if (isDue) watch.tellProgress(Math.max(watch.version, quietVersion));
        else watch.offerProgress(quietVersion);
        if (watch.isProgressWanted && watch.isAwaited) {
          nextReviewMs = Math.min(nextReviewMs, progressReviewMs);
        }
      } else if (this.#isTooSlow(watch, closedVersion - untoldVersion)) {
        this.#reset(watch, "too_slow");
      } else if (watch.state === "live") {
        oldest = Math.min(oldest, untoldVersion);
      } else if (needsHeartbeat(watch, nowMs)) {
        watch.tellProgress(watch.version);
      }
    }
    this.#moveShared(oldest === Infinity ? undefined : oldest - 1);
    if (this.#watches.size > 0) this.#scheduleReview(nextReviewMs);
  }

  /** Returns the newest version up to which nothing happened since the last entry. */
  #findQuietVersion(): number {
    const { lastVersion, closedVersion, quietVersion = closedVersion } = this.#config.replica;
    if (this.#live.size === 0) return lastVersion;
    if (this.#nextDue <= quietVersion) this.#refreshNextDue();
    return Math.min(quietVersion, Math.max(lastVersion, this.#nextDue - 1));
  }

  #isTooSlow(watch: WatchQueue, lag: number): boolean {
    const lagMsMax = this.#config.lagMsMax?.() ?? this.#options.watchLagMsMax;
    // Turns can take hours if a client has many watches and hardly reads.
    return (!watch.isAwaited || watch.isPostponed) &&
      lag > lagMsMax * microsPerMs + watch.startLag;
  }

  /** Moves the shared hold to the oldest version that is still needed. */
  #moveShared(version: number | undefined): void {
    const held = this.#sharedHold;
    if (held === undefined || held.version === version) return;
    this.#sharedHold = undefined;
    if (version !== undefined) this.#share(version);
    held.release();
  }

  /** Takes the shared hold at a version, unless it exists. Releases it for `undefined`. */
  #share(version: number | undefined): void {
    if (version === undefined) {
      this.#sharedHold?.release();
      this.#sharedHold = undefined;
      return;
    }
    if (this.#sharedHold !== undefined) return;
    try {
      this.#sharedHold = this.#config.replica.hold(
        { kind: "watch", owner: "all" },
        { version, readsChanges: true, onEnded: () => this.#endWaiting() },
      );
    } catch (error) {
      // A watch that starts to lag gets the same error when it takes its own hold.
      if (!(toShardError(error) instanceof ShardError)) throw error;
    }
  }

  /** Ends the watches with queued events, because an operator has ended the shared hold. */
  #endWaiting(): void {
    this.#sharedHold = undefined;
    for (const watch of [...this.#watches]) {
      if (watch.state === "live" && watch.untoldVersion !== undefined) {
        this.#reset(watch, "released");
      }
    }
  }
}

const noChanges: readonly AppliedChange[] = [];

/** Sorts changes by version. What expires at the version of a commit comes before its changes. */
function inOrder(changes: AppliedChange[]): AppliedChange[] {
  return changes.sort((left, right) => left.version - right.version);
}

/** A client that hears nothing reconnects, and loses its turn. A shared connection has its own keep-alives. */
function needsHeartbeat(watch: WatchQueue, nowMs: number): boolean {
  return watch.isPostponed && watch.isAwaited && watch.request.connection === undefined &&
    nowMs - watch.toldAtMs >= Math.max(watch.progressMs, heartbeatMsMin);
}

function staleError(): ShardError {
  const message =
    "Cannot watch: this node cannot confirm that its data is current; try another node";
  return new ShardError("no_leader", message);
}

function isVacuumed(error: unknown): boolean {
  return error instanceof ShardError && error.code === "version_vacuumed";
}
