/**
 * The dependencies of the worker that replays an archive.
 *
 * @module
 */
import type { Feature } from "../../../consensus/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import type { ObjectStore, Scratch } from "../../../storage/mod.ts";
import type {
  FollowingShard,
  NextTimeline,
  PeerCalls,
  ReplayedData,
  ShardMap,
  StandbyState,
  VersionOracle,
} from "../../../sharding/backup/mod.ts";
import type { PromotionContext } from "./promotion_run.ts";
import type { RetryScopeStore } from "./record_import.ts";
import type { ReplayPace } from "./replay_pace.ts";
import type { TimelineBranches } from "./timeline_branches.ts";

/** Work on a step, for whoever waits. */
export interface FollowerProgress {
  doneBytes: number;
  totalBytes: number;
}

/** Dependencies of an `ArchiveFollower`. */
export interface FollowerConfig {
  /** All shards in order. This node leads the first one. */
  readonly shards: readonly FollowingShard[];
  readonly map: ShardMap;
  /** See `ImportFeedConfig`. */
  readonly importSizeBytes?: number;
  readonly clusterId: string;
  readonly calls: Pick<PeerCalls, "retry">;
  readonly data: ReplayedData;
  /** The source of versions if there are several shards. */
  readonly oracle: VersionOracle | undefined;
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  readonly clock: Clock;
  /** Larger than that of all workers before. */
  readonly worker: number;
  /** Aborted when another node is to do the work. */
  readonly signal: AbortSignal;
  readonly progress: FollowerProgress;
  readonly pace: ReplayPace;
  readonly promotion: PromotionContext;
  /** Without it the worker stays on its timeline. */
  readonly branches?: Pick<TimelineBranches, "find"> & {
    /** Commits the move to another timeline, which the next worker replays. */
    follow(next: NextTimeline, position: number): Promise<void>;
  };
  /** Replaces the default of `replay_history.ts`. */
  readonly historyBytesMax?: number;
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
