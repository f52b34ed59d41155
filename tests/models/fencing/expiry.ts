/**
 * A model of the expiry of an ended timeline (`storage/archive/ended_timelines.ts`), explored exhaustively.
 *
 * A standby is promoted while the old primary may go on. A second standby replays the old timeline at any pace, and
 * publishes its position late. Expiry decides in one step and deletes in a later one. A running cluster archives in
 * every tick, but perhaps only at its end.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  ignores_window: "a time within the window is lost",
  ignores_standbys: "a standby lacks a segment",
  no_quiet_period: "a running cluster loses its timeline",
  ignores_backup: "no full backup is left",
} as const;

export type Mistake = keyof typeof mistakes;

interface State {
  now: number;
  /** The last segment of the old timeline. */
  end: number;
  isRunning: boolean;
  successor: "none" | "promoted" | "backed_up";
  position: number;
  publishedPosition: number;
  expiry: "idle" | "decided" | "deleted";
}

const tickCount = 6;

/** Returns the model for a recovery window in ticks, perhaps with a mistake. */
export function expiry(window: number, mistake?: Mistake): Model<State> {
  return {
    initial: {
      ...{ now: 1, end: 1, isRunning: true, successor: "none" },
      ...{ position: 0, publishedPosition: 0, expiry: "idle" },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, window, mistake),
    isFinished: (state) => stepsOf(state, window, mistake).length === 0,
    judge: ({ now, end, expiry }) =>
      end < now - Math.max(window, 1) && expiry !== "deleted" ? "it never expires" : undefined,
  };
}

function stepsOf(state: State, window: number, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, set: Partial<State>): void => {
    const next = { ...state, ...set };
    steps.push({ label, state: next, violation: violationOf(next, window) });
  };
  const { now, end, isRunning, successor, position, publishedPosition } = state;
  if (isRunning && end < now) add("the old primary archives", { end: now });
  else if (now < tickCount) add("time passes", { now: now + 1 });
  if (isRunning) add("the old primary stops", { isRunning: false });
  if (successor === "none") add("a standby is promoted", { successor: "promoted" });
  if (successor === "promoted") add("its backup is verified", { successor: "backed_up" });
  if (position < end) add("the other standby replays", { position: position + 1 });
  if (publishedPosition < position) add("it publishes", { publishedPosition: position });
  const isDue = (end < now - window || mistake === "ignores_window") &&
    (end < now - 1 || mistake === "no_quiet_period") &&
    (publishedPosition >= end || mistake === "ignores_standbys") &&
    (successor === "backed_up" || (successor === "promoted" && mistake === "ignores_backup"));
  if (state.expiry === "idle" && isDue) add("expiry decides", { expiry: "decided" });
  if (state.expiry === "decided") add("expiry deletes", { expiry: "deleted" });
  return steps;
}

function violationOf(state: State, window: number): string | undefined {
  if (state.expiry !== "deleted") return undefined;
  if (state.isRunning) return mistakes.no_quiet_period;
  if (state.end >= state.now - window) return mistakes.ignores_window;
  if (state.position < state.end) return mistakes.ignores_standbys;
  return state.successor === "backed_up" ? undefined : mistakes.ignores_backup;
}
