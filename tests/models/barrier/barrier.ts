/**
 * A model of a link's barrier (`server/links/barriers.ts`): a sender waits for a receiver that may have been rolled
 * back before the call. Heads may be delayed or repeated without limit, and the sender's leader may change.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** A rule that is left out. */
export type BarrierMistake = "any_head" | "same_id_after_election" | "local_version";

interface State {
  /** The last acknowledged write, and the last that the node which runs the link has applied. */
  readonly written: number;
  readonly applied: number;
  readonly position: number;
  /** The barrier ID that the receiver has last seen. */
  readonly seen: number;
  /** Every head that the receiver has sent, as `position,seen`. */
  readonly heads: readonly string[];
  readonly lastId: number;
  readonly barrier?: { readonly id: number; readonly upTo: number; readonly needed: number };
  readonly callsLeft: number;
  readonly faultsLeft: number;
}

const writeCount = 2;

/** Returns the model. */
export function barrier(mistake?: BarrierMistake): Model<State> {
  return {
    initial: {
      ...{ written: 0, applied: 0, position: 0, seen: 0, heads: [], lastId: 0 },
      ...{ callsLeft: 2, faultsLeft: 2 },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => [...transport(state), ...faults(state, mistake), ...calls(state, mistake)],
    isFinished: ({ callsLeft, barrier }) => callsLeft === 0 && barrier === undefined,
    judge: () => undefined,
  };
}

function* transport(state: State): Generator<Step<State>> {
  const { written, applied, position, seen, heads, barrier } = state;
  if (written < writeCount) yield { label: "write", state: { ...state, written: written + 1 } };
  if (applied < written) yield { label: "apply", state: { ...state, applied: applied + 1 } };
  if (position < applied) yield { label: "page", state: { ...state, position: position + 1 } };
  if (barrier !== undefined && seen !== barrier.id) {
    yield { label: "the receiver sees the ID", state: { ...state, seen: barrier.id } };
  }
  const head = `${position},${seen}`;
  if (!heads.includes(head)) {
    yield { label: `head ${head}`, state: { ...state, heads: [...heads, head].sort() } };
  }
}

function* faults(state: State, mistake?: BarrierMistake): Generator<Step<State>> {
  if (state.faultsLeft === 0 || state.barrier !== undefined) return;
  const next = { ...state, faultsLeft: state.faultsLeft - 1 };
  yield { label: "rollback", isChance: true, state: { ...next, position: 0, seen: 0 } };
  const lastId = mistake === "same_id_after_election" ? 0 : state.lastId;
  yield { label: "election", isChance: true, state: { ...next, lastId } };
}

function* calls(state: State, mistake?: BarrierMistake): Generator<Step<State>> {
  const { barrier, written, applied, lastId, callsLeft } = state;
  if (barrier === undefined) {
    if (callsLeft === 0) return;
    const upTo = mistake === "local_version" ? applied : written;
    const begun = { id: lastId + 1, upTo, needed: written };
    yield {
      label: "call",
      state: { ...state, barrier: begun, lastId: begun.id, callsLeft: callsLeft - 1 },
    };
    return;
  }
  const isDrained = state.heads.some((head) => {
    const [position, seen] = head.split(",").map(Number);
    return position >= barrier.upTo && (seen === barrier.id || mistake === "any_head");
  });
  if (!isDrained) return;
  const violation = state.position < barrier.needed ? "the receiver lacks a write" : undefined;
  yield { label: "return", state: { ...state, barrier: undefined }, violation };
}
