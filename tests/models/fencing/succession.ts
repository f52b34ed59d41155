/**
 * A model of the links between timelines (`storage/archive/lineage.ts`), explored exhaustively.
 *
 * Any timeline can be continued by a promotion, a forced recovery or a restore, and any cluster can stop and return.
 * The clusters act only on the links that they have recorded. The checker knows what really happened.
 *
 * Omitted: the timing of checks and of expiry, which `fencing.ts` and `expiry.ts` cover.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  recovery_unlinked: "a successor has a shorter window",
  /** Only the last two timelines are checked for promotion records. */
  watches_one_link: "a replaced primary accepts writes",
  restore_fences: "a cluster is fenced without a promotion of its standby",
  ignores_restores: "two primaries go unnoticed",
  reports_copies: "a copy raises an alarm in production",
  expires_source: "a copy expires the backups of its source",
  expires_parents_only: "a cluster's own past never expires",
} as const;

export type Mistake = keyof typeof mistakes;

const causes = ["promotion", "recovery", "restore"] as const;

/** A timeline and the cluster that writes it. Timelines are numbered in the order of their creation. */
interface Timeline {
  readonly cause: typeof causes[number] | "new";
  readonly link: number | undefined;
  readonly status: "writing" | "down" | "fenced";
  /** Set if the archive has a promotion record that fences its cluster. */
  readonly hasRecord: boolean;
  readonly hasPolicy: boolean;
  readonly hasStopped?: true;
  /** The following are known to the checker only. */
  readonly isReplaced: boolean;
  /** The timelines whose data it continues without a restore in between. */
  readonly ownPast: readonly number[];
  /** Its own number, and those of the clusters from whose disks it was recovered. */
  readonly disks: readonly number[];
}

type State = readonly Timeline[];

const timelineCountMax = 4;

/** Returns the model, perhaps with a mistake. */
export function succession(mistake?: Mistake): Model<State> {
  return {
    initial: [{
      ...{ cause: "new", link: undefined, status: "writing", hasRecord: false, hasPolicy: true },
      ...{ isReplaced: false, ownPast: [], disks: [0] },
    }],
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: () => true,
    judge: () => undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, next: State): void => {
    steps.push({ label, state: next, isChance: true, violation: violationOf(next, mistake) });
  };
  for (const [at, one] of state.entries()) {
    if (one.status === "writing" && !one.hasStopped) {
      add(`${at} stops`, state.with(at, { ...one, status: "down", hasStopped: true }));
    }
    if (one.status === "down") {
      const watched = chain(state, at, ["recovery"])
        .slice(0, mistake === "watches_one_link" ? 2 : undefined);
      const status = watched.some((own) => state[own].hasRecord) ? "fenced" : "writing";
      add(`${at} starts`, state.with(at, { ...one, status }));
    }
    for (const cause of state.length < timelineCountMax ? causes : []) {
      const isAbsent = !state.some(({ disks, status }) =>
        disks.includes(at) && status === "writing"
      );
      const isReplaced = one.isReplaced || (cause === "promotion" && isAbsent);
      const hasRecord = one.hasRecord || isReplaced ||
        (cause === "restore" && mistake === "restore_fences");
      const link = cause === "recovery" && mistake === "recovery_unlinked" ? undefined : at;
      add(`a ${cause} continues ${at}`, [...state.with(at, { ...one, isReplaced, hasRecord }), {
        ...{ cause, link, status: "down", hasRecord: false, isReplaced: false },
        hasPolicy: link !== undefined && state[link].hasPolicy,
        ownPast: cause === "restore" ? [] : [at, ...one.ownPast],
        disks: [state.length, ...cause === "recovery" ? one.disks : []],
      }]);
    }
  }
  return steps;
}

/** Returns a timeline and its predecessors, as far as their links have one of the given causes. */
function chain(state: State, at: number, followed: readonly string[]): number[] {
  const { link, cause } = state[at];
  return link !== undefined && followed.includes(cause)
    ? [at, ...chain(state, link, followed)]
    : [at];
}

/** A cluster reports a relative, unless that descends from a later restore than it does itself. */
function reports(state: State, pair: readonly number[], mistake: Mistake | undefined): boolean {
  const [ownRoot, root] = pair.map((at) => chain(state, at, causes).at(-1));
  const [ownCopy, copy] = pair.map((at) =>
    Math.min(...chain(state, at, ["promotion", "recovery"]))
  );
  if (mistake === "ignores_restores") return copy === ownCopy;
  return root === ownRoot && (copy <= ownCopy || mistake === "reports_copies");
}

function violationOf(state: State, mistake: Mistake | undefined): string | undefined {
  const expiredLinks = mistake === "expires_source"
    ? causes
    : ["promotion", ...mistake === "expires_parents_only" ? [] : ["recovery"]];
  const isProduction = (at: number): boolean => at === 0 || state[at].ownPast.includes(0);
  for (const [at, { status, hasPolicy, disks, ownPast }] of state.entries()) {
    if (!hasPolicy) return mistakes.recovery_unlinked;
    const isReplaced = disks.some((own) => state[own].isReplaced);
    if (status === "fenced" && !isReplaced) return mistakes.restore_fences;
    if (status !== "writing") continue;
    if (isReplaced) return mistakes.watches_one_link;
    const expired = chain(state, at, expiredLinks).slice(1);
    if (expired.some((one) => !ownPast.includes(one))) return mistakes.expires_source;
    if (ownPast.some((one) => !expired.includes(one))) return mistakes.expires_parents_only;
    for (const other of state.keys()) {
      if (other === at || state[other].status !== "writing") continue;
      const isReported = reports(state, [at, other], mistake);
      if (!isReported && !reports(state, [other, at], mistake)) return mistakes.ignores_restores;
      if (isReported && isProduction(at) && !isProduction(other)) return mistakes.reports_copies;
    }
  }
  return undefined;
}
