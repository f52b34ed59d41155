/**
 * A model of two simultaneous takeovers (`server/backup/standby/takeover_order.ts`), explored exhaustively.
 *
 * Each successor adds a record to three timelines, in any order. A record that the other has overwritten is added late.
 * Until a successor has written its own timeline, it obeys a takeover whose record follows its own. Successor 0 has
 * the later time, whichever began first, so it may also address the timeline of successor 1.
 *
 * Omitted: the time between the decision to address a timeline and the upload of that record.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  obeys_any_timeline: "both successors are fenced",
  obeys_addressed: "both successors are fenced",
  addresses_by_clock: "a takeover addresses one whose records all follow its own",
} as const;

export type Mistake = keyof typeof mistakes;

interface State {
  /** For each timeline, the successors in the order of their records. */
  readonly records: readonly (readonly number[])[];
  /** One that is `deciding` has read a later record, and has yet to read the other timelines. */
  readonly phases: readonly ("unlisted" | "deciding" | "unconcerned" | "listed" | "fenced")[];
  /** Set once successor 0 has left a record for the timeline of successor 1. */
  readonly isAddressed?: true;
}

/** Returns the model, perhaps with a mistake. */
export function recordOrder(mistake?: Mistake): Model<State> {
  return {
    initial: { records: [[], [], []], phases: ["unlisted", "unlisted"] },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: () => true,
    judge: () => undefined,
  };
}

function stepsOf(
  { records, phases, isAddressed }: State,
  mistake: Mistake | undefined,
): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: Partial<State>, fault?: string): void => {
    const state = { records, phases, isAddressed, ...change };
    const areFenced = state.phases.every((phase) => phase === "fenced");
    const violation = areFenced ? mistakes.obeys_any_timeline : fault;
    steps.push({ label, state, isChance: true, violation });
  };
  const isFollowed = (at: number): boolean =>
    records.some((order) => order.length === 2 && order[0] === at);
  for (const [at, phase] of phases.entries()) {
    const enter = (label: string, next: typeof phase): void =>
      add(`${at} ${label}`, { phases: phases.with(at, next) });
    for (const [timeline, order] of records.entries()) {
      if (order.includes(at)) continue;
      add(`${at} writes to ${timeline}`, { records: records.with(timeline, [...order, at]) });
    }
    if (phase === "unlisted" || phase === "unconcerned") enter("is listed", "listed");
    if (phase === "unlisted" && isFollowed(at)) enter("reads a later record", "deciding");
    if (phase === "deciding") {
      const isDisputed = (isFollowed(1 - at) && mistake !== "obeys_any_timeline") ||
        (isAddressed && mistake !== "obeys_addressed");
      enter("decides", isDisputed ? "unconcerned" : "fenced");
    }
    if (phase === "listed" && at === 1 && isAddressed) enter("obeys its own record", "fenced");
  }
  const mayAddress = !isFollowed(0) || mistake === "addresses_by_clock";
  if (phases[1] === "listed" && phases[0] !== "fenced" && !isAddressed && mayAddress) {
    const isEarlier = records.every((order) => order[1] === 1);
    add(
      "0 addresses 1",
      { isAddressed: true },
      isEarlier ? mistakes.addresses_by_clock : undefined,
    );
  }
  return steps;
}
