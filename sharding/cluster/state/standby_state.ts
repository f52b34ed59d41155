/**
 * The state of a cluster that takes its data from an archive, in the meta group: which archive, and how far.
 *
 * A **standby** replays until an operator promotes it. A **restore** into an empty cluster is a standby that
 * is promoted once it has everything up to a version.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { TimelineParent } from "../../../storage/mod.ts";
import type { ArchiveState } from "./archive_state.ts";
import type { ImportedConfiguration } from "./imported_configuration.ts";
import type { SwitchoverState } from "./switchover_state.ts";
import type { Refusal } from "./shards_state.ts";

/** An archive to follow. */
export interface FollowRequest {
  /** URL of the archive. */
  readonly from: string;
  /** The name of the timeline. */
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
  /** The time as of which a restore reads a versioned bucket, in microseconds. From version 20. */
  readonly archiveAsOf?: number;
}

/** A cluster that follows an archive, or has done so. Plain data, stored and sent as JSON. */
export interface StandbyState extends FollowRequest {
  /** An operator has asked for its promotion. */
  readonly isEnding: boolean;
  /** Set once the replay has ended: the reason, and any warnings. */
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
  /** The switchover that promotes it. Known since version 17, as are the following. */
  readonly takeover?: Takeover;
  /** Set on a former primary. */
  readonly demotion?: Demotion;
  /** The version at which the timeline branches off, and the position at which the standby left the parent. */
  readonly branch?: {
    readonly version: number;
    readonly position: number;
    /** See `NextTimeline`. */
    readonly abandonedThrough?: number;
  };
  /** Set at the end of a promotion. */
  readonly parent?: TimelineParent;
  /** The previous URL of a moved archive, and the timeline's end at the new one at the time `at`. Since version 18. */
  readonly lastMove?: { readonly from: string; readonly end: number; readonly at: number };
}

/** A switchover, as its standby records it. */
export interface Takeover {
  readonly id: number;
  /** The primary has issued no higher version, not even for a read. 0 if it is unknown. */
  readonly versionCeiling: number;
}

/** The switchover that has made a primary a standby. */
export interface Demotion extends SwitchoverState {
  readonly successorTimeline: string;
  /** The branch version, from which the shards replay. */
  readonly version: number;
}

/** The timeline that a promotion begins in each archive of the cluster. */
export interface NewTimeline {
  readonly parent: TimelineParent;
  readonly archives: readonly Pick<ArchiveState, "target" | "past">[];
  /** The node that claims the archives first. */
  readonly archiverId: NodeId;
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
  /** Where the timeline ended while its primary was silent. Releases before 0.7.0 store it, but do not check it. */
  readonly silentAt?: number;
  /** Set if the promotion leaves no trace in the archive. Known since version 17. */
  readonly isRehearsal?: true;
  /** Set if a rehearsal serves etcd's clients. Releases before 0.5.0 ignore it, and always do. */
  readonly servesEtcd?: true;
  readonly warnings: readonly string[];
}

/** The worker's decision, once it has replayed all that it can. */
export type PromotionDecision =
  | { readonly leftBehind: readonly string[] }
  | { readonly refusal: Refusal };

/** The last promotion of a standby. */
export interface Promotion extends PromotionRequest {
  /** Set once it is confirmed: descriptions of the writes that it omits. */
  readonly leftBehind?: readonly string[];
  readonly refusal?: Refusal;
}

/** A change of the state. */
export type StandbyChange =
  | { readonly step: "follow"; readonly request: FollowRequest }
  | { readonly step: "promote"; readonly isSwitchover?: true; readonly takeover?: Takeover }
  | {
    readonly step: "end";
    readonly reason: string;
    readonly notRestored?: readonly string[];
    readonly timeline?: NewTimeline;
  };

/** The outcome of a change: the new state and the text of its event, or a refusal. */
export type StandbyOutcome =
  | { readonly standby: StandbyState; readonly event?: string }
  | { readonly code: string; readonly reason: string };

/** Returns a text that changes whenever the standby has to reconsider how far it may replay. */
export function replayTermsOf(standby: StandbyState | undefined): string {
  return [standby?.isEnding, standby?.isPaused, standby?.delayMs, standby?.promotion?.number]
    .join();
}

/** Encodes {@linkcode StandbyState.end}. A warning that contains the separator would be read as two. */
export function endText(reason: string, warnings: readonly string[]): string {
  return [reason, ...new Set(warnings)].map((part) => part.replaceAll("; ", ", ")).join("; ");
}

/**
 * Decodes the warnings that follow the reason in {@linkcode StandbyState.end}. The separator is part of the stored
 * format, and released CLIs split on it.
 */
export function endWarningsOf(end: string | undefined): readonly string[] {
  return end?.split("; ").slice(1) ?? [];
}

/** Returns the state after a change. Repeating a change has no further effect. */
export function withStandby(
  standby: StandbyState | undefined,
  change: StandbyChange,
): StandbyOutcome {
  if (change.step === "follow") {
    const { request } = change;
    if (standby === undefined || standby.end !== undefined) {
      const what = request.until === undefined ? "follows" : "is restored from";
      const event = `the cluster ${what} ${request.from}, ${request.past}`;
      return { standby: { ...request, isEnding: false }, event };
    }
    const isSame = standby.from === request.from && standby.until === request.until &&
      standby.withTokens === request.withTokens && standby.archiveAsOf === request.archiveAsOf &&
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
    const { takeover } = change;
    const cause = change.isSwitchover && { isSwitchover: true as const };
    return {
      standby: { ...following, ...cause, ...takeover && { takeover }, isEnding: true },
      event: "promotion was requested",
    };
  }
  // A former primary may receive the end of its earlier promotion once more.
  if (standby.demotion !== undefined && !standby.isEnding) return { standby };
  const { reason, notRestored, timeline } = change;
  const results = { ...notRestored && { notRestored }, ...timeline && { parent: timeline.parent } };
  return { standby: { ...standby, end: reason, ...results }, event: reason };
}
