/**
 * The commands that change the role of a cluster (`cluster_role.ts`). `tests/models/switchover/` has the model.
 *
 * Every command may be repeated, and may arrive after the roles have changed again.
 *
 * @module
 */
import { type AccessState, emptyAccess } from "./access_state.ts";
import type { ArchiveState } from "./archive_state.ts";
import { replayOf, roleOf, type RoleState } from "./cluster_role.ts";
import { type FencingChange, withFencing } from "./fencing_state.ts";
import type { ClusterSettings } from "./member.ts";
import type { Reconciliation } from "./reconciliation_state.ts";
import type { Refusal, ShardsState } from "./shards_state.ts";
import { type StandbyControlChange, withStandbyControl } from "./standby_control.ts";
import {
  type NewTimeline,
  type StandbyChange,
  type StandbyState,
  withStandby,
} from "./standby_state.ts";
import { type SwitchoverChange, withSwitchover } from "./switchover_state.ts";

/** A timeline that continues the one which a cluster has written or replayed. */
export interface NextTimeline extends Pick<StandbyState, "lastMove"> {
  /** URL of its archive. */
  readonly from: string;
  readonly timeline: string;
  /** The version at which it branches off. */
  readonly version: number;
  /** Set after a failover, which has abandoned the versions from the branch up to this one at most. */
  readonly abandonedThrough?: number;
}

/** A command of the meta group that concerns the role. */
export type RoleCommand =
  | { readonly kind: "standby"; readonly change: StandbyChange }
  /** Known since version 16, as are the primary's and the standby's side of a switchover. */
  | { readonly kind: "standby_control"; readonly change: StandbyControlChange }
  | { readonly kind: "switchover"; readonly change: SwitchoverChange }
  | {
    readonly kind: "takeover";
    readonly step: "promote" | "cancel";
    readonly id: number;
    /** The primary's timeline, and a version above all that it has issued. Known since version 17. */
    readonly primary?: { readonly timeline: string; readonly versionCeiling: number };
  }
  /** Known since version 17. */
  | { readonly kind: "fencing"; readonly change: FencingChange }
  /** Makes a demoted primary a standby of its successor. Known since version 17, as is the next. */
  | { readonly kind: "rejoin"; readonly id: number; readonly next: NextTimeline }
  /** Moves a standby that has replayed `parent` up to `position` to a new primary's timeline, or to a new URL. */
  | {
    readonly kind: "follow_timeline";
    readonly parent: string;
    readonly position: number;
    readonly next: NextTimeline;
  };

/** The part of the meta state that the transitions read. */
export interface TransitionState extends RoleState {
  readonly settings: ClusterSettings;
  readonly access?: AccessState;
  readonly shards?: ShardsState;
  readonly reconciliation?: Reconciliation;
}

/** The fields that a command changes and the text of its event, or its refusal. */
export type Transition =
  | { readonly set: Partial<RoleState> & { readonly links?: readonly [] }; readonly event?: string }
  | Refusal;

const promoted: Refusal = { code: "promoted", reason: "The standby has been promoted" };
const fenced: Refusal = { code: "read_only", reason: "The cluster is fenced after a failover" };
const aborted: Refusal = { code: "aborted", reason: "The switchover was aborted" };
const completed: Refusal = {
  code: "other_switchover",
  reason: "The switchover is over, and the roles have changed since",
};

/** Returns the effect of a command. @param atMicros The time of its log entry. */
export function transition(
  state: TransitionState,
  command: RoleCommand,
  atMicros: number,
): Transition {
  switch (command.kind) {
    case "standby":
      return changeStandby(state, command.change, atMicros);
    case "standby_control": {
      const changed = withStandbyControl(state.standby, command.change);
      if ("code" in changed) return changed;
      return { set: { standby: changed.standby }, event: changed.event };
    }
    case "switchover":
      return switchOver(state, command.change);
    case "takeover":
      return takeOver(state, command, atMicros);
    case "fencing":
      return changeFencing(state, command.change, atMicros);
    case "rejoin":
      return rejoin(state, command);
    case "follow_timeline":
      return followTimeline(state, command);
  }
}

/** Returns the reason why a cluster cannot begin a switchover, if there is one. */
export function switchoverObstacle(state: TransitionState): Refusal | undefined {
  const { shards, reconciliation } = state;
  if (roleOf(state).replays) return { code: "standby", reason: "The cluster is a standby itself" };
  if (roleOf(state).role === "fenced") return fenced;
  const isChanging = shards?.job !== undefined || reconciliation?.phase === "reconciling";
  if (!isChanging) return undefined;
  return { code: "changing", reason: "Shards are being split, merged or reconciled: try again" };
}

/** Returns the highest ID of a switchover in which the cluster has taken part, on either side. */
export function lastSwitchoverId(
  { switchover, standby, fencing, cancelledTakeoverId = 0, demotionId = 0 }: RoleState,
): number {
  return Math.max(
    switchover?.id ?? 0,
    standby?.takeover?.id ?? 0,
    fencing?.failover?.fenceId ?? 0,
    cancelledTakeoverId,
    demotionId,
  );
}

function changeStandby(
  state: TransitionState,
  change: StandbyChange,
  atMicros: number,
): Transition {
  if (change.step === "follow" && state.shards !== undefined) {
    const reason = "Shards were split, merged or moved: only a new cluster can follow an archive";
    return { code: "not_empty", reason };
  }
  const changed = withStandby(state.standby, change);
  if ("code" in changed) return changed;
  const { standby, event } = changed;
  if (standby.end === undefined) return { set: { standby, archives: [] }, event };
  const timeline = change.step === "end" && roleOf(state).replays ? change.timeline : undefined;
  return { set: { standby, ...timeline && { archives: archivesOf(timeline, atMicros) } }, event };
}

/** The timelines begin with the promotion itself, so that their positions pin the very first write. */
function archivesOf(
  { parent, archives, archiverId }: NewTimeline,
  atMicros: number,
): ArchiveState[] {
  const began = { at: parent.version, reason: "new", parent } as const;
  const unclaimed = { archiverId, epoch: 0, isCompared: true, atMicros };
  return archives.map((archive) => ({ ...archive, ...unclaimed, began, position: began.at }));
}

function switchOver(state: TransitionState, change: SwitchoverChange): Transition {
  const { demotionId } = state;
  // An abort would lift the fences.
  if (roleOf(state).role === "fenced") return fenced;
  if (demotionId !== undefined) {
    if (change.id === demotionId && change.phase === "done") return { set: {} };
    if (change.id <= demotionId || roleOf(state).replays) return completed;
  }
  const isNew = change.phase === "fencing" && state.switchover?.id !== change.id;
  const changed = (isNew ? switchoverObstacle(state) : undefined) ??
    withSwitchover(state.switchover, change);
  if ("code" in changed) return changed;
  const { switchover, event } = changed;
  // Its timelines have ended, so they pin no versions.
  return { set: { switchover, ...switchover.phase === "done" && { archives: [] } }, event };
}

function changeFencing(
  state: TransitionState,
  change: FencingChange,
  atMicros: number,
): Transition {
  const { ownsTimeline } = roleOf(state);
  if (change.step === "decide") {
    const { timeline, target, isAdopted } = change.promotion;
    // The record may be that of this cluster's own switchover.
    const isOwn = isAdopted
      ? !state.archives.some((one) =>
        one.target === target && one.knownPast !== undefined &&
        one.knownPast !== state.standby?.parent?.timeline
      )
      : state.archives.some(({ past, began }) =>
        [past, began.origin, ...began.earlier ?? []].includes(timeline)
      );
    if (!ownsTimeline || !isOwn) return { set: {} };
  }
  const nextFenceId = Math.max(Math.floor(atMicros), lastSwitchoverId(state) + 1);
  const { fencing, event } = withFencing(state.fencing ?? {}, change, { nextFenceId });
  // The fence replaces those of an unfinished switchover, so an override lifts them too.
  const switchover = fencing.failover?.outcome === "fenced" && state.switchover !== undefined &&
    { ...state.switchover, phase: "aborted" as const };
  return { set: { fencing, ...switchover && { switchover } }, event };
}

function takeOver(
  state: TransitionState,
  { step, id, primary }: Extract<RoleCommand, { kind: "takeover" }>,
  atMicros: number,
): Transition {
  const { cancelledTakeoverId = 0, demotionId = 0 } = state;
  const standby = replayOf(state);
  // It has been a primary since that switchover began.
  if (id <= demotionId) return step === "promote" ? completed : promoted;
  if (step === "cancel") {
    if (standby === undefined || standby.isEnding) return promoted;
    return { set: { cancelledTakeoverId: Math.max(cancelledTakeoverId, id) } };
  }
  if (id <= cancelledTakeoverId) return aborted;
  if (primary !== undefined && standby !== undefined && standby.past !== primary.timeline) {
    return { code: "other_timeline", reason: `The standby now follows timeline ${standby.past}` };
  }
  const takeover = primary && { id, versionCeiling: primary.versionCeiling };
  return changeStandby(state, { step, isSwitchover: true, takeover }, atMicros);
}

function rejoin(
  state: TransitionState,
  { id, next: { from, timeline, version } }: Extract<RoleCommand, { kind: "rejoin" }>,
): Transition {
  const { switchover, settings, access: { quotas, tokens } = emptyAccess } = state;
  if (id <= (state.demotionId ?? 0)) return { set: {} };
  if (switchover?.id !== id || roleOf(state).role !== "demoted") return aborted;
  const digests = Object.fromEntries(tokens.all.map((token) => [token.id, token.digest]));
  const standby: StandbyState = {
    ...{ from, past: timeline, delayMs: 0, isEnding: false },
    demotion: { ...switchover, phase: "done", successorTimeline: timeline, version },
    // The successor has inherited this configuration, so none of it is a local override.
    imported: { version: 0, tokenVersion: 0, settings, quotas, digests },
  };
  return {
    set: { standby, switchover: undefined, demotionId: id, archives: [], links: [] },
    event: `the cluster is a standby of ${switchover.successor}, and follows timeline ${timeline}`,
  };
}

function followTimeline(
  state: TransitionState,
  { parent, position, next }: Extract<RoleCommand, { kind: "follow_timeline" }>,
): Transition {
  const { standby } = state;
  if (standby?.past !== parent || roleOf(state).role !== "standby") return { set: {} };
  const { pendingLog: _, imported, ...kept } = standby;
  const { abandonedThrough, lastMove } = next;
  const moved: StandbyState = {
    ...kept,
    from: next.from,
    past: next.timeline,
    ...lastMove && { lastMove },
    branch: { version: next.version, position, ...abandonedThrough && { abandonedThrough } },
    // The first snapshot of the new timeline may be older than the last one of its parent.
    ...imported && { imported: { ...imported, version: 0, tokenVersion: 0 } },
  };
  const event = next.timeline === parent
    ? `the cluster follows its archive at ${next.from}`
    : `the cluster follows timeline ${next.timeline}, which continues ${parent}`;
  return { set: { standby: moved }, event };
}
