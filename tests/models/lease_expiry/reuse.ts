/**
 * A model of a lease whose ID is granted again after it has ended (`sharding/shard/leases/members.ts`).
 *
 * A removal reads the record, then the members, and then commits. Deposed leaders keep acting, so several removals
 * may be in progress, and each step may be delayed for any time.
 *
 * Invariants:
 *
 *  1. An open lease and its keys are never removed.
 *  2. No key outlives its lease.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** A deliberate error in the protocol. */
export type Mistake = "unconditional" | "any_closed_record" | "members_read_first";

interface Removal {
  /** The version of the closed record that it has read; null before that. */
  version: number | null;
  keys: string[] | null;
}

interface State {
  record: "open" | "closed" | "gone";
  /** The version of the record. Every write raises it. */
  version: number;
  keys: string[];
  removals: Removal[];
  left: { grants: number; removals: number; keys: string[] };
}

/** Returns the model, optionally with a mistake. */
export function reuse(mistake?: Mistake): Model<State> {
  return {
    initial: {
      record: "open",
      version: 1,
      keys: [],
      removals: [],
      left: { grants: 1, removals: 2, keys: ["a", "b"] },
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: ({ record }) => record === "gone",
    judge: ({ keys }) => keys.length > 0 ? "a key outlives its lease" : undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: (next: State) => void, isChance = false): void => {
    const next = structuredClone(state);
    change(next);
    const isLost = state.record === "open" && next.record === "gone";
    const violation = isLost ? "an open lease is removed" : undefined;
    steps.push({ label, state: next, isChance, violation });
  };
  const write = (next: State, record: State["record"]): void => {
    next.record = record;
    next.version++;
  };
  const { record, left, removals } = state;
  if (record === "gone" && left.grants > 0) {
    add("the ID is granted again", (next) => {
      next.left.grants--;
      write(next, "open");
    }, true);
  }
  if (record === "open") {
    add("the lease is closed", (next) => write(next, "closed"));
    if (left.keys.length > 0) {
      add("a key is attached", (next) => {
        next.keys.push(...next.left.keys.splice(0, 1));
        write(next, "open");
      }, true);
    }
  }
  if (record === "closed" && (removals.length === 0 || left.removals > 0)) {
    add("a leader starts a removal", (next) => {
      if (removals.length > 0) next.left.removals--;
      next.removals.push({ version: null, keys: null });
    }, removals.length > 0);
  }
  for (const [at, { version, keys }] of removals.entries()) {
    const isFirst = mistake === "members_read_first";
    if (version === null && (keys !== null || !isFirst)) {
      add(`removal ${at} reads the record`, (next) => {
        if (record === "closed") next.removals[at].version = state.version;
        else next.removals.splice(at, 1);
      });
    } else if (keys === null) {
      add(`removal ${at} reads the members`, (next) => next.removals[at].keys = [...state.keys]);
    } else {
      const isMet = mistake === "unconditional" ||
        (mistake === "any_closed_record" ? record === "closed" : version === state.version);
      add(`removal ${at} commits`, (next) => {
        next.removals.splice(at, 1);
        if (!isMet || record === "gone") return;
        next.keys = next.keys.filter((key) => !keys.includes(key));
        write(next, "gone");
      });
    }
  }
  return steps;
}
