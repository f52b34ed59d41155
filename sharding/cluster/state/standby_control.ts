/**
 * An operator's control of a standby: pause, delay, and a promotion that can still be refused.
 *
 * ```
 * following --promote--> ending --confirm--> confirmed --(shards are released)--> ended
 *     ^                    |
 *     +------refuse--------+
 * ```
 *
 * The worker releases no shard before its confirmation is committed. The first decision on a promotion counts, so a
 * promotion is never both refused and carried out, whichever workers decide. Known since peer protocol 16.
 *
 * @module
 */
import type {
  PromotionDecision,
  PromotionRequest,
  ReplayTarget,
  StandbyOutcome,
  StandbyState,
} from "./standby_state.ts";
import type { Refusal } from "./shards_state.ts";

/** A change of the state. */
export type StandbyControlChange =
  | { readonly step: "pause" }
  | { readonly step: "resume"; readonly delayMs?: number }
  | { readonly step: "lengthen_delay"; readonly delayMs: number }
  | { readonly step: "promote"; readonly request: PromotionRequest }
  /** After a refusal, if nothing of the pending log that the promotion selected was replayed. */
  | { readonly step: "forget_pending_log"; readonly number: number }
  | { readonly step: "decide"; readonly number: number; readonly decision: PromotionDecision };

/** The refusal of a change in a cluster that follows no archive. */
export const notStandby: Refusal = {
  code: "no_standby",
  reason: "The cluster is not a standby",
};

/** The refusal of a change that conflicts with a running promotion. */
export const beingPromoted: Refusal = {
  code: "changing",
  reason: "Another promotion of this standby is in progress",
};

/** Returns the target of a promotion that names none. */
export function defaultTarget({ until, delayMs, isPaused }: StandbyState): ReplayTarget {
  return until ?? (delayMs > 0 || isPaused === true ? "current" : "latest");
}

/** Returns the state after a change. Repeating a change has no further effect. */
export function withStandbyControl(
  standby: StandbyState | undefined,
  change: StandbyControlChange,
): StandbyOutcome {
  if (standby === undefined) return notStandby;
  if (change.step === "promote") return withPromotion(standby, change.request);
  if (change.step === "decide") return withDecision(standby, change);
  if (change.step === "forget_pending_log") {
    const { pendingLog: _, ...following } = standby;
    const isRefused = !standby.isEnding && standby.promotion?.number === change.number;
    return { standby: isRefused ? following : standby };
  }
  if (standby.end !== undefined || standby.until !== undefined) return notStandby;
  if (standby.isEnding) return beingPromoted;
  const { isPaused = false, ...running } = standby;
  if (change.step === "pause") {
    if (isPaused) return { standby };
    return { standby: { ...standby, isPaused: true }, event: "replay was paused" };
  }
  const { delayMs = standby.delayMs } = change;
  const delayEvent = `the replay delay was set to ${delayMs / 1_000} s`;
  if (change.step === "lengthen_delay") {
    if (delayMs <= standby.delayMs) return { standby };
    return { standby: { ...standby, delayMs }, event: delayEvent };
  }
  const events = [
    ...isPaused ? ["replay was resumed"] : [],
    ...delayMs === standby.delayMs ? [] : [delayEvent],
  ];
  if (events.length === 0) return { standby };
  return { standby: { ...running, delayMs }, event: events.join(", and ") };
}

function withPromotion(standby: StandbyState, request: PromotionRequest): StandbyOutcome {
  const { promotion, isEnding, end } = standby;
  const isNext = request.number === (promotion?.number ?? 0) + 1;
  if (isNext && !isEnding && end === undefined) {
    const event = `promotion was requested${request.isForced ? " with force" : ""}`;
    return { standby: { ...standby, isEnding: true, promotion: request }, event };
  }
  const isSame = promotion?.number === request.number && promotion.target === request.target &&
    promotion.isRehearsal === request.isRehearsal;
  return isSame ? { standby } : beingPromoted;
}

function withDecision(
  standby: StandbyState,
  { number, decision }: Extract<StandbyControlChange, { step: "decide" }>,
): StandbyOutcome {
  const { promotion } = standby;
  const isOpen = promotion?.number === number && promotion.leftBehind === undefined &&
    promotion.refusal === undefined;
  if (!isOpen) return { standby };
  const decided = { ...standby, promotion: { ...promotion, ...decision } };
  if ("refusal" in decision) {
    const event = `promotion was refused: ${decision.refusal.reason}`;
    return { standby: { ...decided, isEnding: false }, event };
  }
  if (decision.leftBehind.length === 0) return { standby: decided };
  return { standby: decided, event: decision.leftBehind.join("; ") };
}
