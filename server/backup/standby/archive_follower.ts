/**
 * The worker of a cluster that takes its data from an archive: it walks the archive's route, and brings each step
 * into all shards at once.
 *
 * 1. It has all shards follow. Only shards in which no key was ever written do.
 * 2. It finds the way from the version that all shards have, fetches its pieces, and imports what they have.
 * 3. Once all shards have the whole step, they are told so. Then readers see it.
 * 4. Where the way ends, it looks again a second later. Behind a gap it begins anew with a full backup: keys that this
 *    one lacks were deleted in the gap.
 * 5. When a restore has reached its end, or a promotion is confirmed (`promotion_run.ts`), the shards are released. They build the
 *    indexes that they still lack. From then on clients write.
 *
 * From peer protocol 17 on, a standby also keeps change records (`replayed_changes.ts`) and indexes (`standby_indexes.ts`).
 *
 * A worker may end at any point. The next one has a larger number, ends the step that the last one has begun, and goes on.
 *
 * Invariant: shards are released only if all have everything up to the same version, and nothing above it.
 *
 * @module
 */
import type { Feature } from "../../../consensus/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  carriedKeys,
  type Catalog,
  type Declared,
  type Drop,
  emptyCatalog,
  EntryKind,
  type FollowedRoute,
  followRoute,
  hasArrayPathIndexes,
  hasCompoundUnique,
  hasExactIndexes,
  hasLinks,
  isFull,
  type ObjectStore,
  type Piece,
  PieceMerge,
  planRoute,
  ReadTask,
  type RetentionRule,
  type Scratch,
  versionMax,
  versionName,
} from "../../../storage/mod.ts";
import { replayTermsOf, type StandbyState } from "../../../sharding/cluster/state/standby_state.ts";
import type { NextTimeline } from "../../../sharding/cluster/state/role_transitions.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { type Command, encodeCommand } from "../../../sharding/shard/commands/command.ts";
import {
  importedName,
  type ImportedWrite,
  type ImportEnd,
} from "../../../sharding/shard/commands/import.ts";
import { isBeingBuilt } from "../../../sharding/shard/model/declarations.ts";
import { type Following, isFollowing } from "../../../sharding/shard/commands/following.ts";
import { noKeys } from "../../../sharding/shard/commands/footprint.ts";
import type { VersionGiver } from "../../../sharding/shard/replica/given_versions.ts";
import type { GroupCalls } from "../../../sharding/shard/rpc/group_calls.ts";
import {
  catalogOf,
  keepingsAt,
  restoredJournal,
  shortened,
} from "../../../sharding/shard/model/catalog_journal.ts";
import { treeKeyOf, userKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import type { Leader } from "../../../sharding/shard/replica/leader.ts";
import {
  type Links,
  linksOf,
  mayRenew,
  withNewPast,
} from "../../../sharding/shard/conflicts/settings.ts";
import type { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import type { Replica } from "../../../sharding/shard/replica/replica.ts";
import type { ReplicaView } from "../../../sharding/shard/replica/replica_view.ts";
import type { StoreCursor } from "../../../sharding/shard/model/replica_store.ts";
import type { RetentionTerm } from "../../../sharding/shard/model/retention_rules.ts";
import {
  encodeTombstone,
  TombstoneCause,
  valueBodyStart,
  valueExpiry,
  withLaterExpiry,
} from "../../../sharding/shard/model/value.ts";
import { timeOf } from "../archive_event.ts";
import { archivedJournal } from "../archived_journal.ts";
import { ImportFeed, type StepSpan } from "./import_feed.ts";
import { pause } from "../../../sharding/shard/model/pause.ts";
import type { ReplayPlace } from "./promotion_check.ts";
import { hasUnusedPendingLog, type PromotionMeans, PromotionRun } from "./promotion_run.ts";
import { chooseRetryScope, importRecords, type RetryScopeStore } from "./record_import.ts";
import type { ReplayPace } from "./replay_pace.ts";
import { indexWarnings, pausedText } from "../restore/restored_catalog.ts";
import { firstVersionAfter, newestVersion } from "../restore/restored_folder.ts";
import { runScratchJob } from "../scratch_job.ts";
import { enforcedIndexes } from "../../../sharding/shard/indexes/replayed_catalog.ts";
import { historyBytesMax, historyStartOf, stepsWithin } from "./kept_history.ts";
import { ReplayedChanges } from "./replayed_changes.ts";
import { claimWrites, StandbyIndexes } from "./standby_indexes.ts";
import type { TimelineBranches } from "./timeline_branches.ts";
import { impatientStore } from "./timeline_end.ts";

/** A shard, as the worker uses it. */
export interface FollowingShard {
  readonly replica: Pick<
    Replica,
    "following" | "abandoned" | "versionNow" | "horizons" | "drawAbove" | "store"
  >;
  readonly leader: Pick<Leader, "run" | "runStep"> & {
    readonly reads: Pick<Leader["reads"], "readIndex">;
  };
  readonly group: {
    whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
  };
}

/** Work on a step, for whoever waits. */
export interface FollowerProgress {
  doneBytes: number;
  totalBytes: number;
}

/** Dependencies of an {@linkcode ArchiveFollower}. */
export interface FollowerConfig {
  /** All shards in order. This node leads the first one. */
  readonly shards: readonly FollowingShard[];
  readonly map: ShardMap;
  readonly clusterId: string;
  readonly calls: Pick<GroupCalls, "retry">;
  /** The data of all shards on this node. */
  readonly replica: Pick<ReplicaView, "store" | "watermark">;
  /** The source of versions if there are several shards. */
  readonly oracle: VersionGiver | undefined;
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** Larger than that of all workers before. */
  readonly worker: number;
  /** Aborted when another node is to do the work. */
  readonly signal: AbortSignal;
  readonly progress: FollowerProgress;
  readonly pace: ReplayPace;
  readonly promotion: PromotionMeans;
  /** Without it the worker stays on its timeline. */
  readonly branches?: Pick<TimelineBranches, "find"> & {
    /** Commits the move to another timeline, which the next worker replays. */
    follow(next: NextTimeline, position: number): Promise<void>;
  };
  readonly retryScope: RetryScopeStore;
  /** Returns the state as this node knows it now; undefined once the replay has ended. */
  standby(): StandbyState | undefined;
  /** Names a reachable member that lacks a feature. */
  knownOlderMember?(feature: Feature): string | undefined;
  /** Records the feature `standbyHistory`. Returns false if a member may lack it. */
  enableHistory?(): Promise<boolean>;
  /** Called after each step. */
  onStep(): void;
  /** As in `ImportFeedConfig`. */
  onAttempt(failure: string | undefined): void;
  /** Notes in the replicated state that the cluster is on its own. `position` is absent if nothing was imported. */
  end(reason: string, position?: number): Promise<void>;
  /** Called after each poll of a standby, with the reason if the archive has a gap. */
  onPoll?(gap: string | undefined): void;
  /** Called between steps: true if replay is paused, and no step is in progress. */
  onHold?(isHeld: boolean): void;
}

const lookMs = 1_000;
const builtLookMs = 25;
const askMsMax = 5_000;
/** Behind a gap, the next full backup takes its time. */
const gapLookMs = 30_000;
/**
 * Without change records, a longer step brings only the newest write of each key: its history begins at the step's end. An idle cluster
 * archives a piece a minute.
 */
const historyMicrosMax = 150_000_000;
/** A cluster that stays behind on purpose goes on in steps of a part of its delay, a minute at most. */
const delayedLookCount = 60;
const lookCountMax = 60;
/** The time for index work between two looks at the archive. */
const indexingMs = 500;
const keysPerTurn = 1_024;
const nothing: StepSpan = { from: 0, to: 0 };
const buried = encodeTombstone(TombstoneCause.deleted, "");

/** Walks the route of an archive. */
export class ArchiveFollower {
  readonly #config: FollowerConfig;
  readonly #feeds: readonly ImportFeed[];
  readonly #indexes: StandbyIndexes;
  /** What each import declares as `historyFrom`; undefined until this worker keeps history. */
  #historyFrom: number | undefined;
  /** The retention rules that the shards have, as text. */
  #rules = "";
  /** Set while the way ends before the archive does. */
  #gap:
    | { readonly reason: string; readonly pauseMs: number; readonly retryAtMs: number }
    | undefined;

  constructor(config: FollowerConfig) {
    this.#config = config;
    this.#feeds = config.shards.map(({ leader }) => new ImportFeed({ ...config, leader }));
    this.#indexes = new StandbyIndexes({
      ...config,
      store: config.replica.store,
      storeOf: (key, version) => {
        const { store, following } = config.shards[config.map.shardOf(key)].replica;
        // A repair may install an older Raft snapshot.
        if ((following?.position ?? 0) >= version) return store;
        throw new ShardError("repairing", "Cannot maintain indexes: a shard is catching up");
      },
      catalogs: () => config.shards.map(({ replica }) => replica.horizons.catalog ?? emptyCatalog),
      add: (write) => this.#add(write),
      flush: (catalog) => this.#end("none", { catalog }),
    });
  }

  /**
   * Works until the cluster is on its own.
   *
   * @throws {ArchiveError} @throws {ShardError} @throws {StorageError} of the scratch folder. Another worker may go on.
   */
  async run(): Promise<void> {
    const { signal, onHold, onPoll } = this.#config;
    const { pendingLog, past } = this.#config.standby() ?? {};
    if (!await this.#begin()) return;
    let promotion: { readonly number: number | undefined; readonly run: PromotionRun } | undefined;
    for (;;) {
      signal.throwIfAborted();
      if (this.#historyFrom === undefined) await this.#beginHistory();
      const place = await this.#place();
      const standby = this.#config.standby();
      if (standby === undefined || standby.pendingLog !== pendingLog || standby.past !== past) {
        return;
      }
      const { until, isEnding, isPaused = false } = standby;
      const { position } = place;
      const isWhole = position === place.target;
      onHold?.(isPaused && isWhole);
      if (isEnding) {
        const number = standby.promotion?.number;
        if (promotion === undefined || promotion.number !== number) {
          promotion = { number, run: this.#beginPromotion(standby) };
        }
        if (await promotion.run.step(standby, place)) return await this.#release(position);
      } else if (standby.promotion !== undefined && hasUnusedPendingLog(standby, place)) {
        await this.#config.promotion.forgetPendingLog(standby.promotion.number);
      } else if (until === undefined) {
        if (!await this.#replay(standby, place)) return;
        onPoll?.(this.#gap?.reason);
        if (!await this.#maintainIndexes()) await this.#rest(standby);
      } else if (isWhole && position >= until) {
        return await this.#release(position);
      } else if (!await this.#advance(standby, place, until)) {
        const reason = `The archive no longer continues from ${versionName(position)}`;
        throw new ArchiveError("not_covered", reason);
      }
    }
  }

  /** Has all shards keep history and indexes from now on, if the members can. A restore needs neither. */
  async #beginHistory(): Promise<void> {
    const { shards, standby, enableHistory } = this.#config;
    if (standby()?.until !== undefined) return;
    if (!this.#keepsHistory && await enableHistory?.() !== true) return;
    await this.#place();
    this.#historyFrom = Math.max(
      ...shards.map(({ replica: { following } }) =>
        following?.historyFrom ?? following?.target ?? 0
      ),
    );
    await this.#end("none", { span: nothing });
  }

  get #keepsHistory(): boolean {
    return this.#config.shards.some(({ replica }) => replica.following?.historyFrom !== undefined);
  }

  /** Backfills indexes, or sweeps claims, for a short time. Returns false if there is no such work. */
  async #maintainIndexes(): Promise<boolean> {
    const { clock, pace } = this.#config;
    const indexes = this.#indexes;
    const endMs = clock.monotonicMs() + indexingMs;
    while (this.#historyFrom !== undefined && (indexes.unbuilt.length > 0 || indexes.isSweepDue)) {
      const { position, target } = await this.#place();
      if (position === 0 || position < target) break;
      this.#beginStep({ from: position, to: position });
      if (indexes.unbuilt.length > 0) await indexes.backfill(indexes.unbuilt[0], position);
      else if (indexes.isSweepDue) await indexes.sweep(position);
      if (pace.isHurried || clock.monotonicMs() >= endMs) return true;
    }
    return false;
  }

  /** Completes the backfills of unique indexes, which must be enforced from the first write on. */
  async #completeUniqueIndexes(position: number): Promise<void> {
    this.#beginStep({ from: position, to: position });
    for (;;) {
      const index = this.#indexes.unbuilt.find(({ isUnique }) => isUnique);
      if (index === undefined) return;
      await this.#indexes.backfill(index, position);
      await this.#place();
    }
  }

  #beginStep(span: StepSpan): void {
    for (const feed of this.#feeds) feed.begin({ ...span, historyFrom: this.#historyFrom });
  }

  /** Takes the next step of a standby. Returns false once it has moved to another timeline. */
  async #replay(standby: StandbyState, place: ReplayPlace): Promise<boolean> {
    const { branches } = this.#config;
    const limit = this.#limitOf(standby);
    const mayBranch = limit > 0 && standby.pendingLog === undefined;
    const ahead = mayBranch ? await branches?.find(place.target) : undefined;
    const end = ahead?.next.version ?? versionMax;
    if (await this.#advance(standby, place, Math.min(limit, end))) return true;
    if (ahead?.isCertain !== true || limit < end) return true;
    // If a gap keeps it from the branch version, it continues from the new timeline's full backup.
    await branches?.follow(ahead.next, place.position);
    return false;
  }

  #beginPromotion(standby: StandbyState): PromotionRun {
    const { promotion, store, clock, signal } = this.#config;
    const advance = (place: ReplayPlace, to: number) => this.#advance(standby, place, to);
    return new PromotionRun({ ...promotion, store, clock, signal, advance });
  }

  /** Returns the newest version that a standby may replay now. */
  #limitOf({ isPaused, delayMs }: StandbyState): number {
    if (isPaused === true) return 0;
    // The clocks of the archived cluster may be ahead.
    return delayMs === 0 ? versionMax : this.#versionNow - delayMs * 1_000;
  }

  /** Waits for more in the archive, or for the end. */
  #rest({ delayMs }: StandbyState): Promise<void> {
    const count = Math.min(Math.max(1, delayMs / delayedLookCount / lookMs), lookCountMax);
    return this.#config.pace.sleep(Math.ceil(count) * lookMs, this.#config.signal);
  }

  /** Has all shards follow. Returns false if the cluster is on its own already. */
  async #begin(): Promise<boolean> {
    const { shards, end } = this.#config;
    const isOnItsOwn = async () => {
      await catchUp(this.#config, { deadlineMs: this.#config.clock.monotonicMs() + askMsMax });
      return shards.some(({ replica: { following } }) => following === undefined);
    };
    if (!await isOnItsOwn()) {
      const begun = await Promise.allSettled(this.#feeds.map((feed) => feed.end("none")));
      const refused = begun.find((result) => result.status === "rejected");
      if (refused === undefined) return true;
      // A client has written meanwhile, or the worker before has released a shard.
      if (!await isOnItsOwn()) throw refused.reason;
    }
    const released = shards.map(({ replica: { following, abandoned } }) =>
      following === undefined ? abandoned : undefined
    ).find((abandoned) => abandoned !== undefined);
    const span = released && { from: released.after, to: released.before - 1 };
    const catalog = span && this.#releasedCatalog(span.from);
    await this.#end(this.#isLossless ? "takeover" : "release", {
      span: span ?? nothing,
      feeds: this.#followers(),
      catalog,
    });
    if (span === undefined) await end("it already contains keys and is not a standby");
    else await this.#finish(span.from);
    return false;
  }

  /** Returns the feeds of the shards that follow. */
  #followers(): readonly ImportFeed[] {
    const { shards } = this.#config;
    return this.#feeds.filter((_, shard) => isFollowing(shards[shard].replica.following));
  }

  async #place(): Promise<ReplayPlace> {
    const deadlineMs = this.#config.clock.monotonicMs() + askMsMax;
    const place = await replayPlace(this.#config, { deadlineMs });
    if (place !== undefined) return place;
    throw new ShardError("standby", "Cannot continue: a shard is no longer in standby mode");
  }

  /** Brings the next step into all shards, up to `limit` at most. Returns false if the archive has none. */
  async #advance(
    standby: StandbyState,
    { position, target }: ReplayPlace,
    limit: number,
  ): Promise<boolean> {
    const to = Math.max(target, limit);
    if (to <= position) return false;
    const { branch } = standby;
    // It may have replayed empty segments of the parent beyond the branch version.
    const from = branch?.position === position ? Math.min(position, branch.version) : position;
    const route = await this.#findRoute(`${standby.past}/`, { ...standby, from, to });
    if (route === undefined) return false;
    try {
      if (route.reached <= position) return false;
      // What a worker has begun must be ended: until then a part of it is here.
      if (route.reached < target) {
        this.#noteGap(route);
        return false;
      }
      this.#gap = undefined;
      // A pause, a longer delay or a target may have been set during the fetch.
      if (replayTermsOf(this.#config.standby()) !== replayTermsOf(standby)) return true;
      await this.#import(route, { from, isBegun: target > position });
      return true;
    } finally {
      await route.remove();
    }
  }

  /** Fetches the way that gets farthest; undefined if there is none. */
  async #findRoute(
    folder: string,
    { from, to, isEnding }: StepSpan & { readonly isEnding: boolean },
  ): Promise<FollowedRoute | undefined> {
    const { store, clock, pace } = this.#config;
    // A promotion also takes a backup that no log segment follows.
    if (from > 0 && !isEnding) {
      const after = `${folder}log/${versionName(from)}~`;
      const later = await impatientStore(store, clock).list(`${folder}log/`, { after });
      if (later.length === 0) return this.#gap = undefined;
      const isSoon = clock.monotonicMs() < (this.#gap?.retryAtMs ?? 0) && !pace.isHurried;
      if (isSoon) return undefined;
    }
    let leftOut: readonly string[] = [];
    for (const start of from > 0 ? [from, 0] : [0]) {
      // From the beginning, it may be long and lead nowhere new.
      const isAnew = start < from;
      const first = isAnew && (await planRoute({ store, folder, from: 0, to })).steps.at(0);
      if (isAnew && (!first || first.to <= from)) break;
      const route = await runScratchJob(
        () => this.#fetch(folder, { from: start, to }),
        this.#config.signal,
      );
      if (route.reached > from) return route;
      leftOut = [...leftOut, ...route.leftOut];
      await route.remove();
    }
    if (from > 0 || leftOut.length > 0) this.#noteGap({ reached: from, leftOut });
    return undefined;
  }

  /** Notes that the archive continues, but not from a version. The pause between attempts doubles. */
  #noteGap({ reached, leftOut }: Pick<FollowedRoute, "reached" | "leftOut">): void {
    const pauseMs = Math.min(2 * (this.#gap?.pauseMs ?? lookMs / 2), gapLookMs);
    const cause = leftOut.at(0) ?? "a log segment is missing";
    const gap = reached === 0 ? "no usable full backup" : `a gap after ${timeOf(reached)}`;
    const reason = `The archive has ${gap} (${cause}): replay resumes with the next full backup`;
    this.#gap = { reason, pauseMs, retryAtMs: this.#config.clock.monotonicMs() + pauseMs };
  }

  #fetch(folder: string, span: { from: number; to: number }): Promise<FollowedRoute> {
    const { store, scratch, clock, signal, progress } = this.#config;
    // An interrupted step must reach its target again, perhaps through a backup.
    const prefersLog = this.#historyFrom !== undefined &&
      this.#config.shards.every(({ replica }) => (replica.following?.target ?? 0) <= span.from);
    const logBytesMax = prefersLog ? historyBytesMax : undefined;
    return followRoute({ store, folder, ...span, logBytesMax }, {
      scratch,
      clock,
      signal,
      onProgress: ({ readBytes, totalBytes }) => {
        progress.doneBytes = readBytes;
        // As much again is imported.
        progress.totalBytes = 2 * totalBytes;
      },
    });
  }

  /** Brings what a route has above `from` into all shards. */
  async #import(
    route: FollowedRoute,
    { from, isBegun }: { readonly from: number; readonly isBegun: boolean },
  ): Promise<void> {
    const { steps, reached, note, changes } = route;
    const catalog = this.#catalogAfter(route, from);
    // What is imported lies below the versions of its commands.
    if (reached >= this.#versionNow) await this.#drawAbove(reached);
    const cut = this.#cutOf(route, { from, isBegun });
    const isWhole = cut === from;
    const keepsHistory = this.#historyFrom !== undefined;
    if (keepsHistory && !isWhole) this.#historyFrom = cut;
    this.#beginStep({ from, to: reached });
    // The first load leaves the indexes to a backfill. Later writes must see the drops that precede them.
    const isIndexing = keepsHistory && (from > 0 || isBegun);
    if (isIndexing && catalog !== undefined) await this.#end("none", { catalog });
    const current = catalog ?? this.#config.shards[0].replica.horizons.catalog ?? emptyCatalog;
    const add = this.#adderFor(isIndexing ? current : emptyCatalog);
    const links = linksOf(current);
    if (!isWhole) {
      const { piece } = steps[0].fetched;
      await this.#importWrites(stepsWithin(steps, { after: 0, to: cut }), {
        from,
        first: isFull(piece) ? piece : undefined,
        keeps: "newest",
        // History shows what was dropped later.
        drops: changes?.drops.filter(({ version }) => version <= cut),
        links,
        add,
      });
    }
    using replayed = keepsHistory ? new ReplayedChanges(this.#config) : undefined;
    await this.#importWrites(stepsWithin(steps, { after: cut, to: reached }), {
      from,
      keeps: "all",
      drops: undefined,
      links,
      add: async (write) => {
        await add(write);
        await replayed?.add(write);
      },
    });
    await importRecords(this.#config, route, { from, add: (write) => this.#add(write) });
    for await (const record of replayed?.records() ?? []) await this.#add(record);
    if (!isIndexing && catalog !== undefined) await this.#end("none", { catalog });
    if (!isWhole) {
      if (cut < reached) await this.#end("none");
      await this.#end("cut", cut < reached ? { span: { from, to: cut } } : {});
      this.#beginStep({ from, to: reached });
    }
    if (note !== undefined) await this.#setRules(note.rules, isWhole);
    const abandoned = Math.min(this.#config.standby()?.branch?.abandonedThrough ?? 0, reached);
    // A watch from before a failover may have seen lost writes, so a later switchover must not revive it.
    if (this.#historyFrom !== undefined && abandoned > this.#historyFrom) {
      await this.#end("none");
      this.#historyFrom = abandoned;
      this.#beginStep({ from, to: reached });
    }
    await this.#end("step");
    this.#config.onStep();
  }

  /**
   * Returns the version up to which a step brings only the newest write of each key; `from` if it brings all. Where the
   * worker before has brought only the newest write, older ones cannot follow it.
   */
  #cutOf(
    { steps, reached }: FollowedRoute,
    { from, isBegun }: { readonly from: number; readonly isBegun: boolean },
  ): number {
    if (this.#historyFrom !== undefined) {
      return Math.min(reached, Math.max(from, this.#historyFrom, historyStartOf(steps)));
    }
    const isWhole = !isBegun && steps.every(({ fetched }) => fetched.piece.job === undefined) &&
      reached - from <= historyMicrosMax;
    return isWhole ? from : reached;
  }

  /** Returns a function that adds an archived write, with its claims in the unique indexes of a catalog. */
  #adderFor(catalog: Catalog): (write: ImportedWrite) => Promise<void> {
    const enforced = enforcedIndexes(catalog);
    return async (write) => {
      const treeKey = write.entry ?? treeKeyOf(write.key);
      await this.#add(
        write,
        catalog.indexes.filter(({ prefix }) => treeKey.startsWith(prefix)).length,
      );
      for (const claim of claimWrites(enforced, write)) await this.#add(claim);
    };
  }

  /** Returns the catalog at the end of a route, with its new drops; undefined if the shards have that. */
  #catalogAfter({ steps, changes }: FollowedRoute, from: number): Catalog | undefined {
    const isAnew = isFull(steps[0].fetched.piece);
    const hasAny = this.#config.shards.some(({ replica }) =>
      replica.horizons.catalog !== undefined
    );
    if (changes === undefined && !(isAnew && hasAny)) return undefined;
    const [feature, lack]: [Feature, string] = hasArrayPathIndexes(changes)
      ? ["arrayPaths", "indexes with array positions or paired fields"]
      : hasCompoundUnique(changes)
      ? ["compoundUnique", "unique indexes with several fields"]
      : hasExactIndexes(changes)
      ? ["exactJson", "links or indexes with exact numbers"]
      : hasLinks(changes)
      ? ["links", "links"]
      : ["catalog", "indexes and partitions"];
    const older = this.#config.knownOlderMember?.(feature);
    if (older !== undefined) {
      const found = `${older} runs an older version, which does not support ${lack}`;
      throw new ShardError("upgrading", `Cannot continue: ${found}`);
    }
    // The worker before may have brought later ones.
    const before = isAnew ? [] : this.#journal.filter(({ version }) => version <= from);
    const drops = changes?.drops.filter(({ version }) => version > from) ?? [];
    return { ...catalogOf(shortened([...before, ...archivedJournal(changes)], from)), drops };
  }

  /** Returns the catalog with which the shards are released; undefined if they have it. */
  #releasedCatalog(position: number): Catalog | undefined {
    const own = this.#journal.filter(({ version }) => version <= position);
    const isPaused = this.#pausedAt(position).length > 0;
    if (!isPaused && !hasLinks({ declarations: own })) return undefined;
    const journal = isPaused ? restoredJournal(own, position) : own;
    return catalogOf(withNewPast(journal, { to: position, clusterId: this.#config.clusterId }));
  }

  /** Returns the rules that are to drop nothing from now on: those of a restore. A standby goes on with its own. */
  #pausedAt(position: number): ReturnType<typeof keepingsAt> {
    return this.#config.standby()?.until === undefined ? [] : keepingsAt(this.#journal, position);
  }

  get #journal(): readonly Declared[] {
    return this.#config.shards[0].replica.horizons.catalog?.declarations ?? [];
  }

  async #importWrites(
    steps: FollowedRoute["steps"],
    { from, first, keeps, drops, links, add }: {
      readonly from: number;
      /** Set if the steps begin with a full backup, which replaces what is here. */
      readonly first?: Piece;
      readonly keeps: "newest" | "all";
      readonly drops: readonly Drop[] | undefined;
      readonly links: Links | undefined;
      add(write: ImportedWrite): Promise<void>;
    },
  ): Promise<void> {
    const { scratch, clock, signal } = this.#config;
    const standby = this.#config.standby();
    const merge = await runScratchJob(() =>
      PieceMerge.open(steps, { scratch, clock, keeps, drops })
    );
    const own = first && new OwnKeys((reads) => this.#openOwn(reads));
    const bury = (treeKey: string): Promise<void> => add(tombstoneOf(treeKey, first?.to ?? 0));
    try {
      for (let keyCount = 1; merge.cursor !== undefined; keyCount++) {
        if (keyCount % keysPerTurn === 0) {
          signal.throwIfAborted();
          await clock.yield();
        }
        if (merge.isDropped) {
          merge.next();
          continue;
        }
        const treeKey = merge.cursor.key;
        const name = importedName(treeKey);
        const writes: ImportedWrite[] = [];
        while (merge.cursor?.key === treeKey) {
          const { version, kind, source, valueStart, valueEnd } = merge.cursor;
          const value = source.subarray(valueStart, valueEnd);
          if (version > from) writes.push({ ...name, version, kind, value });
          merge.next();
        }
        for await (const key of own?.before(treeKey) ?? []) await bury(key);
        const isHere = own?.take(treeKey) ?? true;
        // The newest comes first, and a tombstone of what is not here says nothing.
        if (!isHere && writes.at(0)?.kind === EntryKind.tombstone) continue;
        const renewing = name.entry === undefined && mayRenew(links, name.key)
          ? standby
          : undefined;
        for (const write of writes.reverse()) await add(renewed(write, renewing));
      }
      for await (const key of own?.before(carriedKeys.end) ?? []) await bury(key);
    } finally {
      own?.close();
      merge.close();
    }
  }

  /** Returns a cursor over all living keys and entries of links, also those of a step that was not ended. */
  #openOwn(task: ReadTask): StoreCursor {
    const { replica, shards } = this.#config;
    const targets = shards.map(({ replica: { following } }) => following?.target ?? 0);
    const version = Math.max(replica.watermark, this.#historyFrom ?? Math.max(...targets));
    return replica.store.cursor({ ...carriedKeys, version, task });
  }

  async #add(write: ImportedWrite, indexCount?: number): Promise<void> {
    const { map, progress } = this.#config;
    const { entry, kind, value } = write;
    // In the log, a value that only a later version knows would stop all nodes.
    if (kind === EntryKind.value && entry === undefined) valueBodyStart(value, 0, value.length);
    progress.doneBytes = Math.min(
      progress.doneBytes + write.key.length + write.value.length,
      progress.totalBytes,
    );
    await this.#feeds[map.shardOf(write.key)].add(write, indexCount);
  }

  /** Has shards take an end: all of them by default. @param options.span Begins another step first. */
  async #end(
    end: ImportEnd,
    { feeds = this.#feeds, span, catalog }: {
      feeds?: readonly ImportFeed[];
      span?: StepSpan;
      catalog?: Catalog;
    } = {},
  ): Promise<void> {
    if (span !== undefined) this.#beginStep(span);
    // All have answered before anything else is done.
    const ended = await Promise.allSettled(feeds.map((feed) => feed.end(end, catalog)));
    for (const result of ended) if (result.status === "rejected") throw result.reason;
  }

  /** Gives all shards the retention rules of the archived cluster. */
  async #setRules(rules: readonly RetentionRule[], hasOld: boolean): Promise<void> {
    const wanted = rules.filter(({ isRetired }) => !isRetired);
    const text = JSON.stringify(
      wanted.map(({ prefix, retentionMicros, versionCount }) => [
        prefix,
        retentionMicros,
        versionCount,
      ]),
    );
    if (hasOld && text === this.#rules) return;
    for (const { replica, leader } of this.#config.shards) {
      const isWanted = (prefix: string) => wanted.some((rule) => rule.prefix === prefix);
      for (const { prefix, isRetired } of replica.horizons.rules) {
        if (!isRetired && !isWanted(prefix)) await this.#setRule(leader, prefix, undefined);
      }
      for (const rule of wanted) await this.#setRule(leader, rule.prefix, termOf(rule));
    }
    this.#rules = text;
  }

  async #setRule(
    leader: FollowingShard["leader"],
    treePrefix: string,
    rule: RetentionTerm | undefined,
  ): Promise<void> {
    const command: Command = { kind: "retention", prefix: userKeyOf(treePrefix), rule };
    await leader.run({
      encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 0 }),
      touched: { reads: noKeys, writes: noKeys },
      probe: () => {},
      // The same rule twice is one.
      isRemembered: true,
    }, { deadlineMs: this.#config.clock.monotonicMs() + askMsMax });
  }

  /** Lets the cluster go on by itself. All shards have everything up to `position`. */
  async #release(position: number): Promise<void> {
    if (this.#historyFrom !== undefined) await this.#completeUniqueIndexes(position);
    await chooseRetryScope(this.#config, {
      position,
      now: this.#versionNow,
      isSwitchover: this.#config.promotion.isSwitchover(),
    });
    const to = await this.#lastAbandoned(position);
    const catalog = this.#releasedCatalog(position);
    await this.#end(this.#isLossless ? "takeover" : "release", {
      span: { from: position, to },
      catalog,
    });
    await this.#finish(position);
  }

  /** Above all versions that the primary of a switchover has issued; 0 unless it has reported that. */
  get #versionCeiling(): number {
    return this.#config.standby()?.takeover?.versionCeiling ?? 0;
  }

  /** True if every version of the old primary keeps its meaning in this cluster. */
  get #isLossless(): boolean {
    return this.#versionCeiling > 0 && this.#keepsHistory;
  }

  /** Returns a version above all commits of the old cluster, once this cluster has passed it. */
  async #lastAbandoned(position: number): Promise<number> {
    const { clock, signal, promotion } = this.#config;
    const now = this.#versionNow;
    // No commit lies above the position, so the clocks need no margin.
    if (promotion.isSwitchover()) {
      const last = Math.max(position + 1, now, this.#versionCeiling);
      await this.#drawAbove(last);
      return last;
    }
    const newest = await this.#newestArchived();
    const to = firstVersionAfter(newest, now) - 1;
    if (newest > now) await this.#drawAbove(to);
    else await pause((to - now) / 1_000, { clock, signal });
    return to;
  }

  /** Waits until the released shards have built their indexes. Then clients may write. */
  async #finish(position: number): Promise<void> {
    const { shards, clock, signal, onAttempt, end } = this.#config;
    // A build that was running during a switchover continues in the background.
    const isBuilding = ({ replica: { horizons: { catalog = emptyCatalog } } }: FollowingShard) =>
      (this.#versionCeiling > 0 && this.#historyFrom !== undefined
        ? enforcedIndexes(catalog)
        : catalog.indexes).some(isBeingBuilt);
    while (shards.some(isBuilding)) {
      onAttempt("indexes are being built");
      await pause(builtLookMs, { clock, signal });
      signal.throwIfAborted();
    }
    await end(
      [
        "the cluster no longer follows an archive",
        ...this.#pausedAt(position).map(pausedText),
        ...indexWarnings(shards[0].replica.horizons.catalog),
      ].join("; "),
      position,
    );
  }

  /** Returns the newest version in the archive. The old cluster may have told clients of it. */
  async #newestArchived(): Promise<number> {
    try {
      return await newestVersion(impatientStore(this.#config.store, this.#config.clock));
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      return 0;
    }
  }

  /** Has all later versions of this cluster lie above one. */
  async #drawAbove(version: number): Promise<void> {
    const { shards, oracle, clock, signal } = this.#config;
    // Only the leader of the first shard may.
    signal.throwIfAborted();
    if (oracle === undefined) return shards[0].replica.drawAbove(version);
    await oracle.draw(1, { above: version, deadlineMs: clock.monotonicMs() + askMsMax });
  }

  get #versionNow(): number {
    return this.#config.shards[0].replica.versionNow;
  }
}

/** Has this node know all that the shards have applied. @throws {ShardError} */
export async function catchUp(
  { shards, calls }: Pick<FollowerConfig, "shards" | "calls">,
  options: { readonly deadlineMs: number },
): Promise<void> {
  await Promise.all(shards.map(({ leader, group }) =>
    calls.retry(async () => {
      const { index } = await leader.reads.readIndex({ version: 0, keys: noKeys }, options);
      await group.whenApplied(index, options);
    }, { ...options, effect: "read" })
  ));
}

/** Returns what all shards have; undefined once one was released. @throws {ShardError} */
export async function replayPlace(
  config: Pick<FollowerConfig, "shards" | "calls">,
  options: { readonly deadlineMs: number },
): Promise<ReplayPlace | undefined> {
  await catchUp(config, options);
  const places = config.shards.map(({ replica }) => replica.following)
    .filter((following): following is Following => following !== undefined);
  if (places.length < config.shards.length) return undefined;
  const position = Math.min(...places.map((place) => place.position));
  const target = Math.max(...places.map((place) => place.target));
  return { position, target };
}

/** The living keys that are here, in order. */
class OwnKeys {
  readonly #cursor: StoreCursor;
  readonly #task = new ReadTask();

  constructor(open: (task: ReadTask) => StoreCursor) {
    this.#cursor = open(this.#task);
  }

  /** Yields the keys before another one. */
  async *before(treeKey: string): AsyncGenerator<string, void, undefined> {
    for (const cursor = this.#cursor;; cursor.next()) {
      for (; cursor.isPaused; cursor.resume()) await this.#task.pause();
      if (!cursor.isValid || cursor.key >= treeKey) return;
      yield cursor.key;
    }
  }

  /** Passes a key after `before`. Returns whether it is here. */
  take(treeKey: string): boolean {
    if (!this.#cursor.isValid || this.#cursor.key !== treeKey) return false;
    this.#cursor.next();
    return true;
  }

  close(): void {
    this.#cursor.close();
  }
}

/** Returns the deletion of a key that a full backup lacks. */
function tombstoneOf(treeKey: string, version: number): ImportedWrite {
  return { ...importedName(treeKey), version, kind: EntryKind.tombstone, value: buried };
}

/** Returns the term of a rule. */
export function termOf({ retentionMicros, versionCount }: RetentionRule): RetentionTerm {
  return retentionMicros === undefined
    ? { kind: "versions", versionCount }
    : { kind: "duration", retentionMicros };
}

/** Returns a write with the expiry that a restore gives it. What had run out by its moment stays out. */
function renewed(write: ImportedWrite, standby: StandbyState | undefined): ImportedWrite {
  if (standby?.renewMicros === undefined || write.kind !== EntryKind.value) return write;
  const { renewMicros, until = Infinity } = standby;
  const due = valueExpiry(write.value, 0, write.value.length);
  if (due === Infinity || due <= until) return write;
  return { ...write, value: withLaterExpiry(write.value, renewMicros) };
}
