/**
 * A model of the version window across leader changes (`consensus/group/succession.ts`). It covers the oracle and the
 * leader of a single shard.
 *
 * Each term has one leader. It commits windows while it is the newest, and uses versions within its last window until
 * it steps down, which may be long after its successor's election. Handover notes are delayed or lost. All nodes
 * share one clock.
 *
 * Properties of each version that a leader uses:
 * - It exceeds all versions of earlier terms, including those that are used later.
 * - It is not ahead of the time.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

export type HandoverMistake = "no_wait" | "note_before_step_down" | "note_of_any_term";

interface Leader {
  phase: "waiting" | "leading" | "stopped";
  /** Largest version that it assumes earlier leaders have used. */
  reserved: number;
  windowEnd: number;
  /** The first and last version that it has used; 0 for none. */
  first: number;
  last: number;
  note?: number;
}

interface State {
  time: number;
  /** By term. */
  leaders: Leader[];
}

const termCount = 3;
const timeMax = 4;
const windowLength = 2;

export function handover(mistake?: HandoverMistake): Model<State> {
  function steps(state: State): Step<State>[] {
    const found: Step<State>[] = [];
    const step = (label: string, change: (next: State) => string | void) => {
      const next = structuredClone(state);
      found.push({ label, violation: change(next) ?? undefined, state: next, isChance: false });
    };
    const { time, leaders } = state;
    if (time < timeMax) step("time passes", (next) => void next.time++);
    if (leaders.length < termCount) {
      const { windowEnd } = leaders[leaders.length - 1];
      step("a leader is elected", (next) => void next.leaders.push(elected(windowEnd)));
    }
    leaders.forEach(({ phase, reserved, windowEnd, last }, term) => {
      if (phase === "stopped") return;
      const change = (label: string, fields: Partial<Leader>) =>
        step(`leader ${term} ${label}`, (next) => void Object.assign(next.leaders[term], fields));
      const used = Math.max(reserved, last);
      change("steps down", { phase: "stopped", note: leaders[term].note ?? used });
      if (mistake === "note_before_step_down" && leaders[term].note === undefined) {
        change("sends its note", { note: used });
      }
      if (term === leaders.length - 1 && windowEnd < time + windowLength) {
        change("commits a window", { windowEnd: time + windowLength });
      }
      if (phase === "waiting") {
        const senders = leaders.slice(
          mistake === "note_of_any_term" ? 0 : Math.max(0, term - 1),
          term,
        );
        for (const { note = Infinity } of senders) {
          if (note < reserved) change(`receives the note ${note}`, { reserved: note });
        }
        if (time > reserved || mistake === "no_wait") change("takes over", { phase: "leading" });
      }
      // One step of time stands for many versions, so a leader uses one per step.
      const version = Math.max(time, used + 1);
      if (phase === "leading" && last < time && version <= windowEnd) {
        step(`leader ${term} uses ${version}`, (next) => use(next, { term, version }));
      }
    });
    return found;
  }

  return {
    initial: { time: 1, leaders: [elected(0)] },
    nameOf: (state) => JSON.stringify(state),
    steps,
    isFinished: ({ leaders }) => leaders.every(({ phase }) => phase === "stopped"),
    judge: () => undefined,
  };
}

function elected(windowEnd: number): Leader {
  return { phase: "waiting", reserved: windowEnd, windowEnd, first: 0, last: 0 };
}

/** Records a version. Returns the property that this violates, if any. */
function use(
  { time, leaders }: State,
  { term, version }: { readonly term: number; readonly version: number },
): string | undefined {
  leaders[term].first ||= version;
  leaders[term].last = version;
  const isOrdered = leaders.every(({ first, last }, other) =>
    other < term ? last < version : other === term || first === 0 || version < first
  );
  if (!isOrdered) return "versions decrease";
  return version > time ? "a version is ahead of the time" : undefined;
}
