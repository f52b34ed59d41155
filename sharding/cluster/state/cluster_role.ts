/**
 * The role of a cluster, and what each role permits. `role_transitions.ts` changes it.
 *
 * ```
 *              ┌──────────── abort ───────────┐
 *              ▼                              │
 * restoring ─▶ primary ─▶ pausing ─▶ paused ─▶ demoted
 *              ▲                              │ finds the successor's timeline
 *              └───── promoting ◀─▶ standby ◀─┘
 *
 * primary ─ finds a promotion that it missed ─▶ fenced ─ override ─▶ primary
 * promoting ─ for a rehearsal ─▶ rehearsal
 * ```
 *
 * The role is derived from the records that all releases store, so there is no second copy to keep in step.
 *
 * @module
 */
import type { ArchiveState } from "./archive_state.ts";
import type { FencingState } from "./fencing_state.ts";
import type { StandbyState } from "./standby_state.ts";
import type { SwitchoverState } from "./switchover_state.ts";

/** The part of the meta state that determines the role. */
export interface RoleState {
  readonly archives: readonly ArchiveState[];
  /** The archive that the cluster replays, or last replayed. */
  readonly standby?: StandbyState;
  /** The last switchover away from this cluster, until the cluster follows its successor. */
  readonly switchover?: SwitchoverState;
  /** Switchovers up to this ID must not promote this cluster. */
  readonly cancelledTakeoverId?: number;
  /** The last switchover that made this cluster a standby. Steps up to this ID belong to earlier rounds. */
  readonly demotionId?: number;
  /** Absent until a primary has found that its standby was promoted. */
  readonly fencing?: FencingState;
}

/** The states of the machine. */
export type Role =
  | "primary"
  /** A switchover is fencing the shards. */
  | "pausing"
  /** All shards are fenced, and the last commit is archived. */
  | "paused"
  /** An abort is lifting the fences. */
  | "resuming"
  /** The successor may have been promoted, and this cluster does not follow it yet. */
  | "demoted"
  /** A standby was promoted while this cluster was down, or cut off from the archive. */
  | "fenced"
  | "standby"
  | "promoting"
  /** A promoted copy for a test. It accepts writes, but the cluster that it followed is still the primary. */
  | "rehearsal"
  | "restoring";

/** What a role permits. */
export interface RoleTraits {
  /** It is the primary: no other cluster can have newer data, and it archives its timeline. */
  readonly ownsTimeline: boolean;
  /** It runs the jobs that write: links, partition drops and index upgrades. */
  readonly runsJobs: boolean;
  /** Writes fail with `read_only` before they reach a shard. */
  readonly isReadOnly: boolean;
  /** Its data comes from an archive, and writes fail with `standby`. */
  readonly replays: boolean;
}

/** The role of a cluster at one moment. */
export interface ClusterRole extends RoleTraits {
  readonly role: Role;
  /** URL of the cluster that takes over, or has taken over and is followed by this one. */
  readonly successor: string | undefined;
  /** The timeline that it replays, or else writes or last wrote. Undefined without an archive. */
  readonly timeline: string | undefined;
}

const traits: Readonly<Record<Role, RoleTraits>> = {
  primary: { ownsTimeline: true, runsJobs: true, isReadOnly: false, replays: false },
  pausing: { ownsTimeline: true, runsJobs: false, isReadOnly: false, replays: false },
  paused: { ownsTimeline: true, runsJobs: false, isReadOnly: true, replays: false },
  resuming: { ownsTimeline: true, runsJobs: true, isReadOnly: false, replays: false },
  demoted: { ownsTimeline: false, runsJobs: false, isReadOnly: true, replays: false },
  fenced: { ownsTimeline: false, runsJobs: false, isReadOnly: true, replays: false },
  standby: { ownsTimeline: false, runsJobs: false, isReadOnly: false, replays: true },
  promoting: { ownsTimeline: false, runsJobs: false, isReadOnly: false, replays: true },
  rehearsal: { ownsTimeline: false, runsJobs: true, isReadOnly: false, replays: false },
  restoring: { ownsTimeline: false, runsJobs: false, isReadOnly: false, replays: true },
};

const roleOfPhase: Readonly<Record<SwitchoverState["phase"], Role>> = {
  fencing: "pausing",
  archived: "paused",
  promoting: "demoted",
  done: "demoted",
  aborting: "resuming",
  aborted: "primary",
};

/** The role of a new cluster that was started with `--follow`, and has not recorded that yet. */
export const startingStandby: ClusterRole = described("standby", {});

/** States are immutable, and every request asks for the role. */
const cache = new WeakMap<RoleState, ClusterRole>();

/** Returns the role of a cluster. */
export function roleOf(state: RoleState): ClusterRole {
  return cache.getOrInsertComputed(state, derived);
}

/** Returns the record of the replay, while the cluster replays an archive. */
export function replayOf(state: RoleState): StandbyState | undefined {
  return roleOf(state).replays ? state.standby : undefined;
}

function derived({ standby, switchover, archives, fencing }: RoleState): ClusterRole {
  if (standby !== undefined && standby.end === undefined) {
    const { until, isEnding, past: timeline, demotion } = standby;
    const role = isEnding ? "promoting" : until === undefined ? "standby" : "restoring";
    const successor = demotion?.successorTimeline === timeline ? demotion.successor : undefined;
    return described(role, { timeline, successor });
  }
  if (standby?.isEnding && standby.promotion?.isRehearsal) return described("rehearsal", {});
  // The order of the archives changes with every update.
  const timeline = archives.map(({ past }) => past).sort().at(0);
  if (fencing?.failover?.outcome === "fenced") {
    return described("fenced", {
      ...fencing.failover,
      ...fencing.failover.isAdopted && { timeline },
    });
  }
  const role = roleOfPhase[switchover?.phase ?? "aborted"];
  if (switchover !== undefined && role !== "primary") return described(role, switchover);
  return described(role, { timeline });
}

function described(
  role: Role,
  { successor, timeline }: Partial<Pick<ClusterRole, "successor" | "timeline">>,
): ClusterRole {
  return { role, successor, timeline, ...traits[role] };
}
