/**
 * The state of a cluster that takes its data from an archive, in the meta group: which archive, and how far.
 *
 * A **standby** follows for ever, until an operator promotes it. A **restore** into an empty cluster is a standby that
 * is promoted once it has everything up to a version.
 *
 * @module
 */
import type { ImportedConfiguration } from "./imported_configuration.ts";

/** An archive to follow. */
export interface FollowRequest {
  /** URL of the archive. */
  readonly from: string;
  /** The folder of one past in it, without "/". */
  readonly past: string;
  /** Time by which the cluster stays behind on purpose. */
  readonly delayMs: number;
  /** The version at which a restore ends; absent for a standby. */
  readonly until?: number;
  /** Time that a restore adds to the life of each key that was alive at `until`. */
  readonly renewMicros?: number;
  /** The pending log that is read after its base, instead of the timeline. It is final once a part of it was replayed. */
  readonly pendingLog?: string;
  /** Set if a restore brings API tokens back. A standby always takes them. */
  readonly withTokens?: true;
}

/** A cluster that follows an archive, or has done so. Plain data, stored and sent as JSON. */
export interface StandbyState extends FollowRequest {
  /** An operator has asked for its promotion. */
  readonly isEnding: boolean;
  /** Set once the cluster is on its own: the reason. */
  readonly end?: string;
  /** Known since version 16, as is `promotion`. */
  readonly isPaused?: true;
  /** Absent for the promotion of a switchover, or of a cluster with an older member. */
  readonly promotion?: Promotion;
  /** Set if a switchover has requested the promotion: the standby has the primary's last commit. */
  readonly isSwitchover?: true;
  readonly imported?: ImportedConfiguration;
  /** Set at the end, unless a member ran an older version. */
  readonly notRestored?: readonly string[];
}

/** How far a promotion replays: up to a version, to the end of the archive, or no further. */
export type ReplayTarget = number | "latest" | "current";

/** A promotion that has passed its first check. */
export interface PromotionRequest {
  /** Counts the promotions of this standby, from 1. */
  readonly number: number;
  readonly target: ReplayTarget;
  /** The version that the check found reachable. */
  readonly reaches: number;
  readonly isForced: boolean;
  readonly warnings: readonly string[];
}

/** The reason why a promotion does not take place. */
export interface PromotionRefusal {
  readonly code: string;
  readonly reason: string;
}

/** The worker's decision, once it has replayed all that it can. */
export type PromotionDecision =
  | { readonly leftBehind: readonly string[] }
  | { readonly refusal: PromotionRefusal };

/** The last promotion of a standby. */
export interface Promotion extends PromotionRequest {
  /** Set once it is confirmed: descriptions of the writes that it omits. */
  readonly leftBehind?: readonly string[];
  readonly refusal?: PromotionRefusal;
}

/** A change of the state. */
export type StandbyChange =
  | { readonly step: "follow"; readonly request: FollowRequest }
  | { readonly step: "promote"; readonly isSwitchover?: true }
  | { readonly step: "end"; readonly reason: string; readonly notRestored?: readonly string[] };

/** The outcome of a change: the new state and what the events tell of it, or the reason why there is none. */
export type StandbyOutcome =
  | { readonly standby: StandbyState; readonly event?: string }
  | { readonly code: string; readonly reason: string };

/** Tells whether a cluster takes its data from an archive. */
export function isStandby(standby: StandbyState | undefined): standby is StandbyState {
  return standby !== undefined && standby.end === undefined;
}

/** Returns a text that changes whenever the standby has to reconsider how far it may replay. */
export function replayTermsOf(standby: StandbyState | undefined): string {
  return [standby?.isEnding, standby?.isPaused, standby?.delayMs, standby?.promotion?.number]
    .join();
}

/**
 * Decodes the warnings that follow the reason in {@linkcode StandbyState.end}. The separator is part of the stored
 * format, and released CLIs split on it.
 */
export function endWarningsOf(end: string | undefined): readonly string[] {
  return end?.split("; ").slice(1) ?? [];
}

/** Returns the state after a change. The same change twice is one. */
export function withStandby(
  standby: StandbyState | undefined,
  change: StandbyChange,
): StandbyOutcome {
  if (change.step === "follow") {
    const { request } = change;
    if (!isStandby(standby)) {
      const what = request.until === undefined ? "follows" : "is restored from";
      const event = `the cluster ${what} ${request.from}, ${request.past}`;
      return { standby: { ...request, isEnding: false }, event };
    }
    const isSame = standby.from === request.from && standby.until === request.until &&
      standby.withTokens === request.withTokens &&
      (standby.renewMicros === undefined) === (request.renewMicros === undefined);
    if (isSame) return { standby };
    const reason = `The cluster already loads its data from ${standby.from}`;
    return { code: "already_there", reason };
  }
  if (standby === undefined) {
    return { code: "no_standby", reason: "The cluster is not a standby" };
  }
  if (standby.end !== undefined) return { standby };
  if (change.step === "promote") {
    if (standby.isEnding) return { standby };
    // An earlier promotion may have been refused.
    const { promotion: _, ...following } = standby;
    const cause = change.isSwitchover && { isSwitchover: true as const };
    return {
      standby: { ...following, ...cause, isEnding: true },
      event: "promotion was requested",
    };
  }
  const { reason, notRestored } = change;
  return { standby: { ...standby, end: reason, ...notRestored && { notRestored } }, event: reason };
}
