/**
 * A model of fencing after a failover (`server/backup/fencing/`), explored exhaustively.
 *
 * The primary may crash, be suspended or lose the archive at any step. The standby is promoted at any step, and its
 * record may reach the archive much later. An operator may override the fence.
 *
 * The primary's nodes act as one. A node without the archive shares the check of a connected peer, and is cut off only
 * if it has none.
 *
 * Omitted: Raft, which orders the decisions of the nodes, and shard fences, which the switchover's model covers.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  /** Writes are accepted while the first check is in progress. */
  no_startup_check: "a restarted primary writes although the record was readable",
  /** Only a successful check releases the writes. */
  waits_for_archive: "an unreachable archive blocks writes",
  always_fences: "a primary that kept archiving is fenced",
  /** One check without a record counts as having kept archiving. */
  ignores_promotion_time: "an absent primary stays writable",
  /** Outages are measured on the monotonic clock, which stands still during a suspension. */
  misses_suspension: "an absent primary stays writable",
  /** The decision is kept in memory. */
  forgets_decision: "a decision is reversed without an operator",
  records_rehearsal: "a rehearsal affects the primary",
  /** A write is checked only when it is admitted, although it may then wait for a leader. */
  no_result_check: "a fenced primary acknowledges a write",
} as const;

export type Mistake = keyof typeof mistakes;

interface State {
  isUp: boolean;
  isSuspended: boolean;
  isCutOff: boolean;
  isChecking: boolean;
  /** When the unbroken series of checks without a record began, relative to the promotion. */
  watchedSince: "never" | "before" | "after";
  decision: "none" | "fenced" | "concurrent" | "overridden";
  standby: "following" | "promoted" | "rehearsed";
  hasRecord: boolean;
  write: "unsent" | "pending" | "ended" | "lost";
  faultCount: number;
  /** The following are known to the checker only. */
  wasAbsent: boolean;
  keptArchiving: boolean;
  startedWithRecord: boolean;
  wasAllowed: boolean;
}

const faultCountMax = 3;

/** Returns the model, perhaps with a mistake. */
export function fencing(mistake?: Mistake): Model<State> {
  return {
    initial: {
      ...{ isUp: true, isCutOff: false, isChecking: false, watchedSince: "before" },
      ...{ decision: "none", standby: "following", hasRecord: false, faultCount: 0 },
      ...{ wasAbsent: false, keptArchiving: false, startedWithRecord: false, wasAllowed: false },
      ...{ write: "unsent", isSuspended: false },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: (state) => stepsOf(state, mistake).every(({ isChance }) => isChance),
    judge({ isChecking, isCutOff, standby, decision }) {
      if (isChecking) return mistakes.waits_for_archive;
      const isUnnoticed = standby === "promoted" && !isCutOff && decision === "none";
      return isUnnoticed ? "two primaries go unnoticed" : undefined;
    },
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, set: Partial<State>, isChance = false): void => {
    const next = { ...state, ...set };
    next.wasAllowed ||= next.decision === "concurrent" || next.decision === "overridden";
    if (JSON.stringify(next) === JSON.stringify(state)) return;
    steps.push({ label, state: next, isChance, violation: violationOf(next) });
  };
  const { isSuspended, isCutOff, standby, hasRecord, watchedSince, decision, faultCount } = state;
  const isUp = state.isUp && !isSuspended;
  if (faultCount < faultCountMax) {
    const fault: Partial<State> = {
      ...{ watchedSince: "never", keptArchiving: false, startedWithRecord: false },
      faultCount: faultCount + 1,
    };
    const kept = mistake === "forgets_decision" ? "none" : decision;
    if (isUp) {
      add(
        "the primary crashes",
        { ...fault, isUp: false, write: "unsent", decision: kept },
        true,
      );
      const unnoticed = mistake === "misses_suspension" ? { watchedSince } : {};
      add("the primary is suspended", { ...fault, ...unnoticed, isSuspended: true }, true);
    }
    if (!isCutOff) add("the primary loses the archive", { ...fault, isCutOff: true }, true);
  }
  if (isCutOff) add("the archive returns", { isCutOff: false }, true);
  if (isUp) add("the primary checks", checked(state, mistake));
  else if (isSuspended) add("the primary resumes", { isSuspended: false });
  else {
    const isChecking = mistake !== "no_startup_check";
    add("the primary starts", {
      isUp: true,
      isChecking,
      startedWithRecord: hasRecord && !isCutOff,
    });
  }
  if (standby === "following") {
    const facts = { wasAbsent: !isUp || isCutOff, keptArchiving: watchedSince === "before" };
    add("the standby is promoted", { standby: "promoted", ...facts }, true);
    add("the standby rehearses", { standby: "rehearsed" }, true);
  } else if (standby === "promoted" || mistake === "records_rehearsal") {
    add("the record arrives", { hasRecord: true });
  }
  if (isUp && decision === "fenced") add("an operator overrides", { decision: "overridden" }, true);
  const mayWrite = isUp && !state.isChecking && decision !== "fenced";
  if (state.write === "unsent" && mayWrite) add("a write is admitted", { write: "pending" }, true);
  if (state.write === "pending" && (mayWrite || mistake === "no_result_check")) {
    add("it is acknowledged", { write: decision === "fenced" ? "lost" : "ended" }, true);
  }
  return steps;
}

function checked(state: State, mistake: Mistake | undefined): Partial<State> {
  const { isCutOff, hasRecord, decision, watchedSince, standby } = state;
  if (isCutOff) return mistake === "waits_for_archive" ? {} : { isChecking: false };
  if (!hasRecord || decision !== "none") {
    const now = standby === "following" ? "before" : "after";
    return { isChecking: false, watchedSince: watchedSince === "never" ? now : watchedSince };
  }
  const isWitness = mistake === "ignores_promotion_time"
    ? watchedSince !== "never"
    : watchedSince === "before" && mistake !== "always_fences";
  return { isChecking: false, decision: isWitness ? "concurrent" : "fenced" };
}

function violationOf(state: State): string | undefined {
  const { decision, standby, isChecking } = state;
  if (state.write === "lost") return mistakes.no_result_check;
  if (standby === "rehearsed" && decision !== "none") return mistakes.records_rehearsal;
  if (decision === "fenced" && state.wasAllowed) return mistakes.forgets_decision;
  if (decision === "fenced" && state.keptArchiving) return mistakes.always_fences;
  if (decision === "concurrent" && state.wasAbsent) return mistakes.ignores_promotion_time;
  const isUnchecked = state.startedWithRecord && !isChecking && decision === "none";
  return isUnchecked ? mistakes.no_startup_check : undefined;
}
