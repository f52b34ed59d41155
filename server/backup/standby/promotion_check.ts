/**
 * Works out how far the promotion of a standby would replay, and which archived writes it would leave behind.
 *
 * The check changes nothing. It runs before a promotion is requested, and again before the shards are released.
 *
 * @module
 */
import { type Clock, DiskError } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type FetchedRoute,
  fetchRoute,
  type ObjectStore,
  planRoute,
  type Scratch,
  SegmentMerge,
  selectPendingLogs,
  StorageError,
  withPendingLog,
} from "../../../storage/mod.ts";
import type { PromotionRefusal, ReplayTarget, StandbyState } from "../../../sharding/backup/mod.ts";
import { abortableStore, withCallTimeout } from "../abortable_store.ts";
import { runScratchJob } from "../scratch_job.ts";
import { endBeyond, successorsOf, timelineEnd } from "./timeline_end.ts";

/** What the shards of a standby have. */
export interface ReplayPosition {
  /** All shards have everything up to this version. */
  readonly position: number;
  /** The end of a step that was begun, which must be completed; otherwise the position. */
  readonly target: number;
}

/** The promotion to check. */
export interface CheckRequest {
  /** The archive itself, not a view with a pending log. */
  readonly store: ObjectStore;
  readonly scratch: Scratch;
  readonly clock: Clock;
  readonly standby: Pick<StandbyState, "past" | "pendingLog" | "until" | "isPaused">;
  readonly place: ReplayPosition;
  readonly target: ReplayTarget;
  /** False if a member is too old to read a pending log. */
  readonly readsPendingLog: boolean;
}

/** The result of a check. */
export interface Assessment {
  /** The version at which the promotion would take place. */
  readonly reaches: number;
  /** The same without a pending log that the standby has yet to select. */
  readonly reachesInTimeline: number;
  /** The newest version in the archive; undefined if that cannot be read. */
  readonly archiveEnd: number | undefined;
  /** Omissions that only a forced promotion accepts. */
  readonly losses: readonly PromotionRefusal[];
  /** Omissions that the target asks for. */
  readonly skipped: readonly string[];
  /** False if the time ran out before all segments were read. */
  readonly isVerified: boolean;
}

/** A route through the archive. */
interface Walk {
  readonly reached: number;
  /** True if the route contains a write, or may. */
  readonly hasWrites: boolean;
  /** The first object that was found to be corrupt. */
  readonly damage: string | undefined;
}

/** The warning about a primary that was seen to archive. */
export const stillWritingWarning =
  "the primary is still writing to the archive: stop it, or the two " +
  "clusters diverge and its later writes are lost";

/** Segments that cannot be read in this time are judged by their names. The replay itself reads them all. */
const verifyMsMax = 8_000;

/** Checks a promotion. A failure of the archive is part of the result. */
export function assessPromotion(request: CheckRequest): Promise<Assessment> {
  return new PromotionCheck(request).run();
}

/** Returns the reason why a promotion must not take place; undefined if it may. */
export function refusalOf(
  { reaches, losses }: Pick<Assessment, "reaches" | "losses">,
  { place, target, isForced }: Pick<CheckRequest, "place" | "target"> & {
    readonly isForced: boolean;
  },
): PromotionRefusal | undefined {
  if (typeof target === "number" && target < place.target) {
    const reason = `The standby has replayed up to ${exactTime(place.target)}, and cannot ` +
      `return to ${exactTime(target)}: restore that time into a new cluster instead`;
    return { code: "target_passed", reason };
  }
  const causes = losses.map(({ reason }) => reason).join("; ");
  if (reaches === 0 || reaches < place.target) {
    const lack = place.target === 0
      ? "has no data yet"
      : `must first complete an interrupted replay step up to ${exactTime(place.target)}`;
    return { code: "not_covered", reason: `The standby ${lack}${causes && `: ${causes}`}` };
  }
  if (isForced || losses.length === 0) return undefined;
  const reason = `The promotion would lose data: ${causes}. To accept that, use --force`;
  return { code: losses[0].code, reason };
}

/** Returns the loss of the writes in (from, to]. */
export function lostWrites(
  { from, to }: { readonly from: number; readonly to: number },
  cause: string,
): PromotionRefusal {
  const span = `${from === 0 ? "" : `after ${exactTime(from)} and `}up to ${exactTime(to)}`;
  return {
    code: "writes_left_behind",
    reason: `archived writes ${span} are left behind (${cause})`,
  };
}

/** Returns a version as a time that `--to` reads back exactly. */
export function exactTime(version: number): string {
  const millis = new Date(Math.floor(version / 1_000)).toISOString();
  return `${millis.slice(0, -1)}${String(version % 1_000).padStart(3, "0")}Z`;
}

class PromotionCheck {
  readonly #request: CheckRequest;
  readonly #store: ObjectStore;
  readonly #late = new AbortController();
  readonly #losses: PromotionRefusal[] = [];
  readonly #skipped: string[] = [];
  #reaches: number;
  #pendingBase = Infinity;
  #archiveEnd: number | undefined;
  #isVerified = true;

  constructor(request: CheckRequest) {
    this.#request = request;
    this.#store = withCallTimeout(request.store, request.clock);
    this.#reaches = request.place.position;
  }

  async run(): Promise<Assessment> {
    const { clock, target } = this.#request;
    const timer = clock.setTimer(verifyMsMax, () => {
      this.#late.abort(new ArchiveError("store_unavailable", "The check has taken too long"));
    });
    try {
      await this.#inspect();
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      const end = this.#archiveEnd ?? 0;
      const cause = `cannot read the archive: ${error.message}`;
      const reason = end > this.#reaches
        ? lostWrites({ from: this.#reaches, to: end }, cause).reason
        : `any writes after ${exactTime(this.#reaches)} are left behind (${cause})`;
      if (target === this.#reaches) this.#skipped.push(reason);
      else this.#losses.push({ code: "archive_unreadable", reason });
    } finally {
      timer.cancel();
    }
    return {
      reaches: this.#reaches,
      reachesInTimeline: Math.min(this.#reaches, this.#pendingBase),
      archiveEnd: this.#archiveEnd,
      losses: this.#losses,
      skipped: this.#skipped,
      isVerified: this.#isVerified,
    };
  }

  async #inspect(): Promise<void> {
    const { standby: { past, pendingLog, until }, place: { position }, target } = this.#request;
    const { store, unusable } = await this.#withPendingLog();
    const { end } = await timelineEnd(store, { past, position });
    this.#archiveEnd = Math.max(end, ...unusable.map((log) => log.end));
    await this.#inspectTimeline(store, end);
    if (until !== undefined) return;
    const omit = (loss: PromotionRefusal, beganAt: number): void => {
      if (typeof target === "number" && target <= beganAt) this.#skipped.push(loss.reason);
      else this.#losses.push(loss);
    };
    for (const { name, base, end } of unusable) {
      const cause = "they are in a pending log that this standby cannot safely apply: " +
        `a restore with --pending-log ${name} recovers them`;
      omit(lostWrites({ from: base, to: end }, cause), base);
    }
    // The view of a pending log hides what the timeline has received since an earlier promotion selected it.
    const hidden = pendingLog === undefined
      ? end
      : await endBeyond(this.#store, { past, position: end });
    if (hidden > end) {
      this.#archiveEnd = Math.max(this.#archiveEnd, hidden);
      const cause = "the timeline has gone on beyond the pending log that this standby replays: " +
        "a new standby or a restore recovers them";
      omit(lostWrites({ from: end, to: hidden }, cause), end);
    }
    const timeline = { past, end: hidden };
    for (
      const { name, beganAt, end: to, branchVersion = -1 } of await successorsOf(
        this.#store,
        timeline,
      )
    ) {
      const cause = `they are in the newer timeline ${name}, which this standby does not follow` +
        (position > branchVersion
          ? ""
          : ` yet: it must first replay beyond ${
            exactTime(branchVersion)
          }, so shorten any delay with ankylo standby resume --delay`);
      omit(lostWrites({ from: Math.min(beganAt, this.#reaches), to }, cause), beganAt);
    }
  }

  /** Returns the view that the promotion would read, and the pending logs that it would not. */
  async #withPendingLog(): Promise<{
    store: ObjectStore;
    unusable: readonly { name: string; base: number; end: number }[];
  }> {
    const { standby: { past, pendingLog, until }, place, readsPendingLog } = this.#request;
    const viewOf = (name: string): ObjectStore =>
      withPendingLog(this.#store, { timeline: past, name });
    const chosen = pendingLog === undefined ? this.#store : viewOf(pendingLog);
    if (until !== undefined) return { store: chosen, unusable: [] };
    const { selected, ambiguous } = await selectPendingLogs(this.#store, { timeline: past });
    const next = pendingLog === undefined && readsPendingLog
      ? selected.find(({ base }) => place.target <= base)
      : undefined;
    const read = next?.name ?? pendingLog;
    const unusable = [...selected, ...ambiguous].filter(({ name }) => name !== read);
    if (next === undefined) return { store: chosen, unusable };
    this.#pendingBase = next.base;
    return { store: viewOf(next.name), unusable };
  }

  async #inspectTimeline(store: ObjectStore, end: number): Promise<void> {
    const { standby: { until, isPaused }, place, target } = this.#request;
    const limit = target === "latest" ? end : target === "current" ? place.target : target;
    const { reached, damage } = await this.#walk(store, { from: place.position, to: limit });
    this.#reaches = reached;
    const rest = { from: reached, to: end };
    if (reached < Math.min(limit, end)) {
      const cause = damage === undefined
        ? "the log has a gap: a segment is missing"
        : `the log has a corrupt object: ${damage}`;
      this.#losses.push(lostWrites(rest, cause));
    } else if (reached < limit) {
      const reason = `the archive ends at ${exactTime(end)}, before the target ${exactTime(limit)}`;
      this.#losses.push({ code: "not_covered", reason: `${reason} (--to latest replays it all)` });
    } else if (until === undefined && await this.#hasWrites(store, rest)) {
      const held = `replay is ${
        isPaused ? "paused" : "delayed"
      }: --to latest or --to TIME applies them`;
      if (target === "current") this.#losses.push(lostWrites(rest, held));
      else this.#skipped.push(lostWrites(rest, "they are later than the target").reason);
    }
  }

  /** Tells whether the archive has writes in (from, to], or may. An idle primary archives empty segments. */
  async #hasWrites(store: ObjectStore, span: { from: number; to: number }): Promise<boolean> {
    const folder = `${this.#request.standby.past}/`;
    const { steps, reached } = await planRoute({ store, folder, ...span });
    if (reached < span.to) return true;
    if (steps.length === 0) return false;
    // The first segment usually settles it.
    for (const to of new Set([Math.min(steps[0].to, span.to), span.to])) {
      const walk = await this.#follow(store, { from: span.from, to }, { seeksWrite: true });
      if (walk.hasWrites || walk.reached < to) return true;
    }
    return false;
  }

  /** Follows the archive as the worker would: behind a gap, it starts again from a later full backup. */
  async #walk(store: ObjectStore, span: { from: number; to: number }): Promise<Walk> {
    const direct = await this.#follow(store, span);
    if (direct.reached >= span.to || span.from === 0) return direct;
    const folder = `${this.#request.standby.past}/`;
    const { steps } = await planRoute({ store, folder, from: 0, to: span.to });
    if ((steps.at(0)?.to ?? 0) <= direct.reached) return direct;
    const anew = await this.#follow(store, { from: 0, to: span.to });
    return anew.reached > direct.reached ? anew : direct;
  }

  /** Reads a route and verifies its checksums, or only plans it once time or disk space has run out. */
  async #follow(
    store: ObjectStore,
    { from, to }: { from: number; to: number },
    { seeksWrite = false } = {},
  ): Promise<Walk> {
    if (to <= from) return { reached: from, hasWrites: false, damage: undefined };
    const { scratch, clock, standby: { past } } = this.#request;
    const { signal } = this.#late;
    const request = { folder: `${past}/`, from, to };
    try {
      return await runScratchJob(async () => {
        const ending = abortableStore(store, signal);
        const route = await fetchRoute({ ...request, store: ending }, { scratch, clock, signal });
        try {
          const hasWrites = !seeksWrite || await this.#containsWrite(route, from);
          return { reached: route.reached, hasWrites, damage: route.leftOut.at(0) };
        } finally {
          await route.remove();
        }
      });
    } catch (error) {
      const isLocal = error instanceof StorageError || error instanceof DiskError;
      if (!isLocal && error !== signal.reason) throw error;
      if (!seeksWrite) this.#isVerified = false;
      const { reached, leftOut } = await planRoute({ ...request, store });
      return { reached, hasWrites: true, damage: leftOut.at(0) };
    }
  }

  async #containsWrite({ steps, changes }: FetchedRoute, after: number): Promise<boolean> {
    const declared = [...changes?.drops ?? [], ...changes?.declarations ?? []];
    if (declared.some(({ version }) => version > after)) return true;
    const { scratch, clock } = this.#request;
    const merge = await SegmentMerge.open(steps, { scratch, clock, keeps: "newest" });
    const hasEntry = merge.cursor !== undefined;
    merge.close();
    return hasEntry;
  }
}
