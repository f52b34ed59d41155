/**
 * A model of a planned switchover (`server/backup/switchover_procedure.ts`), explored exhaustively.
 *
 * Operators run the switchover or its abort, concurrently and in any order. Each may stop at any step, which also
 * covers a request that arrives long after its sender is gone. A client writes to any shard that accepts it.
 *
 * Properties:
 * - The standby is promoted only with every write of the primary.
 * - No shard of the primary accepts writes once the standby is promoted.
 * - After a completed abort all shards accept writes, until another switchover begins.
 *
 * Omitted: Raft, and the archive, which is a replay that can advance at any time.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  /** The last version is read before all shards are fenced. */
  early_version: "a write is lost",
  /** The standby is promoted without waiting for the last version. */
  no_wait: "a write is lost",
  /** An abort does not ask the standby, although the promotion may be in flight. */
  no_cancel: "both clusters accept writes",
  /** The standby does not remember a cancellation. */
  cancel_forgotten: "both clusters accept writes",
  /** The promotion is sent without the primary's record of it. */
  no_commit: "both clusters accept writes",
  /** A shard applies fences in the order of their arrival. */
  unordered_fences: "a shard stays read-only",
} as const;

export type Mistake = keyof typeof mistakes;
export type Role = "switch" | "abort";

type Phase = "fencing" | "archived" | "promoting" | "done" | "aborting" | "aborted";

interface Operator {
  readonly role: Role;
  /** The next step. */
  at: string;
  id: number;
  /** The next shard, or the last version. */
  number: number;
}

interface State {
  primary: { id: number; phase: Phase; lastVersion: number };
  shards: { id: number; isFenced: boolean }[];
  writeCount: number;
  standby: { position: number; cancelledId: number; isPromoted: boolean };
  operators: Operator[];
}

const shardCount = 2;
const writeCountMax = 2;

/** Returns the model of some operators, perhaps with a mistake. */
export function protocol(roles: readonly Role[], mistake?: Mistake): Model<State> {
  return {
    initial: {
      primary: { id: 0, phase: "aborted", lastVersion: 0 },
      shards: Array.from({ length: shardCount }, () => ({ id: 0, isFenced: false })),
      writeCount: 0,
      standby: { position: 0, cancelledId: 0, isPromoted: false },
      operators: roles.map((role) => ({ role, at: "read", id: 0, number: 0 })),
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: ({ operators }) => operators.every(({ at }) => at === "end"),
    judge: () => undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: (next: State) => void) => {
    const next = {
      ...state,
      primary: { ...state.primary },
      shards: state.shards.map((shard) => ({ ...shard })),
      standby: { ...state.standby },
      operators: state.operators.map((operator) => ({ ...operator })),
    };
    change(next);
    steps.push({ label, state: next, violation: violationOf(next) });
  };
  const { shards, standby, writeCount } = state;
  if (writeCount < writeCountMax && shards.some(({ isFenced }) => !isFenced)) {
    add("a client writes", (next) => next.writeCount++);
  }
  if (!standby.isPromoted && standby.position < writeCount) {
    add("the standby replays", (next) => next.standby.position++);
  }
  for (const [index, { at, role, number }] of state.operators.entries()) {
    const isWaiting = at === "wait" && standby.position < number && mistake !== "no_wait";
    if (at === "end" || isWaiting) continue;
    add(`operator ${index}: ${at}`, (next) => {
      const own = next.operators[index];
      own.at = (role === "switch" ? switchStep : abortStep)(next, own, mistake);
      if (own.at === "end") own.id = own.number = 0;
    });
  }
  return steps;
}

function violationOf({ primary, shards, standby, writeCount }: State): string | undefined {
  if (standby.isPromoted && standby.position < writeCount) {
    return shards.every(({ isFenced }) => isFenced) && !primary.phase.startsWith("abort")
      ? mistakes.no_wait
      : mistakes.no_cancel;
  }
  if (standby.isPromoted && shards.some(({ isFenced }) => !isFenced)) return mistakes.no_cancel;
  const isStuck = primary.phase === "aborted" && shards.some(({ isFenced }) => isFenced);
  return isStuck ? mistakes.unordered_fences : undefined;
}

/** Takes a step of a switchover. Returns the next one. */
function switchStep(state: State, own: Operator, mistake: Mistake | undefined): string {
  const { primary, standby } = state;
  const isCurrent = primary.id === own.id && !primary.phase.startsWith("abort");
  switch (own.at) {
    case "read":
      if (primary.phase === "aborting") return "end";
      own.id = primary.phase === "aborted" ? primary.id + 1 : primary.id;
      return "begin";
    case "begin":
      if (primary.id < own.id && primary.phase === "aborted") {
        const lastVersion = mistake === "early_version" ? state.writeCount : 0;
        state.primary = { id: own.id, phase: "fencing", lastVersion };
      } else if (!isCurrent) return "end";
      return "fence";
    case "fence":
      return setFence(state, own, { isFenced: true, mistake }) ? "archive" : "fence";
    case "archive":
      if (!isCurrent) return "end";
      if (primary.phase === "fencing") {
        primary.phase = "archived";
        if (mistake !== "early_version") primary.lastVersion = state.writeCount;
      }
      own.number = primary.lastVersion;
      return "wait";
    case "wait":
      return mistake === "no_commit" ? "promote" : "commit";
    case "commit":
      if (!isCurrent) return "end";
      if (primary.phase === "archived") primary.phase = "promoting";
      return "promote";
    case "promote":
      if (standby.cancelledId >= own.id) return "end";
      standby.isPromoted = true;
      return "finish";
    default:
      if (isCurrent) primary.phase = "done";
      return "end";
  }
}

/** Takes a step of an abort. Returns the next one. */
function abortStep(state: State, own: Operator, mistake: Mistake | undefined): string {
  const { primary, standby } = state;
  switch (own.at) {
    case "read":
      // The next ID stands for a switchover whose first request may still be in flight.
      own.id = primary.phase === "aborted" ? primary.id + 1 : primary.id;
      return "abort";
    case "abort":
    case "force": {
      const isOther = primary.id > own.id || (primary.id < own.id && primary.phase !== "aborted");
      if (isOther || primary.phase === "aborted" && primary.id === own.id) return "end";
      const isDecided = primary.phase === "promoting" || primary.phase === "done";
      if (isDecided && own.at === "abort" && mistake !== "no_cancel") return "cancel";
      state.primary = { id: own.id, phase: "aborting", lastVersion: 0 };
      return "lift";
    }
    case "cancel":
      if (standby.isPromoted) return "end";
      if (mistake !== "cancel_forgotten") {
        standby.cancelledId = Math.max(standby.cancelledId, own.id);
      }
      return "force";
    case "lift":
      return setFence(state, own, { isFenced: false, mistake }) ? "finish" : "lift";
    default:
      if (primary.id === own.id) primary.phase = "aborted";
      return "end";
  }
}

/** Sends a fence to the next shard. Returns true after the last one. */
function setFence(
  { shards }: State,
  own: Operator,
  { isFenced, mistake }: { readonly isFenced: boolean; readonly mistake: Mistake | undefined },
): boolean {
  const { id } = shards[own.number];
  const isNewer = own.id > id || (own.id === id && !isFenced);
  if (isNewer || (isFenced && mistake === "unordered_fences")) {
    shards[own.number] = { id: own.id, isFenced };
  }
  own.number = (own.number + 1) % shardCount;
  return own.number === 0;
}
