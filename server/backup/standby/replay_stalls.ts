/**
 * The reasons why a standby does not advance. Some are found beside its worker, which reports nothing while it hangs.
 *
 * | condition | reported within |
 * | --- | --- |
 * | the archive is unreadable, unmounted or empty; a newer timeline exists | 5 s, or 15 s if it does not respond |
 * | the primary has archived nothing, or the replay has made no progress, for 90 s | 95 s |
 *
 * The worker itself reports gaps, corrupt segments and its other failures.
 *
 * @module
 */
import type { Clock, Logger } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  isBaseBackup,
  listPendingLogs,
  type ObjectStore,
  type Segment,
} from "../../../storage/mod.ts";
import type { StandbyState } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { branchesOf, type TimelineBranches } from "./timeline_branches.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { successorsOf, timelineEnd } from "./timeline_end.ts";

/** The state of the replay at one look. */
export interface WatchedReplay {
  readonly standby: Pick<StandbyState, "past" | "pendingLog" | "delayMs" | "isPaused">;
  readonly position: number;
  /** Changes while a step is in progress. */
  readonly doneBytes: number;
  readonly versionNow: number;
  readonly branches?: Pick<TimelineBranches, "ahead" | "obstacle">;
}

/** The time between two looks. */
export const watchPeriodMs = 5_000;
/** An idle primary archives once a minute, and a delayed standby replays as often. */
const silenceMsMin = 90_000;

/** The sources of reasons, the most specific first. */
const sources = ["replay", "archive", "configuration"] as const;

/** Collects the reasons on the worker's node, and logs each when it becomes the current one. */
export class ReplayStalls {
  readonly #logger: Logger;
  readonly #reasons = new Map<typeof sources[number], string | undefined>();
  readonly #clock: Clock;
  #end = 0;
  #grownAtMs = 0;
  /** The durations of the two newest segments, which reveal a long `--archive-every`. */
  #segmentsMs: readonly number[] = [0, 0];
  #progress = "";
  #movedAtMs = 0;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** The reason why the standby cannot advance; undefined if it can. */
  get reason(): string | undefined {
    return sources.map((source) => this.#reasons.get(source)).find((one) => one !== undefined);
  }

  set(source: typeof sources[number], reason: string | undefined): void {
    const before = this.reason;
    this.#reasons.set(source, reason);
    const after = this.reason;
    if (after === before) return;
    if (after === undefined) this.#logger.log("info", "standby_continues", {});
    else this.#logger.log("warn", "standby_waits", { reason: after });
  }

  /** Forgets what this node knew when it last was the worker. */
  reset(): void {
    this.#reasons.clear();
    this.#end = 0;
    this.#progress = "";
  }

  /** Examines the archive and the progress of the replay. */
  async look(store: ObjectStore, replay: WatchedReplay): Promise<void> {
    try {
      this.set("archive", await this.#look(withCallTimeout(store, this.#clock), replay));
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      this.set("archive", error.message);
    }
  }

  async #look(store: ObjectStore, replay: WatchedReplay): Promise<string | undefined> {
    const { standby: { past, pendingLog }, position, versionNow } = replay;
    if (pendingLog !== undefined) {
      return `The standby has begun to replay the pending log ${pendingLog}, and follows the ` +
        "timeline no further: promote it, or create a new standby";
    }
    const { ahead, obstacle } = replay.branches ?? {};
    if (ahead !== undefined || obstacle !== undefined) return obstacle;
    const { segments, end } = await timelineEnd(store, { past, position });
    const [successor] = await successorsOf(store, { past, end });
    if (successor !== undefined) {
      // A paused or delayed worker has not looked for it yet.
      const branches = await branchesOf({ url: "", store }, past);
      if (branches.some(({ parent }) => end <= parent.promotedAt)) return undefined;
      return `The archive has the newer timeline ${successor.name} since ` +
        `${timeOf(successor.beganAt)}: create a new standby to follow it`;
    }
    if (position === 0 && !segments.some(isBaseBackup)) {
      return `The archive has no full backup of timeline ${past} to start from`;
    }
    const logs = await listPendingLogs(store, past);
    this.#noteEnd(Math.max(end, ...logs.map((log) => log.end)), { segments, versionNow });
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#grownAtMs > Math.max(silenceMsMin, 1.5 * Math.min(...this.#segmentsMs))) {
      return `The archive has received nothing since ${timeOf(this.#end)}: the primary may be ` +
        "down, unable to archive, or replaced by one with another archive";
    }
    const progress = `${position} ${replay.doneBytes}`;
    if (progress !== this.#progress || !isDue(replay, segments)) this.#movedAtMs = nowMs;
    this.#progress = progress;
    if (nowMs - this.#movedAtMs <= silenceMsMin) return undefined;
    return "Replay makes no progress, although the archive has newer segments";
  }

  #noteEnd(
    end: number,
    { segments, versionNow }: {
      readonly segments: readonly Segment[];
      readonly versionNow: number;
    },
  ): void {
    if (end <= this.#end) return;
    // Only the first look relies on the clocks of both clusters.
    const ageMs = this.#end === 0 ? Math.max(0, versionNow - end) / 1_000 : 0;
    this.#grownAtMs = this.#clock.monotonicMs() - ageMs;
    this.#end = end;
    const newest = segments.find(({ to, job }) => to === end && job === undefined);
    if (newest !== undefined) this.#segmentsMs = [this.#segmentsMs[1], (end - newest.from) / 1_000];
  }
}

/** Tells whether the archive has something that the standby should replay now. */
function isDue(
  { standby: { delayMs, isPaused }, position, versionNow }: WatchedReplay,
  segments: readonly Segment[],
): boolean {
  const limit = delayMs === 0 ? Infinity : versionNow - delayMs * 1_000;
  return isPaused !== true &&
    segments.some((segment) =>
      segment.to > position && segment.to <= limit && (position > 0 || isBaseBackup(segment))
    );
}
