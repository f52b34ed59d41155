/**
 * A model of finalizing an upgrade (`server/node/upgrade.ts` and `sharding/cluster/protocol_negotiation.ts`).
 *
 * A coordinator surveys the members and commits one entry. Its peer is always pinned to the old protocol, and may
 * restart with either release at any time, with or without a checkpoint of that entry. Another node may join.
 *
 * Properties:
 * - The entry takes effect only if every member has reported the new release.
 * - A connection uses the new protocol only after the commit, and never with a process of the old release.
 * - After the commit, the connection reaches the new protocol without a restart, or the old release stops.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

export type FinalizeMistake =
  | "members_unchecked"
  | "join_unchecked"
  | "peer_assumed"
  | "response_outlives_connection"
  | "version_outlives_connection"
  | "pin_wins"
  | "old_release_continues";

interface State {
  readonly phase: "idle" | "surveyed" | "committed" | "refused";
  readonly hasJoined: boolean;
  readonly peer: "old" | "new" | "stopped";
  /** How far the peer has processed the entry. */
  readonly entry: "unapplied" | "applied" | "checkpointed";
  readonly offersNew: boolean;
  /** A response with the peer's new offer is in flight. */
  readonly isResponding: boolean;
  /** The coordinator uses the new protocol with the peer. */
  readonly usesNew: boolean;
  readonly restartCount: number;
}

const restartCountMax = 4;

export function finalize(mistake?: FinalizeMistake): Model<State> {
  return {
    initial: {
      ...{ phase: "idle", hasJoined: false, peer: "old", entry: "unapplied" },
      ...{ offersNew: false, isResponding: false, usesNew: false, restartCount: 0 },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: ({ phase, usesNew, peer }) =>
      phase === "refused" || (phase === "committed" && (usesNew || peer === "stopped")),
    judge: () => undefined,
  };
}

function stepsOf(before: State, mistake: FinalizeMistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: Partial<State>, isChance = false): void => {
    const state = { ...before, ...change };
    steps.push({ label, state, isChance, violation: violationOf(state) });
  };
  const { phase, peer, entry, offersNew, usesNew, isResponding } = before;
  if (phase === "idle") add("survey", { phase: peer === "new" ? "surveyed" : "refused" });
  if (phase === "surveyed") {
    if (!before.hasJoined) add("a node joins", { hasJoined: true }, true);
    if (before.hasJoined && mistake !== "members_unchecked") add("refuse", { phase: "refused" });
    else add("commit", { phase: "committed", usesNew: mistake === "peer_assumed" });
  }
  if (phase === "committed" && mistake === "join_unchecked") {
    add("the delayed join of an old release commits", { hasJoined: true }, true);
  }
  if (phase === "committed" && entry === "unapplied") {
    if (peer === "new") add("apply", { entry: "applied", offersNew: true });
    if (peer === "old" && mistake !== "old_release_continues") add("stop", { peer: "stopped" });
  }
  if (entry === "applied") add("checkpoint", { entry: "checkpointed" }, true);
  if (offersNew && !usesNew && !isResponding) add("respond", { isResponding: true });
  if (isResponding) add("renegotiate", { isResponding: false, usesNew: true });
  for (const release of before.restartCount < restartCountMax ? ["old", "new"] as const : []) {
    const isKnown = entry === "checkpointed";
    const offers = isKnown && release === "new" && mistake !== "pin_wins";
    add(`restart with the ${release} release`, {
      peer: isKnown && release === "old" ? "stopped" : release,
      entry: isKnown ? entry : "unapplied",
      offersNew: offers,
      usesNew: offers || (usesNew && mistake === "version_outlives_connection"),
      isResponding: isResponding && mistake === "response_outlives_connection",
      restartCount: before.restartCount + 1,
    }, true);
  }
  return steps;
}

function violationOf({ phase, hasJoined, peer, usesNew }: State): string | undefined {
  if (phase === "committed" && hasJoined) return "a member was not surveyed";
  if (usesNew && phase !== "committed") return "the new protocol is used too early";
  return usesNew && peer === "old" ? "the old release receives the new protocol" : undefined;
}
