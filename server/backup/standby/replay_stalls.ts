/**
 * Explains why a standby does not advance although no call has failed: the archive is empty, the primary has stopped
 * archiving or has moved to another timeline, or the replay hangs. The replay itself reports gaps and errors.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  isBaseBackup,
  listPendingLogs,
  newestEndOf,
  type ObjectStore,
  type Segment,
  segmentEnd,
} from "../../../storage/mod.ts";
import type { StandbyState } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { replayLimit } from "./replay_steps.ts";
import type { TimelineBranches } from "./timeline_branches.ts";
import { missingTimeline } from "./timeline_end.ts";

/** The archive and the replay at one poll. */
export interface Observation {
  readonly standby: StandbyState;
  readonly position: number;
  /** The segments that end at or after the position. */
  readonly segments: readonly Segment[];
  readonly branches: Pick<TimelineBranches, "hasBranch" | "obstacle">;
  /** Changes while a step is in progress. */
  readonly doneBytes: number;
  readonly versionNow: number;
}

/** The time that a new timeline gets to upload its first objects. */
const startGraceMs = 5_000;
/** An idle primary archives once a minute, and a delayed standby replays at least as often. */
const silenceMsMin = 90_000;
/** The interval at which the pending logs of a silent timeline are listed. */
const pendingPollMs = 75_000;

/** Compares successive observations. */
export class StallDetector {
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  readonly #startedAtMs: number;
  /** The newest version seen in the archive, and when it appeared. */
  #newest = { version: 0, atMs: 0 };
  /** The durations of the two newest log segments, which reveal a long `--archive-every`. */
  #segmentsMs: readonly number[] = [0, 0];
  #pendingListedAtMs = -Infinity;
  #progress = { mark: "", atMs: 0 };

  constructor(store: ObjectStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.#startedAtMs = clock.monotonicMs();
  }

  /** Returns the reason for a stall, if there is one. @throws {ArchiveError} */
  async diagnose(observation: Observation): Promise<string | undefined> {
    const { standby: { past, pendingLog }, position, segments, branches } = observation;
    if (this.#clock.monotonicMs() - this.#startedAtMs < startGraceMs) return undefined;
    if (pendingLog !== undefined) {
      return `The standby has begun to replay the pending log ${pendingLog}, and follows the ` +
        "timeline no further: promote it, or create a new standby";
    }
    // A timeline that has branched is expected to be silent.
    if (branches.hasBranch || branches.obstacle !== undefined) return branches.obstacle;
    if (position === 0 && !segments.some(isBaseBackup)) {
      return `The archive has no full backup of timeline ${past} to start from`;
    }
    if (segments.length === 0) return missingTimeline({ past, position });
    if (await this.#isPrimarySilent(observation)) {
      return `The archive has received nothing since ${
        timeOf(this.#newest.version)
      }: the primary ` +
        "may be down, unable to archive, or replaced by one with another archive";
    }
    if (!this.#isReplayStuck(observation)) return undefined;
    return "Replay makes no progress, although the archive has newer segments";
  }

  async #isPrimarySilent(observation: Observation): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    const isSilent = (): boolean =>
      nowMs - this.#newest.atMs > Math.max(silenceMsMin, 1.5 * Math.min(...this.#segmentsMs));
    this.#noteEnd(newestEndOf(observation.segments), observation);
    // After a restart, the primary writes a pending log instead of its timeline.
    if (isSilent() && nowMs - this.#pendingListedAtMs >= pendingPollMs) {
      const logs = await listPendingLogs(this.#store, observation.standby.past);
      this.#pendingListedAtMs = nowMs;
      for (const { end } of logs) this.#noteEnd(end, observation);
    }
    return isSilent();
  }

  #noteEnd(end: number, { segments, versionNow }: Observation): void {
    if (end <= this.#newest.version) return;
    // Only the first observation relies on the clocks of both clusters.
    const ageMs = this.#newest.version === 0 ? Math.max(0, versionNow - end) / 1_000 : 0;
    this.#newest = { version: end, atMs: this.#clock.monotonicMs() - ageMs };
    const last = segments.find(({ to, job }) => to === end && job === undefined);
    if (last !== undefined) this.#segmentsMs = [this.#segmentsMs[1], (end - last.from) / 1_000];
  }

  #isReplayStuck({ standby, position, segments, doneBytes, versionNow }: Observation): boolean {
    const nowMs = this.#clock.monotonicMs();
    const limit = replayLimit(standby, versionNow);
    const usable = position === 0 ? segments.filter(isBaseBackup) : segments;
    const hasWork = usable.map(segmentEnd).some((end) => end > position && end <= limit);
    const mark = `${position} ${doneBytes}`;
    if (!hasWork || mark !== this.#progress.mark) this.#progress = { mark, atMs: nowMs };
    return nowMs - this.#progress.atMs > silenceMsMin;
  }
}
