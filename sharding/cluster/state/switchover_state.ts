/**
 * The state of a planned switchover in the meta groups of both clusters. `tests/models/switchover/` has the model.
 *
 * ```
 * fencing ─▶ archived ─▶ promoting ─▶ done
 *    └──────────┴──────────┴─▶ aborting ─▶ aborted
 * ```
 *
 * Invariants:
 *
 *  1. The standby is told to promote itself only once the primary is `promoting`.
 *  2. From then on an abort needs `force`. The procedure sets it once the standby has recorded the cancellation.
 *  3. IDs rise, and an aborted one is never used again, so late requests have no effect.
 *
 * @module
 */

/** The phases of a switchover, on the primary. */
export const switchoverPhases = [
  "fencing",
  "archived",
  "promoting",
  "done",
  "aborting",
  "aborted",
] as const;

/** The clusters of a switchover. */
export interface SwitchoverTarget {
  /** URL of the standby, for error messages. */
  readonly successor: string;
  /** Its cluster ID. */
  readonly standbyId: string;
  /** The timeline of the primary that it follows. */
  readonly timeline: string;
  /** URL of the archive in which it will begin its own timeline. Absent before release 0.4.0. */
  readonly archive?: string;
}

/** The last switchover of a primary. Plain data, stored and sent as JSON. */
export interface SwitchoverState extends SwitchoverTarget {
  readonly id: number;
  readonly phase: typeof switchoverPhases[number];
  /** No write has a higher version, and the archive has everything up to it. 0 while fencing. */
  readonly lastVersion: number;
}

/** A change on the primary. */
export type SwitchoverChange =
  & { readonly id: number }
  & (
    | { readonly phase: "fencing"; readonly target: SwitchoverTarget }
    | { readonly phase: "archived"; readonly lastVersion: number }
    | { readonly phase: "aborting"; readonly force: boolean }
    | { readonly phase: "promoting" | "done" | "aborted" }
  );

/** The new state, with the text of its event, or the reason for a refusal. */
export type SwitchoverOutcome =
  | { readonly switchover: SwitchoverState; readonly event?: string }
  | { readonly code: string; readonly reason: string };

const noTarget: SwitchoverTarget = { successor: "", standbyId: "", timeline: "" };

/** Returns a switchover, unless it was aborted. */
export function activeSwitchover(
  state: SwitchoverState | null | undefined,
): SwitchoverState | undefined {
  return state?.phase === "aborted" ? undefined : state ?? undefined;
}

/** Returns the state after a change. A repeated change has no effect. */
export function withSwitchover(
  known: SwitchoverState | undefined,
  change: SwitchoverChange,
): SwitchoverOutcome {
  const { id, phase } = change;
  if (known?.id !== id) {
    if (id < (known?.id ?? 0) || activeSwitchover(known)) return otherSwitchover(known);
    const begun = { id, phase, lastVersion: 0 };
    // Its first request may still be in flight.
    if (phase === "aborting") return { switchover: { ...begun, ...noTarget } };
    if (change.phase !== "fencing") return otherSwitchover(known);
    const event = `writes are refused for a switchover to ${change.target.successor}`;
    return { switchover: { ...begun, ...change.target }, event };
  }
  const isCommitted = known.phase === "promoting" || known.phase === "done";
  if (change.phase === "aborting" && isCommitted && !change.force) {
    return { code: "promoting", reason: `${known.successor} may have been promoted` };
  }
  const [from, to] = [known.phase, phase].map((one) => switchoverPhases.indexOf(one));
  const isAborted = known.phase === "aborting" || known.phase === "aborted";
  if (isAborted && phase !== "aborting" && phase !== "aborted") {
    return { code: "aborted", reason: "The switchover was aborted" };
  }
  if (change.phase === "fencing" && change.target.standbyId !== known.standbyId) {
    return otherSwitchover(known);
  }
  if (to <= from) return { switchover: known };
  if (phase !== "aborting" && to !== from + 1) {
    return { code: "out_of_order", reason: `The switchover is ${known.phase}` };
  }
  const lastVersion = change.phase === "archived" ? change.lastVersion : known.lastVersion;
  const switchover = { ...known, phase, lastVersion };
  return { switchover, event: eventOf(switchover) };
}

function eventOf({ phase, successor }: SwitchoverState): string | undefined {
  if (phase === "done") return `${successor} has taken over, and this cluster stays read-only`;
  return phase === "aborted" && successor !== ""
    ? `the switchover to ${successor} was aborted, and writes are accepted again`
    : undefined;
}

function otherSwitchover(known: SwitchoverState | undefined): SwitchoverOutcome {
  const reason = known !== undefined && known.phase !== "aborted"
    ? `Another switchover to ${known.successor} is ${known.phase}`
    : "The switchover is not in progress";
  return { code: "other_switchover", reason };
}
