/**
 * The worker's part in a promotion: it replays up to the target, checks the archive again, and decides.
 *
 * A promotion with a record in the replicated state (`standby_control.ts`) is refused if this check finds a loss that
 * was not forced. One without a record comes from a switchover, or from a cluster with an older member. It cannot be
 * refused any more, so it reports the loss.
 *
 * @module
 */
import { type Clock, errorText } from "../../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore, pendingBase, versionMax } from "../../../storage/mod.ts";
import {
  defaultTarget,
  pause,
  type Promotion,
  type PromotionDecision,
  type ReplayTarget,
  ShardError,
  type StandbyState,
} from "../../../sharding/backup/mod.ts";
import {
  type Assessment,
  lostWrites,
  refusalOf,
  type ReplayPosition,
  stillWritingWarning,
} from "./promotion_check.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { laterEnd, timelineEnd, type TimelinePosition } from "./timeline_end.ts";

/** What a promotion needs from the worker's node. */
export interface PromotionContext {
  /** Tells whether the promotion is that of a switchover: the standby has the primary's last commit. */
  isSwitchover(): boolean;
  /** Returns true if a pending log continues the timeline. The next worker reads it. @throws {ArchiveError} */
  selectPendingLog(place: { readonly position: number; readonly to: number }): Promise<boolean>;
  assess(place: ReplayPosition, target: ReplayTarget): Promise<Assessment>;
  /** Commits a decision, and waits until this node has applied it. */
  decide(number: number, decision: PromotionDecision): Promise<void>;
  /** Returns to the timeline after a refused promotion, and waits until this node has applied that. */
  forgetPendingLog(number: number): Promise<void>;
  /** Takes what a promotion without a record leaves behind. */
  report(leftBehind: readonly string[]): void;
}

/** Dependencies of a {@linkcode PromotionRun}. */
export interface PromotionRunConfig extends PromotionContext {
  readonly store: ObjectStore;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Replays one step up to a version at most. Returns false if the archive has none. */
  advance(place: ReplayPosition, to: number): Promise<boolean>;
}

const retryMs = 1_000;
/** Consecutive failures after which the replay ends where it is. */
const failureCountMax = 3;
/** A primary that keeps writing cannot prolong the promotion beyond this many checks. */
const roundCountMax = 3;

/** One promotion, as one worker carries it out. */
export class PromotionRun {
  readonly #config: PromotionRunConfig;
  /** The version that the current round replays to. */
  #end: number | undefined;
  #failureCount = 0;
  #roundCount = 0;

  constructor(config: PromotionRunConfig) {
    this.#config = config;
  }

  /** Takes the next step. Returns true once the shards are to be released. Otherwise the state must be read again. */
  async step(standby: StandbyState, place: ReplayPosition): Promise<boolean> {
    const { promotion } = standby;
    if (promotion?.leftBehind !== undefined) {
      if (place.position === place.target) return true;
      // The confirmation of the previous worker has arrived after this one began a step.
      if (await this.#config.advance(place, place.target)) return false;
      throw new ArchiveError("not_covered", "The archive lacks the end of an interrupted step");
    }
    // The last commit is here, and writes are paused.
    const isComplete = place.position > 0 && place.position === place.target;
    if (isComplete && this.#config.isSwitchover()) return true;
    const target = promotion?.target ?? defaultTarget(standby);
    let failure: string | undefined;
    try {
      if (await this.#replay(standby, { place, target })) {
        this.#failureCount = 0;
        return false;
      }
    } catch (error) {
      // An election says nothing about the archive, and must not cut a forced promotion short.
      const isTransient = error instanceof ShardError && error.code !== "upgrading";
      const isTolerated = error instanceof ArchiveError ||
        (promotion !== undefined && !isTransient);
      if (!isTolerated || this.#config.signal.aborted) throw error;
      // The failure may pass, and the last writes are at stake.
      if (++this.#failureCount < failureCountMax) {
        await pause(retryMs, this.#config);
        return false;
      }
      failure = errorText(error);
    }
    return await this.#conclude(standby, { place, target, failure });
  }

  /** Returns false if there is nothing more to replay. */
  async #replay(
    { past, promotion }: StandbyState,
    { place, target }: { readonly place: ReplayPosition; readonly target: ReplayTarget },
  ): Promise<boolean> {
    const { store, clock, advance, selectPendingLog } = this.#config;
    const { position } = place;
    let goal = typeof target === "number" ? target : place.target;
    // The replay's own calls have no time limit, so this also finds an archive that does not respond.
    if (target === "latest" || position < goal) {
      this.#end ??= (await timelineEnd(withCallTimeout(store, clock), { past, position })).end;
    }
    if (target === "latest") goal = Math.max(goal, this.#end ?? 0, promotion?.reaches ?? 0);
    const to = target === "latest" ? versionMax : goal;
    const isWhole = position > 0 && position === place.target;
    if ((position < goal || !isWhole) && await advance(place, to)) return true;
    return isWhole && position < to && await selectPendingLog({ position, to });
  }

  async #conclude(
    { promotion }: StandbyState,
    { place, target, failure }: {
      readonly place: ReplayPosition;
      readonly target: ReplayTarget;
      readonly failure: string | undefined;
    },
  ): Promise<boolean> {
    const { assess, decide, report } = this.#config;
    const { position } = place;
    if (promotion === undefined && (position === 0 || position < place.target)) {
      throw new ArchiveError("not_covered", failure ?? "The archive has no data to promote with");
    }
    const { reaches, skipped, losses: found } = await assess(place, target);
    const hasGrown = target === "latest" && failure === undefined && reaches > position;
    if (hasGrown && ++this.#roundCount < roundCountMax) {
      this.#end = Math.max(this.#end ?? 0, reaches);
      return false;
    }
    const losses = [...found];
    const expected = Math.max(promotion?.reaches ?? 0, target === "latest" ? this.#end ?? 0 : 0);
    // What the check can read beyond the expected end has only just arrived, unless the replay failed.
    const missed = Math.max(expected, failure === undefined ? 0 : reaches);
    if (position < missed && (losses.length === 0 || reaches > position)) {
      const cause = failure ?? "they could not be read from the archive";
      losses.unshift(lostWrites({ from: position, to: missed }, cause));
    }
    const leftBehind = [...losses.map(({ reason }) => reason), ...skipped];
    if (promotion === undefined) {
      report(leftBehind);
      return true;
    }
    const refusal = refusalOf({ reaches: position, losses }, { ...promotion, place });
    await decide(promotion.number, refusal === undefined ? { leftBehind } : { refusal });
    return false;
  }
}

/** Tells whether a standby has selected a pending log, and replayed nothing of it. */
export function hasUnusedPendingLog(
  { pendingLog, until }: StandbyState,
  { target }: ReplayPosition,
): boolean {
  return until === undefined && pendingLog !== undefined && target <= pendingBase(pendingLog);
}

/** Returns what a promotion has left behind, including writes that were archived after its last check. */
export async function finalReport(
  store: ObjectStore,
  { promotion, leftBehind, ...timeline }: TimelinePosition & {
    readonly promotion: Promotion | undefined;
    /** Of a promotion without a record. */
    readonly leftBehind: readonly string[];
  },
): Promise<{ readonly lost: readonly string[]; readonly warnings: readonly string[] }> {
  if (promotion === undefined) return { lost: leftBehind, warnings: [] };
  const { target, leftBehind: lost = [], warnings } = promotion;
  if (promotion.isRehearsal) return { lost, warnings };
  const to = target === "latest" && lost.length === 0 ? await laterEnd(store, timeline) : undefined;
  if (to === undefined) return { lost, warnings };
  const late = lostWrites({ from: timeline.position, to }, "they arrived during the promotion");
  return { lost: [late.reason], warnings: [...new Set([...warnings, stillWritingWarning])] };
}
