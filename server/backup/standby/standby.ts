/**
 * A node's part in a cluster that takes its data from an archive.
 *
 * The node that leads the first shard is the worker (`archive_follower.ts`): there is one in a term, so nobody has to
 * claim the place. All nodes refuse the writes of clients meanwhile, and show the data that all shards have.
 *
 * @module
 */
import {
  type Clock,
  type Disk,
  errorText,
  type Logger,
  type Random,
} from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  openScratch,
  removeFolder,
  withPendingLog,
} from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  type ClusterRole,
  type ClusterState,
  type FeatureSources,
  type FollowRequest,
  type GateSources,
  type GroupView,
  isInUse,
  jsonKind,
  knownOlderMember,
  type MetaCommand,
  type MetaProposer,
  type NewTimeline,
  type NodeIdentity,
  pause,
  type PeerCalls,
  type PromotionRefusal,
  refused,
  replayOf,
  replayTermsOf,
  type ReplicaView,
  roleOf,
  ShardError,
  type ShardMap,
  type StandbyChange,
  type StandbyShard,
  type StandbyState,
  startingStandby,
  unbuiltIndexes,
  unlessAborted,
  untilStopped,
  type VersionOracle,
  whyUnavailable,
} from "../../../sharding/backup/mod.ts";
import { ArchiveFollower } from "./archive_follower.ts";
import type { FollowerConfig, FollowerProgress } from "./follower_config.ts";
import { catchUp, replayPosition } from "./shard_imports.ts";
import { neverArchived } from "../restore/archived_configuration.ts";
import { abortableStore, lazyStore, withCallTimeout } from "../abortable_store.ts";
import { assessPromotion } from "./promotion_check.ts";
import { finalReport } from "./promotion_run.ts";
import { retryScopeStore } from "./record_import.ts";
import { Registration } from "./registration.ts";
import { ReplayPace } from "./replay_pace.ts";
import { ReplayStalls, watchPeriodMs } from "./replay_stalls.ts";
import { firstVersionAfter, newestVersion } from "../restore/restored_folder.ts";
import { noRootToken, StandbyMetadata } from "./standby_metadata.ts";
import {
  type PromotionOptions,
  type PromotionOutcome,
  type PromotionPlan,
  StandbyCommands,
} from "./standby_commands.ts";
import { findSource, type OpenedArchive } from "./standby_source.ts";
import { StartupDelay } from "./startup_delay.ts";
import { enableTimelinesForAll, rejoinShards, timelineAfter } from "./role_changes.ts";
import { TimelineBranches } from "./timeline_branches.ts";

/** Opens the store of an archive by its URL. @throws {ArchiveError} */
export type OpenArchive = (url: string) => Promise<OpenedArchive>;

/** The archive that a new cluster is to follow. */
export interface FollowedArchive {
  readonly url: string;
  /** Time by which the cluster stays behind on purpose. */
  readonly delayMs: number;
}

/** Dependencies of a {@linkcode Standby}. */
export interface StandbyConfig {
  readonly machine: ClusterState;
  readonly control: MetaProposer & {
    refreshAccess(options: { readonly deadlineMs: number }): Promise<void>;
  };
  /** See `ImportFeedConfig`. */
  readonly importSizeBytes?: number;
  /** In order. They, the map and the oracle may change while the cluster is a primary. */
  readonly shards: readonly StandbyShard[];
  readonly data: FollowerConfig["data"];
  /** Returns the group of the first shard, if it has a replica on this node. */
  firstGroup(): GroupView & { readonly term: number } | undefined;
  /** Tells whether some shards of a former primary have yet to follow. */
  isRejoining(): boolean;
  readonly map: ShardMap;
  /** All shards, as this node knows them. */
  readonly replica: ReplicaView;
  readonly oracle: VersionOracle | undefined;
  readonly calls: PeerCalls;
  readonly channel: FeatureSources["channel"];
  readonly metaGroup: GateSources["metaGroup"];
  readonly identity: Pick<NodeIdentity, "nodeId" | "nodeName" | "clusterId" | "founders">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly disk: Disk;
  /** A folder for tables on their way. */
  readonly directory: string;
  readonly open: OpenArchive | undefined;
  readonly follow: FollowedArchive | undefined;
  readonly hasRootToken?: boolean;
  /** The archives in which a promotion begins a timeline. */
  readonly archives?: readonly { readonly target: string }[];
  readonly random: Random;
  /** Records a promotion in the followed archive. Returns warnings. */
  announce?(parent: NewTimeline["parent"]): Promise<readonly string[]>;
  onFatal(error: unknown): void;
}

/** The operators' view of a cluster that takes its data from an archive, or has done so. */
export interface StandbyView {
  readonly from: string;
  /** Empty until the standby has started following. */
  readonly past: string;
  readonly delayMs: number;
  /** True while an operator has paused the replay. That alone does not set `waiting`. */
  readonly isPaused: boolean;
  /** The version at which a restore ends; undefined for a standby. */
  readonly until: number | undefined;
  /** The reason why the cluster is on its own; undefined while it follows. */
  readonly end: string | undefined;
  /** Set with `end`: the things that did not come back, each with its reason. */
  readonly notRestored?: readonly string[];
  /** Clients see the data as of this version, or the cluster has begun with it; 0 for none. */
  readonly position: number;
  /** Time since then. */
  readonly lagMs: number;
  /** The reason why nothing goes on, if it does not. */
  readonly waiting: string | undefined;
  readonly progress: Readonly<FollowerProgress>;
}

type WorkerReport = Pick<StandbyView, "waiting" | "progress">;

const reportKind = jsonKind<null, WorkerReport & { readonly isHeld?: boolean }>("standby");
/** Known since version 16. */
const hurryKind = jsonKind<null, void>("standby_hurry");
/** A request to hurry lasts for this long, so a caller that is gone leaves nothing behind. */
const hurryMs = 500;
const reachLookMs = 2;
const retryMsMin = 1_000;
const retryMsMax = 30_000;
/** The scratch folders of the worker and of checks. `own_files.ts` knows both names. */
const replayFolder = "restore";
const checkFolder = "drill";
const lookMs = 25;
const proposalMsMax = 5_000;
const notImported: readonly string[] = [
  "quotas, cluster settings and API tokens: a member ran an older version",
  neverArchived,
];
/** Attempts in a term. */
const attemptCountMax = 2 ** 24;

/** Follows an archive, or shows that the cluster does. */
export class Standby {
  readonly registration: Registration;
  readonly #config: StandbyConfig;
  readonly #progress: FollowerProgress = { doneBytes: 0, totalBytes: 0 };
  readonly #pace: ReplayPace;
  readonly #commands: StandbyCommands;
  readonly #delay: StartupDelay;
  readonly #stalls: ReplayStalls;
  /** True while the worker rests because of a pause. */
  #isHeld = false;
  /** The reason why the last import has to be repeated: a disk may be full. */
  #importFailure: string | undefined;
  #running: Promise<void> | undefined;
  #aborter = new AbortController();
  #isStopped = false;
  /** Ends the checks of promotions. */
  readonly #stopping = new AbortController();
  /** Attempts of this node to work, in all terms. */
  #attemptCount = 0;
  #stopObserving = () => {};
  /** The group of the first shard, whose leader is the worker. */
  #group: GroupView | undefined;

  constructor(config: StandbyConfig) {
    this.#config = config;
    this.registration = new Registration(config, this, this.#stopping.signal);
    this.#pace = new ReplayPace(config.clock);
    this.#stalls = new ReplayStalls(config);
    this.#commands = new StandbyCommands({
      ...config,
      sources: config,
      directory: `${config.directory}/${checkFolder}`,
      standby: () => this.#state,
      isStartingStandby: () => this.#isToFollow,
      open: (url) => abortableStore(this.storeOf(url), this.#stopping.signal),
      place: (options) => replayPosition(config, options),
      reach: (version, options) => this.reach(version, options),
      commit: (command, options) => this.#commit(command, options),
    });
    const delayMs = config.follow?.delayMs ?? 0;
    this.#delay = new StartupDelay({ ...config, delayMs, commands: this.#commands });
  }

  /** Starts, and works whenever this node leads the first shard of a cluster that follows. */
  start(): void {
    const { shards, machine, follow, logger } = this.#config;
    const isIgnored = machine.state.standby === undefined && this.role.role === "primary";
    if (follow !== undefined && isIgnored && shards.length > 0) {
      logger.log("warn", "follow_ignored", { url: follow.url, reason: "the cluster has keys" });
    }
    let terms = replayTermsOf(machine.state.standby);
    machine.observe(() => {
      const before = terms;
      terms = replayTermsOf(machine.state.standby);
      if (terms !== before) {
        this.#isHeld = false;
        this.#pace.wake();
      }
      this.#look();
    });
    this.#delay.start();
    this.#run(this.#tidy());
    this.shardsChanged();
  }

  /** Attaches the worker to the first shard, which a split, a merge or a move may have replaced. */
  shardsChanged(): void {
    const { calls, firstGroup } = this.#config;
    const group = firstGroup();
    this.#aborter.abort();
    if (group === undefined || group === this.#group || this.#isStopped) return;
    this.#group = group;
    this.#stopObserving();
    calls.handle(reportKind, group, () =>
      Promise.resolve({
        waiting: this.#importFailure ?? this.#stalls.reason,
        progress: this.#progress,
        isHeld: this.#isHeld,
      }));
    calls.handle(hurryKind, group, () => Promise.resolve(this.#pace.hurry(hurryMs)));
    this.#stopObserving = group.observe({
      roleChanged: () => {
        this.#aborter.abort();
        this.#look();
      },
    });
    this.#look();
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopObserving();
    this.#delay.stop();
    this.#stopping.abort(new ShardError("stopped", "Cannot check: the node is shutting down"));
    this.#aborter.abort();
    await this.#commands.withScratchLock(() => Promise.resolve());
    await this.#running;
  }

  /** The role of the cluster, including that of a standby which has not recorded its start yet. */
  get role(): ClusterRole {
    return this.#isToFollow ? startingStandby : roleOf(this.#config.machine.state);
  }

  /** True from the decision to follow an archive until the cluster is on its own. */
  get isActive(): boolean {
    return this.role.replays;
  }

  /** True if this node is the worker whenever the cluster replays. */
  get leadsReplay(): boolean {
    return this.#config.firstGroup()?.isLeader === true;
  }

  /** True while some shards of a former primary have yet to follow. */
  get isRejoining(): boolean {
    return this.#config.isRejoining();
  }

  /** The reason why the cluster takes no writes of clients; undefined if it does. */
  get reason(): string | undefined {
    const { machine, follow } = this.#config;
    const standby = replayOf(machine.state);
    if (standby !== undefined) {
      const { successor } = this.role;
      if (successor !== undefined) {
        return `the cluster is a standby after a switchover; its successor is ${successor}`;
      }
      return standby.until === undefined
        ? `the cluster is a standby of ${standby.from}; to promote it, run: ankylo promote-standby`
        : `the cluster is being restored from ${standby.from}`;
    }
    return this.#isToFollow
      ? `the cluster is configured as a standby of ${follow?.url}, but has not started replicating`
      : undefined;
  }

  /** The state as this node knows it; undefined if the cluster has never followed an archive. */
  get here(): Omit<StandbyView, keyof WorkerReport> | undefined {
    const { replica } = this.#config;
    const standby = this.#state;
    if (standby === undefined) return undefined;
    const { from, past, delayMs, until, end } = standby;
    const position = positionOf(standby, this.#config);
    const lagMs = Math.max(0, replica.versionNow - position) / 1_000;
    const notRestored = end === undefined ? undefined : standby.notRestored ?? notImported;
    const isPaused = end === undefined && standby.isPaused === true;
    return { from, past, delayMs, isPaused, until, end, notRestored, position, lagMs };
  }

  /**
   * Returns the state, with what the worker tells of it. Undefined as above, unless the cluster has failed to start
   * following. @throws {ShardError}
   */
  async view({ deadlineMs }: { readonly deadlineMs: number }): Promise<StandbyView | undefined> {
    const { here } = this;
    if (here === undefined) return await this.#failedStart({ deadlineMs });
    if (here.end !== undefined) return { ...here, waiting: undefined, progress: this.#progress };
    const { waiting, progress } = await this.#askWorker({ deadlineMs });
    return { ...here, waiting, progress };
  }

  /**
   * Has an empty cluster take its data from an archive.
   *
   * @param request.past Folder of the past; by default the newest one that has the moment.
   * @param request.until The moment at which a restore ends; `versionMax` for the newest. Absent for a standby.
   * @param request.pendingLog The name of a pending log, or `none`; by default the one that continues the timeline.
   * @param request.renewsTtl Keys that were alive at `until` have as much time left from now on as they had then.
   * @throws {ShardError} `no_leader`, `outcome_unknown`.
   */
  async follow(
    request: {
      readonly from: string;
      readonly past?: string;
      readonly until?: number;
      /** Set if `until` is a time of the wall clock, and not a version. */
      readonly isWallTime?: boolean;
      readonly mayBeCommitTime?: boolean;
      readonly delayMs?: number;
      readonly renewsTtl?: boolean;
      readonly pendingLog?: string;
      readonly withTokens?: boolean;
    },
    options: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    const { open, shards } = this.#config;
    if (open === undefined) return refused("unsupported", "This node cannot open archives");
    if (this.#config.machine.state.shards !== undefined) {
      return refused(
        "not_empty",
        "Shards were split, merged or moved: only a new cluster can follow",
      );
    }
    if (shards.length === 0) {
      return refused("unsupported", "An additional data thread has no shard yet");
    }
    // It may lack the newest writes.
    await catchUp(this.#config, options);
    if (shards.some(({ replica: { following } }) => following === undefined)) {
      return refused(
        "not_empty",
        "The cluster has or had keys: only a new cluster can load its data from an archive",
      );
    }
    const { renewsTtl = false, withTokens = false } = request;
    if (withTokens && this.#config.hasRootToken !== true) {
      return refused("no_root_token", `API tokens cannot be restored: ${noRootToken}`);
    }
    const older = whyUnavailable(this.#config, renewsTtl ? "ttlRenewal" : "archives");
    if (older !== undefined) {
      const lack = renewsTtl ? "cannot renew TTLs" : "does not support archives";
      return refused("older_version", `${older}, which ${lack}`);
    }
    try {
      const archive = await open(request.from);
      const freeBytes = this.#config.disk.freeSpaceBytes(this.#config.directory) ?? Infinity;
      const found = await findSource(archive, { ...request, freeBytes });
      if ("reason" in found) return refused(found.code, found.reason);
      const { from, delayMs = 0 } = request;
      const outdated = whyUnavailable(this.#config, "configurationImport");
      if (outdated !== undefined && (withTokens || found.pendingLog !== undefined)) {
        const lack = withTokens ? "restore API tokens" : "read a pending log";
        return refused("older_version", `${outdated}, which cannot ${lack}`);
      }
      let followed: FollowRequest = { from, delayMs, ...found, ...withTokens && { withTokens } };
      if (renewsTtl && found.until !== undefined) {
        // The versions of this cluster will lie above those of the archive, which may be ahead of the clock.
        const newest = await newestVersion(archive.store);
        const renewedAt = firstVersionAfter(newest, shards[0].replica.versionNow);
        followed = { ...followed, renewMicros: renewedAt - found.until };
      }
      return await this.#propose({ step: "follow", request: followed }, options);
    } catch (error) {
      if (error instanceof ArchiveError) return refused(error.code, error.message);
      throw error;
    }
  }

  /** Tells whether a shard has yet to build an index. @throws {ShardError} */
  async isIndexing(options: { readonly deadlineMs: number }): Promise<boolean> {
    await catchUp(this.#config, options);
    return this.#config.shards.some(({ replica: { horizons: { catalog } } }) =>
      catalog !== undefined && unbuiltIndexes(catalog).length > 0
    );
  }

  /** Checks a promotion, and changes nothing. @throws {ShardError} */
  planPromotion(
    options: PromotionOptions & { readonly deadlineMs: number },
  ): Promise<PromotionPlan | PromotionRefusal> {
    return this.#commands.plan(options, { deadlineMs: options.deadlineMs });
  }

  /**
   * Has the cluster go on by itself, unless that would lose archived writes. Asked for twice it is done once.
   * The worker may still refuse: see `ended`.
   *
   * @throws {ShardError} `no_leader`, `outcome_unknown`.
   */
  promote(options: PromotionOptions & { readonly deadlineMs: number }): Promise<PromotionOutcome> {
    return this.#commands.promote(options, { deadlineMs: options.deadlineMs });
  }

  /** Pauses the replay, and waits until the deadline for a step in progress to end. @throws {ShardError} */
  async pause(options: { readonly deadlineMs: number }): Promise<AdminOutcome> {
    const { clock, machine } = this.#config;
    const outcome = await this.#commands.change({ step: "pause" }, options);
    if (!outcome.isDone) return outcome;
    const lastMs = options.deadlineMs - (options.deadlineMs - clock.monotonicMs()) / 4;
    while (machine.state.standby?.isPaused === true && clock.monotonicMs() < lastMs) {
      if ((await this.#askWorker(options)).isHeld === true) break;
      await clock.sleep(lookMs);
    }
    await catchUp(this.#config, options);
    return outcome;
  }

  /** Resumes the replay, with another delay if one is given. @throws {ShardError} */
  async resume(
    { delayMs, deadlineMs }: { readonly delayMs?: number; readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    return await this.#commands.change({ step: "resume", delayMs }, { deadlineMs });
  }

  /**
   * Has the worker poll the archive often, until this node has replayed up to `version` or the deadline has passed.
   * A delay or a pause still applies.
   *
   * @returns The position, which is below `version` after a timeout.
   */
  async reach(version: number, { deadlineMs }: { readonly deadlineMs: number }): Promise<number> {
    const { clock, calls, shards } = this.#config;
    for (let hurriedAtMs = -Infinity;; await clock.sleep(reachLookMs)) {
      const position = this.here?.position ?? 0;
      const nowMs = clock.monotonicMs();
      const isOver = this.#isStopped || !this.isActive || shards.length === 0;
      if (position >= version || nowMs >= deadlineMs || isOver) return position;
      if (nowMs - hurriedAtMs < hurryMs / 4) continue;
      hurriedAtMs = nowMs;
      const call = { kind: hurryKind, group: shards[0].group, question: null };
      // Without a leader, or with an older one, the replay goes on at its usual pace.
      calls.atLeaderOnce(call, { deadlineMs: nowMs + hurryMs, effect: "read" }).catch(() => {});
    }
  }

  /**
   * Resolves with the last state once this node sees that the cluster is on its own.
   *
   * @param promotionNumber From `promote`.
   * @throws {ShardError} `standby` if the worker refuses that promotion.
   */
  async ended(
    onProgress: (progress: FollowerProgress) => void,
    promotionNumber?: number,
  ): Promise<StandbyView> {
    const { clock, replica } = this.#config;
    for (;;) {
      if (this.#isStopped) {
        throw new ShardError("stopped", "Cannot wait: the node is shutting down");
      }
      const { number, refusal } = this.#state?.promotion ?? {};
      if (refusal !== undefined && (number ?? 0) >= (promotionNumber ?? Infinity)) {
        throw new ShardError("standby", `${refusal.reason}. The cluster remains a standby`);
      }
      // This node may not have applied the request yet, and the work outlasts a change of leader.
      const view = await this.view({ deadlineMs: clock.monotonicMs() + proposalMsMax }).catch(
        (error) => {
          if (!(error instanceof ShardError)) throw error;
          return undefined;
        },
      );
      if (view?.end !== undefined && !replica.isFollowing) return view;
      if (view !== undefined) onProgress(view.progress);
      await clock.sleep(lookMs);
    }
  }

  /** The replicated state, with a longer delay from this node's settings. */
  get #state(): StandbyState | undefined {
    return this.#delay.applyTo(this.#config.machine.state.standby);
  }

  /** Returns the view of a cluster that is configured as a standby, if an attempt to start has failed. */
  async #failedStart(options: { readonly deadlineMs: number }): Promise<StandbyView | undefined> {
    const { follow, shards } = this.#config;
    if (follow === undefined || shards.length === 0 || !this.#isToFollow) return undefined;
    const { waiting, progress } = await this.#askWorker(options);
    if (waiting === undefined) return undefined;
    const { url: from, delayMs } = follow;
    const nothing = { past: "", until: undefined, end: undefined, position: 0, lagMs: 0 };
    return { ...nothing, from, delayMs, isPaused: false, waiting, progress };
  }

  #askWorker(
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<WorkerReport & { readonly isHeld?: boolean }> {
    const { shards: [{ group }], calls } = this.#config;
    const call = { kind: reportKind, group, question: null };
    return calls.atLeader(call, { deadlineMs, effect: "read" });
  }

  /** A new cluster that was started to follow, and has not begun. */
  get #isToFollow(): boolean {
    const { machine, follow } = this.#config;
    return follow !== undefined && machine.state.standby === undefined &&
      machine.state.shards === undefined &&
      this.#config.shards.every(({ replica: { following } }) => following !== undefined);
  }

  /** True while this node is to work. */
  get #isWanted(): boolean {
    return !this.#isStopped && this.leadsReplay && this.role.replays;
  }

  #look(): void {
    if (this.isActive) this.registration.start();
    if (this.#running !== undefined || !this.#isWanted) return;
    this.#aborter = new AbortController();
    this.#run(this.#work(this.#aborter.signal));
  }

  /** Begins nothing else until some work is over. */
  #run(work: Promise<void>): void {
    this.#running = work.catch(this.#config.onFatal).finally(() => {
      this.#running = undefined;
      this.#look();
    });
  }

  /** Removes the pieces that this node had fetched when it lost its power. Another one may go on. */
  async #tidy(): Promise<void> {
    const { disk, clock, directory, logger } = this.#config;
    try {
      await this.#commands.withScratchLock(() => removeFolder({ disk, clock, directory }));
    } catch (error) {
      logger.log("warn", "standby_folder_left", { directory, reason: errorText(error) });
    }
  }

  /** Works until this node is not wanted any more. Failures are told, and tried again. */
  async #work(signal: AbortSignal): Promise<void> {
    const { clock } = this.#config;
    this.#stalls.reset();
    this.#isHeld = false;
    // The caller may be inside the apply loop.
    await clock.yield();
    for (let retryMs = retryMsMin; this.#isWanted && !signal.aborted;) {
      const startMs = clock.monotonicMs();
      try {
        await this.#attempt(signal);
        this.#stalls.set("replay", undefined);
      } catch (error) {
        if (signal.aborted) return;
        this.#importFailure = undefined;
        this.#stalls.set("replay", errorText(error));
        // It has worked for a while.
        if (clock.monotonicMs() - startMs > retryMsMax) retryMs = retryMsMin;
        await this.#pace.sleep(retryMs, signal);
        retryMs = Math.min(retryMs * 2, retryMsMax);
      }
    }
  }

  async #attempt(signal: AbortSignal): Promise<void> {
    const { follow, machine, disk, directory, clock, firstGroup } = this.#config;
    const deadlineMs = clock.monotonicMs() + retryMsMax;
    if (this.#isToFollow && follow !== undefined) {
      const { url: from, delayMs } = follow;
      const outcome = await this.follow({ from, delayMs }, { deadlineMs });
      if (!outcome.isDone) throw new ArchiveError("not_covered", outcome.reason);
    }
    // The previous worker may have selected a pending log.
    await untilStopped(this.#config.control.refreshAccess({ deadlineMs }), signal);
    signal.throwIfAborted();
    const standby = replayOf(machine.state);
    const group = firstGroup();
    if (standby === undefined || group === undefined) return;
    const store = abortableStore(this.storeOf(standby.from), signal);
    const { past, pendingLog } = standby;
    const worker = group.term * attemptCountMax + this.#attemptCount++ % attemptCountMax;
    await rejoinShards(standby, { ...this.#config, worker });
    const commit = (command: MetaCommand) =>
      unlessAborted(signal, async () => {
        const options = { deadlineMs: clock.monotonicMs() + retryMsMax };
        await this.#commit(command, options);
        await this.#config.control.refreshAccess(options);
      });
    const metadata = new StandbyMetadata({
      ...this.#config,
      standby,
      store,
      hasRootToken: this.#config.hasRootToken === true,
      position: () => this.here?.position ?? 0,
      onPoll: (failure) => this.#stalls.set("configuration", failure),
      commit,
    });
    const scratch = openScratch({ disk, directory: `${directory}/${replayFolder}` });
    const branches = new TimelineBranches({
      ...{ timeline: past, scratch, clock },
      archive: { url: standby.from, store },
      other: follow === undefined || follow.url === standby.from
        ? undefined
        : { url: follow.url, store: abortableStore(this.storeOf(follow.url), signal) },
    });
    let leftBehind: readonly string[] = [];
    const isSwitchover = (): boolean => this.#state?.isSwitchover === true;
    const polling = new AbortController();
    const follower = new ArchiveFollower({
      ...this.#config,
      store: pendingLog === undefined
        ? store
        : withPendingLog(store, { timeline: past, name: pendingLog }),
      signal,
      scratch,
      worker,
      branches: {
        find: (replayed) => branches.find(replayed),
        follow: async (next, position) => {
          const older = await enableTimelinesForAll(this.#config, commit);
          if (older !== undefined) throw new ShardError("upgrading", older);
          // An import of the parent's configuration must not follow the move.
          polling.abort();
          await polled;
          await commit({ kind: "follow_timeline", parent: past, position, next });
        },
      },
      progress: this.#progress,
      pace: this.#pace,
      retryScope: retryScopeStore(this.#config, commit),
      promotion: {
        isSwitchover,
        selectPendingLog: (place) => metadata.selectPendingLog(place),
        assess: (place, target) => {
          const readsPendingLog = !whyUnavailable(this.#config, "configurationImport");
          const request = { standby: this.#state ?? standby, place, target, readsPendingLog };
          return assessPromotion({ ...request, store, scratch, clock });
        },
        decide: (number, decision) =>
          commit({ kind: "standby_control", change: { step: "decide", number, decision } }),
        forgetPendingLog: (number) =>
          commit({ kind: "standby_control", change: { step: "forget_pending_log", number } }),
        report: (lines) => leftBehind = lines,
      },
      standby: () => this.role.replays ? this.#state : undefined,
      clusterId: this.#config.identity.clusterId,
      knownOlderMember: (feature) => knownOlderMember(this.#config, feature),
      enableHistory: async () => {
        const feature = "standbyHistory";
        if (whyUnavailable(this.#config, feature) !== undefined) return false;
        if (!isInUse(this.#config, feature)) await commit({ kind: "feature", feature });
        return true;
      },
      onStep: () => this.#stalls.set("replay", undefined),
      onPoll: (gap) => this.#stalls.set("replay", gap),
      onHold: (isHeld) => this.#isHeld = isHeld,
      onAttempt: (failure) => this.#importFailure = failure,
      end: async (reason, position) => {
        polling.abort();
        await polled;
        const omitted = position === undefined ? undefined : await metadata.finish(position);
        const { lost, warnings } = await finalReport(withCallTimeout(store, clock), {
          ...{ past, position: position ?? 0, leftBehind },
          promotion: machine.state.standby?.promotion,
        });
        const timeline = this.#newTimeline(position);
        const doubts = timeline && await this.#config.announce?.(timeline.parent);
        // Otherwise the archiver begins a timeline that has no parent.
        const isSupported = timeline &&
          await enableTimelinesForAll(this.#config, commit) === undefined;
        const change: StandbyChange = {
          step: "end",
          timeline: isSupported ? timeline : undefined,
          reason: [reason, ...warnings, ...doubts ?? []].join("; "),
          notRestored: lost.length === 0 ? omitted : [...lost, ...omitted ?? notImported],
        };
        const outcome = await this.#propose(change, {
          deadlineMs: clock.monotonicMs() + retryMsMax,
        });
        if (!outcome.isDone) throw new ArchiveError("invalid_archive", outcome.reason);
      },
    });
    const polled = Promise.all([
      metadata.poll(polling.signal),
      this.#watch(store, polling.signal, branches),
    ])
      .catch((error) => {
        if (!signal.aborted) this.#config.onFatal(error);
      });
    try {
      await follower.run();
    } finally {
      polling.abort();
      await polled;
    }
    await this.#tidy();
  }

  /** Returns the timeline that a promotion begins. A restore and a rehearsal begin none. */
  #newTimeline(position: number | undefined): NewTimeline | undefined {
    const { machine, replica, archives = [], identity: { nodeId: archiverId }, random } =
      this.#config;
    const standby = replayOf(machine.state);
    if (standby === undefined || standby.until !== undefined || position === undefined) return;
    if (standby.promotion?.isRehearsal) return;
    const versionNow = Math.max(replica.versionNow, replica.abandoned?.before ?? 0);
    const targets = archives.map(({ target }) => target);
    return timelineAfter(standby, { position, versionNow, targets, archiverId, random });
  }

  /** Looks for the reasons of a stall that the worker does not see, until the signal is aborted. */
  async #watch(store: ObjectStore, signal: AbortSignal, branches: TimelineBranches): Promise<void> {
    const { clock, replica } = this.#config;
    const ending = abortableStore(store, signal);
    for (;;) {
      await pause(watchPeriodMs, { clock, signal });
      const standby = this.#state;
      if (signal.aborted || !this.role.replays) return;
      if (standby === undefined || standby.until !== undefined) return;
      const position = this.here?.position ?? 0;
      const replay = { ...this.#progress, standby, position, versionNow: replica.versionNow };
      try {
        await this.#stalls.look(ending, { ...replay, branches });
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    }
  }

  /** Returns a store that opens the archive at its first call, so that a promotion can go on without it. */
  storeOf(url: string): ObjectStore {
    const { open = () => Promise.reject(cannotOpen()) } = this.#config;
    return lazyStore(async () => (await open(url)).store);
  }

  /** Proposes a change. The same change twice is one. */
  #propose(change: StandbyChange, options: { readonly deadlineMs: number }): Promise<AdminOutcome> {
    return this.#commit({ kind: "standby", change }, options);
  }

  #commit(
    command: MetaCommand,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<AdminOutcome> {
    const { calls, control, clock } = this.#config;
    const propose = () => {
      // A leader that was lost does not answer, and the next one does.
      const attemptEndMs = Math.min(deadlineMs, clock.monotonicMs() + proposalMsMax);
      return control.propose(command, { deadlineMs: attemptEndMs });
    };
    return calls.retry(propose, { deadlineMs, effect: "idempotent" });
  }
}

/** Returns the version up to which a node has replayed, or at which it was promoted. */
function positionOf(
  { demotion }: StandbyState,
  { replica, isRejoining }: Pick<StandbyConfig, "replica" | "isRejoining">,
): number {
  if (replica.isFollowing && !isRejoining()) return replica.closedVersion;
  // Until all its shards follow, a former primary closes versions that it has not replayed.
  if (demotion !== undefined) return Math.max(demotion.version, replica.abandoned?.after ?? 0);
  return replica.abandoned?.after ?? replica.closedVersion;
}

function cannotOpen(): ArchiveError {
  return new ArchiveError("store_refused", "This node cannot open archives");
}
