/**
 * A model of the links between timelines (`storage/archive/lineage.ts`), and of the clusters that a takeover fences
 * (`server/backup/standby/relatives.ts`), explored exhaustively.
 *
 * Any timeline can be continued by a promotion, a forced recovery or a restore, and any cluster can stop and return.
 * The first two are _takeovers_. The clusters act only on what the archive shows. The checker knows what really
 * happened.
 *
 * A new cluster may be lost before its first upload, or use another archive. It is then _unlisted_, and no takeover can
 * address it. It obeys the records that were added after it began: a restored or promoted cluster those of its
 * lineage, and any other those of its predecessor (`server/backup/fencing/unlisted.ts`). A restore and a takeover also leave a trace
 * of the new cluster, by which a later takeover names it. No step compares clocks.
 *
 * Omitted: the timing of checks and of expiry, which `fencing.ts` and `expiry.ts` cover.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

const unfenced = "a replaced cluster accepts writes, and was not named";
const fencedByEarlier = "a copy is fenced by a takeover that preceded it";
const stoppedByTrial = "a trial stops the original beside which it ran";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  recovery_unlinked: "a successor has a shorter window",
  /** Only the last two timelines are checked for promotion records. */
  watches_one_link: unfenced,
  /** A promotion leaves a record only for the timeline that it followed. */
  fences_followed_only: unfenced,
  recovery_unrecorded: unfenced,
  /** A copy that the archive does not list reads only the records of its own timeline. */
  unlisted_reads_own: unfenced,
  /** It also reads those of its source, which a takeover may have spared. */
  unlisted_reads_source: unfenced,
  unlisted_counts_nothing: fencedByEarlier,
  /** Of the unlisted clusters, only restored ones read the records of other timelines. */
  unlisted_successor_reads_own: unfenced,
  unlisted_clone_reads_own: unfenced,
  /** An unlisted successor also obeys the records that precede its own. */
  unlisted_successor_obeys_all: "a successor is fenced by a takeover that preceded it",
  names_listed_only: unfenced,
  restore_leaves_no_trace: unfenced,
  /** An original that is cut off obeys a recovery, although the recovered node still runs in it. */
  obeys_practice_recovery: "a practice recovery stops a running original",
  /** A successor whose clock is ahead repeats its records, and takes a later copy for an earlier one. */
  obeys_repeated_record: fencedByEarlier,
  fences_every_relative: stoppedByTrial,
  /** A cluster is spared, but not the earlier timelines that it checks. */
  spares_one_timeline: stoppedByTrial,
  /** Every cluster that has archived since the lines parted is spared, even a later restore. */
  spares_later_copies: "a takeover spares a cluster that was restored from its own history",
  /** The record of a recovery applies to all clusters that check the timeline. */
  recovery_unaddressed: "a recovery is fenced by itself, or by an earlier one",
  restore_fences: "a restore fences a cluster",
  ignores_restores: "two primaries go unnoticed",
  ignores_later_copies: "only one side reports a split brain",
  expires_source: "a copy expires the backups of its source",
  expires_parents_only: "a cluster's own past never expires",
} as const;

export type Mistake = keyof typeof mistakes;

const causes = ["promotion", "recovery", "restore"] as const;
type Cause = typeof causes[number];

/** A timeline and the cluster that writes it. Timelines are numbered in the order of their creation. */
interface Timeline {
  readonly cause: Cause | "new";
  readonly link: number | undefined;
  readonly status: "writing" | "down" | "fenced";
  /** The newest timeline that existed when this one last grew. */
  readonly grewAfter: number;
  /** The takeovers that have left a record for this timeline. */
  readonly records: readonly number[];
  /** The takeovers through which its cluster kept archiving. */
  readonly outlived: readonly number[];
  /** The clusters that its takeover has named as not fenced. */
  readonly named: readonly number[];
  readonly fencedBy?: number;
  readonly hasPolicy: boolean;
  readonly hasStopped?: true;
  /** Set while the archive has no object of it. */
  readonly isUnlisted?: true;
  /** Set if it neither writes nor reads the archive. */
  readonly isElsewhere?: true;
  /** Set for a copy of disks. Until it is listed, it counts as the cluster whose disks it has. */
  readonly isClone?: true;
  /** The following are known to the checker only. The takeovers that have claimed to replace its cluster. */
  readonly replacedBy: readonly number[];
  /** The restored copies beside which its cluster has run. */
  readonly trials: readonly number[];
  /** The timelines whose data it continues without a restore in between. */
  readonly ownPast: readonly number[];
}

type State = readonly Timeline[];

const timelineCountMax = 4;
const blank = { records: [], outlived: [], named: [], replacedBy: [], trials: [], ownPast: [] };

/** Returns the model, perhaps with a mistake. */
export function succession(mistake?: Mistake): Model<State> {
  return {
    initial: [
      { ...blank, cause: "new", link: undefined, status: "writing", grewAfter: 0, hasPolicy: true },
    ],
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: () => true,
    judge: () => undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, changed: State): void => {
    const next = withArchiving(changed);
    steps.push({ label, state: next, isChance: true, violation: violationOf(next, mistake) });
  };
  for (const [at, one] of state.entries()) {
    if (one.status === "writing" && !one.hasStopped) {
      add(`${at} stops`, state.with(at, { ...one, status: "down", hasStopped: true }));
    }
    if (one.status === "down") add(`${at} starts`, started(state, at, mistake));
    if (state.length === timelineCountMax || one.isUnlisted) continue;
    for (const cause of causes) {
      add(`a ${cause} continues ${at}`, continued(state, { base: at, cause, mistake }));
    }
    const lost = { status: "down", grewAfter: -1, hasStopped: true, isUnlisted: true } as const;
    const addUnlisted = (label: string, cause: Cause, traits?: Partial<Timeline>): void => {
      const next = continued(state, { base: at, cause, mistake });
      const added = next[state.length];
      if (added.status !== "writing") return;
      add(label, next.with(state.length, { ...added, ...lost, ...traits }));
    };
    addUnlisted(`a restore of ${at} is lost before its first upload`, "restore");
    if (one.status === "writing") {
      const next = continued(state, { base: at, cause: "recovery", mistake });
      const isObeyed = mistake === "obeys_practice_recovery";
      add(
        `a copy of a disk of ${at} is recovered while that is cut off`,
        isObeyed ? next.with(at, { ...next[at], status: "fenced", fencedBy: state.length }) : next,
      );
    }
    // This bounds the number of states.
    if (state.some(({ isUnlisted }) => isUnlisted)) continue;
    for (const cause of ["promotion", "recovery"] as const) {
      addUnlisted(`a ${cause} of ${at} is lost before its first upload`, cause);
    }
    if (one.status === "writing") {
      addUnlisted(`a clone of ${at} is lost before its first upload`, "restore", { isClone: true });
    }
    for (const cause of ["promotion", "restore"] as const) {
      addUnlisted(`a ${cause} of ${at} uses another archive`, cause, { isElsewhere: true });
    }
  }
  return steps;
}

/** Lets every running cluster archive. An idle one does so too, because a new copy probes its relatives. */
function withArchiving(state: State): State {
  return state.map((one, at) => {
    if (one.status !== "writing" || one.isElsewhere) return one;
    const trials = [...state.keys()].filter((copy) =>
      one.trials.includes(copy) ||
      (copy > at && state[copy].cause === "restore" && state[copy].status === "writing" &&
        !state[copy].isElsewhere)
    );
    return { ...one, trials, grewAfter: state.length - 1, isUnlisted: undefined };
  });
}

/** Starts a cluster, which checks the records of its own timeline and of those that it was recovered from. */
function started(state: State, at: number, mistake: Mistake | undefined): State {
  if (state[at].isElsewhere) return state.with(at, { ...state[at], status: "writing" });
  const watched = chain(state, at, ["recovery"])
    .slice(0, mistake === "watches_one_link" ? 2 : undefined);
  const fencedBy = watched.flatMap((timeline) =>
    state[timeline].records.filter((by) =>
      state[by].cause !== "recovery" || timeline === at || mistake === "recovery_unaddressed"
    )
  ).concat(lineageRecords(state, at, mistake), repeatedRecords(state, at, mistake)).find((by) =>
    !state[at].outlived.includes(by)
  );
  const status = fencedBy === undefined ? "writing" : "fenced";
  return state.with(at, { ...state[at], status, fencedBy });
}

/** Returns the records of other timelines that an unlisted cluster obeys: those that were added after it began. */
function lineageRecords(state: State, at: number, mistake: Mistake | undefined): number[] {
  const { isUnlisted, isClone, link, cause } = state[at];
  const isSuccessor = cause !== "restore";
  const ignoring = isSuccessor
    ? "unlisted_successor_reads_own"
    : isClone
    ? "unlisted_clone_reads_own"
    : "unlisted_reads_own";
  if (!isUnlisted || mistake === ignoring) return [];
  const readsLineage = !isSuccessor && !isClone && mistake !== "unlisted_reads_source";
  const obeyingAll = isSuccessor ? "unlisted_successor_obeys_all" : "unlisted_counts_nothing";
  // A clone goes on reading the timelines that its original has continued.
  const own = isClone && link !== undefined ? chain(state, link, ["recovery"]) : [link];
  // A promoted cluster knows the order only where it has a record of its own.
  const isOrdered = ({ records }: Timeline): boolean =>
    cause === "promotion" && records.includes(at);
  return state.filter((one, other) => own.includes(other) || readsLineage || isOrdered(one))
    .flatMap(({ records }) => records)
    .filter((by) => by > at || (by < at && mistake === obeyingAll));
}

/** Returns the earlier takeovers that may address a copy late. It passes over those of which it has counted a record. */
function repeatedRecords(state: State, at: number, mistake: Mistake | undefined): number[] {
  if (state[at].cause !== "restore") return [];
  const counted = mistake === "obeys_repeated_record"
    ? []
    : state.slice(0, at).flatMap(({ records }) => records);
  return state.flatMap(({ records }) => records).filter((by) => by < at && !counted.includes(by));
}

function continued(
  before: State,
  { base, cause, mistake }: { base: number; cause: Cause; mistake: Mistake | undefined },
): State {
  const id = before.length;
  const link = cause === "recovery" && mistake === "recovery_unlinked" ? undefined : base;
  const { outlived, replacedBy, trials, ownPast } = before[base];
  const promotions = replacedBy.filter((by) => before[by].cause === "promotion");
  const state = started(
    [...before, {
      ...{ ...blank, cause, link, status: "down", grewAfter: id },
      ...cause === "recovery" && { outlived, trials, replacedBy: promotions },
      hasPolicy: link !== undefined && before[link].hasPolicy,
      ownPast: cause === "restore" ? [] : [base, ...ownPast],
    }],
    id,
    mistake,
  );
  // A recovered cluster that finds itself fenced has taken nothing over.
  const isTakeover = cause !== "restore" && state[id].status === "writing";
  if (!isTakeover && mistake !== "restore_fences") return state;
  const named = spared(before, { base, mistake });
  const isAddressed = (at: number): boolean => {
    if (state[at].isUnlisted) return false;
    if (cause === "recovery") return mistake !== "recovery_unrecorded";
    const hasDirectRecord = chain(state, at, ["recovery"]).includes(base);
    return at === base || (!hasDirectRecord && mistake !== "fences_followed_only");
  };
  const isTraced = ({ cause }: Timeline): boolean =>
    mistake !== "names_listed_only" &&
    (cause !== "restore" || mistake !== "restore_leaves_no_trace");
  // Naming excuses only a cluster that no record can reach.
  const isExcused = (one: Timeline, at: number): boolean => {
    if (one.isElsewhere) return isTraced(one);
    if (!one.isUnlisted) return false;
    const isReached = state.some(({ records }, other) =>
      (other === one.link || (one.cause === "promotion" && records.includes(at))) &&
      !named.includes(other) && isAddressed(other)
    );
    if (one.isClone) return named.includes(one.link ?? 0);
    return one.cause !== "restore" && !isReached && isTraced(one);
  };
  return state.map((one, at) => {
    if (at === id) return { ...one, named };
    const isNamed = named.includes(at) || isExcused(one, at);
    return {
      ...one,
      ...!isNamed && isAddressed(at) && { records: [...one.records, id] },
      ...one.status === "writing" && { outlived: [...one.outlived, id] },
      ...one.status !== "writing" && !isNamed && { replacedBy: [...one.replacedBy, id] },
    };
  });
}

/** Returns the clusters that have archived since the history of `base` parted from theirs, except for later copies. */
function spared(
  state: State,
  { base, mistake }: { base: number; mistake: Mistake | undefined },
): number[] {
  if (mistake === "fences_every_relative") return [];
  const ours = chain(state, base, causes);
  const beside = [...state.keys()].filter((other) => {
    const theirs = chain(state, other, causes);
    const ourLinks = ours.filter((one) => !theirs.includes(one));
    const parted = ourLinks.at(-1) ?? Infinity;
    const isRestore = (one: number): boolean => state[one].cause === "restore";
    const isLaterCopy = !ourLinks.some(isRestore) && mistake !== "spares_later_copies" &&
      theirs.some((one) => one > parted && isRestore(one));
    return state[other].grewAfter >= parted && !isLaterCopy;
  });
  if (mistake === "spares_one_timeline") return beside;
  return [...new Set(beside.flatMap((other) => chain(state, other, ["recovery"])))];
}

/** Returns a timeline and its predecessors, as far as their links have one of the given causes. */
function chain(state: State, at: number, followed: readonly string[]): number[] {
  const { link, cause } = state[at];
  return link !== undefined && followed.includes(cause)
    ? [at, ...chain(state, link, followed)]
    : [at];
}

/** A cluster reports every relative that archives. */
function reports(state: State, pair: readonly number[], mistake: Mistake | undefined): boolean {
  const [ownRoot, root] = pair.map((at) => chain(state, at, causes).at(-1));
  const [ownCopy, copy] = pair.map((at) =>
    Math.min(...chain(state, at, ["promotion", "recovery"]))
  );
  if (mistake === "ignores_restores") return copy === ownCopy;
  return root === ownRoot && (copy <= pair[0] || mistake !== "ignores_later_copies");
}

function violationOf(state: State, mistake: Mistake | undefined): string | undefined {
  if (state.some(({ hasPolicy }) => !hasPolicy)) return mistakes.recovery_unlinked;
  return [...state.keys()].map((at) =>
    fencingViolation(state, at) ??
      (state[at].status === "writing" ? primaryViolation(state, at, mistake) : undefined)
  ).find((violation) => violation !== undefined);
}

function fencingViolation(state: State, at: number): string | undefined {
  const { status, fencedBy, replacedBy, trials, named, link = 0 } = state[at];
  const history = chain(state, at, causes);
  const isOwnCopy = (other: number): boolean => state[other].cause === "restore" && other > link;
  const isCopy = history.some((one) => state[one].cause === "restore");
  if (!isCopy && named.some(isOwnCopy)) return mistakes.spares_later_copies;
  if (fencedBy === undefined) {
    return status === "writing" && replacedBy.length > 0 ? unfenced : undefined;
  }
  const { cause } = state[fencedBy];
  if (cause === "restore") return mistakes.restore_fences;
  if (state[at].cause === "restore" && fencedBy < at) return fencedByEarlier;
  if (cause === "recovery" && fencedBy <= at) return mistakes.recovery_unaddressed;
  if (state[at].cause === "promotion" && fencedBy < at) {
    return mistakes.unlisted_successor_obeys_all;
  }
  if (state[at].outlived.includes(fencedBy)) return mistakes.obeys_practice_recovery;
  const isByTrial = chain(state, fencedBy, causes).some((one) => trials.includes(one));
  return isByTrial ? stoppedByTrial : undefined;
}

function primaryViolation(
  state: State,
  at: number,
  mistake: Mistake | undefined,
): string | undefined {
  const { ownPast, isElsewhere } = state[at];
  const expiredLinks = mistake === "expires_source"
    ? causes
    : ["promotion", ...mistake === "expires_parents_only" ? [] : ["recovery"]];
  const expired = chain(state, at, expiredLinks).slice(1);
  if (expired.some((one) => !ownPast.includes(one))) return mistakes.expires_source;
  if (ownPast.some((one) => !expired.includes(one))) return mistakes.expires_parents_only;
  for (const [other, one] of state.entries()) {
    if (other === at || one.status !== "writing" || one.isElsewhere || isElsewhere) continue;
    const isReported = reports(state, [at, other], mistake);
    const isReturned = reports(state, [other, at], mistake);
    if (!isReported && !isReturned) return mistakes.ignores_restores;
    if (!isReported) return mistakes.ignores_later_copies;
  }
  return undefined;
}
