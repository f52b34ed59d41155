/**
 * Chooses the timeline on which a standby continues after another standby was promoted.
 *
 * | Promotion | The standby follows the new timeline, unless |
 * | --- | --- |
 * | Switchover | the old timeline has writes after the branch version, as after a forced abort |
 * | Failover | the standby has replayed such writes, or the old primary has archived since the promotion |
 *
 * After a failover, the standby waits at the branch version until the old primary has had time to show that it runs.
 *
 * @module
 */
import {
  getTimelineRecord,
  hasWrites,
  ignoreArchiveError,
  type ObjectStore,
  type Successor,
  successorsOf,
  type TimelineParent,
} from "../../../storage/mod.ts";
import type { NextTimeline } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { timeOf } from "../archive_event.ts";
import { runScratchJob } from "../scratch_job.ts";
import type { ReplayContext } from "./replay_context.ts";

/** An archive, and the URL that opens it. */
export interface NamedArchive {
  readonly url: string;
  readonly store: ObjectStore;
}

/** A timeline that a promotion has branched off the standby's. */
export interface Branch {
  readonly next: NextTimeline;
  readonly parent: TimelineParent;
  /** The end of the old timeline, and the time since which it has not grown. */
  readonly parentEnd: number;
  readonly silentSinceMs: number;
  /** True if the old primary has continued, so that the standby stays with it for good. */
  readonly isRejected: boolean;
  /** False while the old primary still has time to show that it runs. */
  readonly isCertain: boolean;
}

/** How long the old primary must be silent after a failover. If it runs, it archives as soon as it sees one. */
const graceMs = 15_000;
/** The same wait for a primary before release 0.4.0, which archives only once a minute while idle. */
const olderGraceMs = 75_000;

/** The branches of the standby's timeline. The poller refreshes them, and the replay chooses among them. */
export class TimelineBranches {
  readonly #context: ReplayContext;
  readonly #store: ObjectStore;
  readonly #alternative: NamedArchive | undefined;
  /** All branches seen so far, by their timeline. */
  readonly #known = new Map<string, Branch>();
  /** The branches that the standby may take. It can proceed only if there is exactly one. */
  #candidates: readonly Branch[] = [];
  /** A later timeline that has replaced the standby's without a usable branch, as after a restore. */
  #replacement: Successor | undefined;
  /** The timeline whose branch version this standby has passed with writes. */
  #divergedFrom: string | undefined;
  /** An unreadable segment counts as a write, so a divergence is checked again after each refresh. */
  #isRecheckDue = false;

  /** @param alternative Another archive, in which the new primary may have begun its timeline. */
  constructor(context: ReplayContext, alternative: NamedArchive | undefined) {
    this.#context = context;
    this.#store = withCallTimeout(context.archive, context.clock);
    this.#alternative = alternative;
  }

  get hasBranch(): boolean {
    return this.#candidates.length > 0;
  }

  /** Why the standby cannot follow the new primary, if there is one. */
  get obstacle(): string | undefined {
    const advice = "create a new standby";
    const [next, ...others] = this.#candidates.map((branch) => branch.next);
    if (next === undefined) {
      const { timeline, beganAt = 0 } = this.#replacement ?? {};
      return timeline &&
        `The archive has the newer timeline ${timeline} since ${
          timeOf(beganAt)
        }: ${advice} to follow it`;
    }
    if (others.length > 0) {
      const names = [next, ...others].map(({ timeline }) => timeline).join(" and ");
      return `Several standbys were promoted, to the newer timelines ${names}: ${advice} with ` +
        "--follow ARCHIVE/TIMELINE";
    }
    if (next.timeline !== this.#divergedFrom) return undefined;
    return `The newer timeline ${next.timeline} branches off at ${timeOf(next.version)}, and ` +
      `this standby has replayed later writes: ${advice} to follow it`;
  }

  /** Looks for new timelines. @param end The newest version of the followed timeline. @throws {ArchiveError} */
  async refresh(end: number): Promise<void> {
    const { source, pace } = this.#context;
    if (source.pendingLog !== undefined) return;
    const successors = await successorsOf(this.#store, { timeline: source.past, end });
    const here = this.#childrenAmong(successors, source.from);
    const open: Branch[] = [];
    for (const child of here.length > 0 ? here : await this.#childrenElsewhere(end)) {
      // After `archive forget`, one promotion has two timelines. The newer one comes first.
      if (open.some(({ parent }) => parent.promotedAt === child.parent.promotedAt)) continue;
      const branch = await this.#assess(child, end);
      this.#known.set(branch.next.timeline, branch);
      if (!branch.isRejected) open.push(branch);
    }
    const planned = open.find(({ parent }) => parent.cause === "switchover");
    this.#candidates = planned === undefined ? open : [planned];
    this.#replacement = successors.find((one) => one.timeline !== undefined && !one.isConcurrent);
    this.#isRecheckDue = true;
    if (open.some(({ isCertain }) => !isCertain)) pace.activate();
  }

  /** Returns the branch beyond which the standby must not replay. @param replayed No shard has a write above it. */
  async choose(replayed: number): Promise<Branch | undefined> {
    if (this.#candidates.length !== 1) return undefined;
    const [branch] = this.#candidates;
    const { timeline, version } = branch.next;
    if (timeline === this.#divergedFrom && !this.#isRecheckDue) return undefined;
    this.#isRecheckDue = false;
    const hasDiverged = await this.#hasWrites({ from: version, to: replayed });
    this.#divergedFrom = hasDiverged ? timeline : undefined;
    return hasDiverged ? undefined : branch;
  }

  /** Determines whether the old primary has continued beside a branch, or can be considered stopped. */
  async #assess({ next, parent }: Pick<Branch, "next" | "parent">, end: number): Promise<Branch> {
    const known = this.#known.get(next.timeline);
    const isUnchanged = known?.parentEnd === end;
    if (known?.isRejected || (isUnchanged && known.isCertain)) return known;
    const nowMs = this.#context.clock.monotonicMs();
    // Any growth restarts the wait: a primary whose clock is behind has not reached the time of the promotion yet.
    const silentSinceMs = isUnchanged ? known.silentSinceMs : nowMs;
    const branch = { next, parent, parentEnd: end, silentSinceMs };
    if (parent.cause === "switchover") {
      const isRejected = await this.#hasWrites({ from: parent.version, to: end });
      return { ...branch, isRejected, isCertain: true };
    }
    const record = await getTimelineRecord(this.#store, parent.timeline);
    const isCertain = nowMs - silentSinceMs >= (record?.answersPromotions ? graceMs : olderGraceMs);
    return { ...branch, isRejected: end > parent.promotedAt, isCertain };
  }

  async #childrenElsewhere(end: number): Promise<Pick<Branch, "next" | "parent">[]> {
    if (this.#alternative === undefined) return [];
    const { url, store } = this.#alternative;
    const timeline = this.#context.source.past;
    // An outdated `--follow` must not stop the replay.
    const successors = await successorsOf(store, { timeline, end }).catch(ignoreArchiveError);
    return this.#childrenAmong(successors ?? [], url);
  }

  #childrenAmong(successors: readonly Successor[], url: string): Pick<Branch, "next" | "parent">[] {
    return successors.flatMap(({ timeline, parent }) => {
      if (timeline === undefined || parent?.timeline !== this.#context.source.past) return [];
      const abandoned = parent.cause === "failover" && { abandonedThrough: parent.promotedAt };
      return { parent, next: { from: url, timeline, version: parent.version, ...abandoned } };
    });
  }

  /** Tells whether the standby's timeline may have writes in (from, to]. An idle primary archives empty segments. */
  async #hasWrites(span: { readonly from: number; readonly to: number }): Promise<boolean> {
    const { archive: store, source, scratch, clock } = this.#context;
    const request = { store, folder: `${source.past}/`, ...span };
    return span.to > span.from && await runScratchJob(() => hasWrites(request, { scratch, clock }));
  }
}
