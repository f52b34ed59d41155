/**
 * Finds the timeline on which a standby continues after another standby was promoted.
 *
 * | Promotion | The standby follows the new timeline unless |
 * | --- | --- |
 * | Switchover | the old timeline has writes after the branch version, as after a forced abort |
 * | Failover | it has replayed such writes, or the old primary has archived since the promotion |
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  fetchRoute,
  listTimelineRecords,
  type ObjectStore,
  planRoute,
  type Scratch,
  SegmentMerge,
  type TimelineParent,
  type TimelineRecord,
} from "../../../storage/mod.ts";
import type { NextTimeline } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { runScratchJob } from "../scratch_job.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { endBeyond } from "./timeline_end.ts";

/** An archive, and the URL that opens it. */
export interface NamedArchive {
  readonly url: string;
  readonly store: ObjectStore;
}

/** A timeline that a promotion has begun. */
export interface Branch {
  readonly next: NextTimeline;
  readonly parent: TimelineParent;
  /** The time in which the old primary shows whether it is still running. */
  readonly waitMs: number;
}

/** The branch that a standby will take. It must not replay its own timeline beyond it. */
export interface BranchAhead {
  readonly next: NextTimeline;
  /** False while the old primary still has time to show that it is running. */
  readonly isCertain: boolean;
}

/** Dependencies of {@linkcode TimelineBranches}. */
export interface TimelineBranchesConfig {
  readonly timeline: string;
  readonly archive: NamedArchive;
  /** Another archive, in which the new primary may have begun its timeline. */
  readonly other: NamedArchive | undefined;
  readonly scratch: Scratch;
  readonly clock: Clock;
}

const pollMs = 2_000;
/** A running primary archives a segment as soon as it sees the promotion. */
const graceMs = 15_000;
/** One of an earlier release only archives once a minute while it is idle. */
const olderGraceMs = 75_000;

/** Lists the timelines that branch off one, newest first. @throws {ArchiveError} */
export async function branchesOf(
  { url: from, store }: NamedArchive,
  timeline: string,
): Promise<readonly Branch[]> {
  const all: readonly Pick<TimelineRecord, "name" | "parent" | "answersPromotions">[] =
    await listTimelineRecords(store, {
      since: timeline,
      isLenient: true,
    });
  const isPrompt = all.some((past) => past.name === timeline && past.answersPromotions === true);
  const waitMs = isPrompt ? graceMs : olderGraceMs;
  return all.flatMap(({ name, parent }) =>
    parent?.timeline === timeline
      ? [{
        parent,
        waitMs,
        next: {
          from,
          timeline: name,
          version: parent.version,
          ...parent.cause === "failover" && { abandonedThrough: parent.promotedAt },
        },
      }]
      : []
  );
}

/** The branches of one timeline, as the worker of a standby sees them. */
export class TimelineBranches {
  readonly #config: TimelineBranchesConfig;
  readonly #store: ObjectStore;
  /** By branch: the end of the old timeline, and the time since which it has not grown. */
  readonly #silences = new Map<string, { readonly end: number; readonly sinceMs: number }>();
  /** The timelines that this standby will never follow. */
  readonly #rejected = new Set<string>();
  #polledAtMs = -Infinity;
  #ahead: BranchAhead | undefined;
  #obstacle: string | undefined;

  constructor(config: TimelineBranchesConfig) {
    this.#config = config;
    this.#store = withCallTimeout(config.archive.store, config.clock);
  }

  /** The result of the last poll. */
  get ahead(): BranchAhead | undefined {
    return this.#ahead;
  }

  /** The reason why the standby cannot follow the new primary. */
  get obstacle(): string | undefined {
    return this.#obstacle;
  }

  /** Polls the archive if that is due. @param replayed No shard has a write above it. @throws {ArchiveError} */
  async find(replayed: number): Promise<BranchAhead | undefined> {
    const nowMs = this.#config.clock.monotonicMs();
    if (nowMs - this.#polledAtMs < pollMs) return this.#ahead;
    const live: Branch[] = [];
    for (const branch of await this.#list()) {
      // A cluster whose archive was forgotten begins another timeline with the same parent.
      if (live.some(({ parent }) => parent.promotedAt === branch.parent.promotedAt)) continue;
      if (this.#rejected.has(branch.next.timeline)) continue;
      if (await this.#hasParentContinued(branch)) this.#rejected.add(branch.next.timeline);
      else live.push(branch);
    }
    const chosen = await this.#choose(live, replayed);
    this.#ahead = typeof chosen === "string" ? undefined : chosen;
    this.#obstacle = typeof chosen === "string" ? chosen : undefined;
    this.#polledAtMs = nowMs;
    return this.#ahead;
  }

  /** Returns the branch to take, or the reason why none of them can be taken. */
  async #choose(
    live: readonly Branch[],
    replayed: number,
  ): Promise<BranchAhead | string | undefined> {
    if (live.length === 0) return undefined;
    const planned = live.find(({ parent }) => parent.cause === "switchover");
    if (planned !== undefined) return { next: planned.next, isCertain: true };
    if (live.length > 1) {
      const names = live.map(({ next }) => next.timeline).join(" and ");
      return `Several standbys were promoted, to the newer timelines ${names}: create a new ` +
        "standby with --follow ARCHIVE/TIMELINE";
    }
    const [{ next, waitMs }] = live;
    if (await this.#hasWrites({ from: next.version, to: replayed })) {
      return `The newer timeline ${next.timeline} branches off at ${timeOf(next.version)}, and ` +
        "this standby has replayed later writes: create a new standby to follow it";
    }
    const nowMs = this.#config.clock.monotonicMs();
    const sinceMs = this.#silences.get(next.timeline)?.sinceMs ?? nowMs;
    return { next, isCertain: nowMs - sinceMs >= waitMs };
  }

  async #list(): Promise<readonly Branch[]> {
    const { archive, other, timeline, clock } = this.#config;
    const found = await branchesOf({ ...archive, store: this.#store }, timeline);
    if (found.length > 0 || other === undefined) return found;
    try {
      return await branchesOf({ ...other, store: withCallTimeout(other.store, clock) }, timeline);
    } catch (error) {
      // An outdated `--follow` must not stop the replay.
      if (error instanceof ArchiveError) return [];
      throw error;
    }
  }

  async #hasParentContinued({ parent, next }: Branch): Promise<boolean> {
    const { timeline: past, version, cause, promotedAt } = parent;
    const end = await endBeyond(this.#store, { past, position: version });
    // A primary whose clock or archiver is behind has not reached the time of the promotion yet.
    if (end > (this.#silences.get(next.timeline)?.end ?? -1)) {
      this.#silences.set(next.timeline, { end, sinceMs: this.#config.clock.monotonicMs() });
    }
    if (cause !== "switchover") return end > promotedAt;
    return await this.#hasWrites({ from: version, to: end });
  }

  /** Tells whether the timeline has writes in (from, to], or may. An idle primary archives empty segments. */
  async #hasWrites({ from, to }: { readonly from: number; readonly to: number }): Promise<boolean> {
    if (to <= from) return false;
    const { timeline, scratch, clock, archive: { store } } = this.#config;
    const request = { store, folder: `${timeline}/` };
    const { steps, reached } = await planRoute({ ...request, from, to });
    for (const step of reached < to ? [] : steps) {
      const span = { from: Math.max(from, step.from), to: Math.min(to, step.to) };
      const isEmpty = await runScratchJob(async () => {
        await using opened = new AsyncDisposableStack();
        const route = await fetchRoute({ ...request, ...span }, { scratch, clock });
        opened.defer(() => route.remove());
        const merge = await SegmentMerge.open(route.steps, { scratch, clock, keeps: "newest" });
        opened.defer(() => merge.close());
        while (merge.cursor !== undefined && merge.cursor.version <= from) merge.next();
        const { declarations = [], drops = [] } = route.changes ?? {};
        return route.reached === span.to && merge.cursor === undefined &&
          [...declarations, ...drops].every(({ version }) => version <= from);
      });
      if (!isEmpty) return true;
    }
    return reached < to;
  }
}
