/**
 * The cluster as the standby code on one node sees it: the stored state of the replay, the ways to change that state,
 * and the archives. The operator's commands, the switchover and the replay worker share one {@linkcode StandbyNode}.
 *
 * @module
 */
import { type Deadline, Semaphore } from "../../../storage/env/mod.ts";
import { type ObjectStore, type TimelineParent, withObserver } from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  type ClusterRole,
  type GroupView,
  type MetaCommand,
  type ReplayedData,
  roleOf,
  type ShardMap,
  type StandbyShard,
  type StandbyState,
  startingStandby,
  unlessAborted,
  type VersionOracle,
} from "../../../sharding/backup/mod.ts";
import { abortableStore, type OpenArchive, storeAt } from "../abortable_store.ts";
import type { ArchiveAdmin } from "../archiving/archives.ts";
import type { PromotionReadiness } from "../readiness.ts";
import type { ClusterNode } from "../archiving/archive_context.ts";
import { FindingReports } from "./finding_reports.ts";
import { PrimaryWatch } from "./primary_watch.ts";

/** A node's `--follow` and `--delay`. */
export interface FollowedArchive {
  readonly url: string;
  readonly delayMs: number;
}

/** The parts of a data node that a standby uses. */
export interface StandbyConfig extends ClusterNode {
  /** All shards, in order. This and the next three fields may change while the cluster is a primary. */
  readonly shards: readonly StandbyShard[];
  readonly map: ShardMap;
  readonly data: ReplayedData;
  /** Undefined with a single shard, which issues its own versions. */
  readonly oracle: VersionOracle | undefined;
  /** Returns the Raft group of the first shard, if it has a replica on this node. */
  firstGroup(): GroupView & { readonly term: number } | undefined;
  /** Tells whether some shards of a former primary have not begun to replay yet. */
  isRejoining(): boolean;
  /** The size at which a batch of writes is sent to a shard. */
  readonly importSizeBytes: number;
  /** The version of the cluster. */
  readonly mark: { readonly version: number };

  readonly open: OpenArchive | undefined;
  readonly follow: FollowedArchive | undefined;
  readonly archives: ArchiveAdmin;
  readonly readiness: Pick<PromotionReadiness, "check">;
  /** `announce` writes the record that fences the old primary, and returns warnings. */
  readonly succession: { announce(parent: TimelineParent): Promise<readonly string[]> };
  /** True if the node has a token from a flag or a file. Only then are API tokens imported. */
  readonly hasRootToken?: boolean;

  /** The scratch directory for downloaded segments. */
  readonly directory: string;
  onFatal(error: unknown): void;
}

/** A lost leader does not respond, so a proposal is repeated after this time. */
const proposalMsMax = 5_000;
const commitMsMax = 30_000;

/** Reads and changes the replicated state of a standby. */
export class StandbyNode {
  readonly config: StandbyConfig;
  /** Aborted when the node shuts down. */
  readonly stopping: AbortSignal;
  /** This node's `--delay`, until `startup_delay.ts` has stored it. Then 0. */
  delayMsMin: number;
  /** When this node first tried to release the shards at a position, as a version. */
  firstRelease: { readonly position: number; readonly startedAt: number } | undefined;
  readonly primaryWatch: PrimaryWatch;
  readonly findings: FindingReports;
  /** Serializes the checks of promotions, which use the scratch directory, with the removal of that directory. */
  readonly scratchLock: Semaphore = new Semaphore(1);

  constructor(config: StandbyConfig, stopping: AbortSignal) {
    this.config = config;
    this.stopping = stopping;
    this.primaryWatch = new PrimaryWatch(config.clock);
    this.findings = new FindingReports({
      clock: config.clock,
      logger: config.logger,
      signal: stopping,
      followedUrl: () => this.replay?.from,
      storeOf: (url) => this.storeOf(url),
    });
    this.delayMsMin = config.follow?.delayMs ?? 0;
  }

  /** The state of the current or last replay; undefined if the cluster has never followed an archive. */
  get state(): StandbyState | undefined {
    const { standby } = this.config.machine.state;
    if (standby === undefined || standby.delayMs >= this.delayMsMin) return standby;
    const isStandby = standby.end === undefined && standby.until === undefined;
    return isStandby ? { ...standby, delayMs: this.delayMsMin } : standby;
  }

  /** The state of the replay in progress; undefined once it has ended. */
  get replay(): StandbyState | undefined {
    return this.state?.end === undefined ? this.state : undefined;
  }

  /** True for an empty cluster that was started with `--follow`, and has not stored that yet. */
  get isStarting(): boolean {
    const { machine: { state }, follow } = this.config;
    return follow !== undefined && state.standby === undefined && state.shards === undefined &&
      this.config.shards.every(({ replica }) => replica.following !== undefined);
  }

  get role(): ClusterRole {
    return this.isStarting ? startingStandby : roleOf(this.config.machine.state);
  }

  /** True if this node runs the worker whenever the cluster replays. */
  get leadsReplay(): boolean {
    return this.config.firstGroup()?.isLeader === true;
  }

  /** The version up to which this node has replayed, or at which the cluster was promoted. */
  get position(): number {
    const { replica, isRejoining } = this.config;
    if (replica.isFollowing && !isRejoining()) return replica.closedVersion;
    const promotionVersion = replica.abandoned?.after;
    const demotion = this.state?.demotion;
    // Until all its shards replay, a former primary's closed version may be ahead of its data.
    if (demotion !== undefined) return Math.max(demotion.version, promotionVersion ?? 0);
    return promotionVersion ?? replica.closedVersion;
  }

  /** Returns the store of an archive. It opens lazily, so that a forced promotion can do without the archive. */
  storeOf(url: string, signal: AbortSignal = this.stopping): ObjectStore {
    const store = withObserver(storeAt(url, this.config.open), this.findings.observerOf(url));
    return abortableStore(store, signal);
  }

  /** Returns the stores of this node's `--archive` settings. */
  ownStores(): readonly ObjectStore[] {
    return this.config.archives.targets().map(({ store }) => abortableStore(store, this.stopping));
  }

  /** Proposes an idempotent command, and repeats it across elections until `signal` aborts. @throws {ShardError} */
  propose(
    command: MetaCommand,
    { deadlineMs, signal }: Deadline & { readonly signal?: AbortSignal },
  ): Promise<AdminOutcome> {
    const { calls, control, clock } = this.config;
    const attempt = (): Promise<AdminOutcome> => {
      signal?.throwIfAborted();
      const attemptEndMs = Math.min(deadlineMs, clock.monotonicMs() + proposalMsMax);
      return control.propose(command, { deadlineMs: attemptEndMs });
    };
    return calls.retry(attempt, { deadlineMs, effect: "idempotent" });
  }

  /** Commits a command of the worker, and waits until this node has applied it. @throws {ShardError} */
  commit(command: MetaCommand, signal: AbortSignal): Promise<void> {
    const options = { deadlineMs: this.config.clock.monotonicMs() + commitMsMax };
    return unlessAborted(signal, async () => {
      await this.propose(command, { ...options, signal });
      await this.config.control.refreshAccess(options);
    });
  }
}
