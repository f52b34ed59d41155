/**
 * A model of a takeover and one related cluster whose clocks differ, explored exhaustively.
 *
 * The successor may be promoted while it cannot read the archive. Its takeover reaches other clusters when it writes
 * its record, and it then notes where their timelines end (`server/backup/standby/takeover_order.ts`).
 *
 * The other cluster may be restored from a copy of the archive that lacks the record. It then compares two durations,
 * each on one clock: its own age, and the time for which the successor has archived since its record
 * (`server/backup/fencing/earlier_takeovers.ts`).
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

const escaped = "a cluster that was down escapes a later takeover";
const wronglyFenced = "a copy is fenced by an earlier takeover whose order can be known";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  addresses_by_clock: escaped,
  /** A cluster takes its segments after the stated time of the takeover as proof that it kept archiving. */
  dates_segments_by_clock: escaped,
  counts_at_first_start: escaped,
  dates_record_by_clock: escaped,
  trusts_outdated_count: wronglyFenced,
  hides_unknown_order: "a copy is fenced by an earlier takeover, and does not say that it may be",
  reports_by_clock: "only one side reports a split brain",
} as const;

export type Mistake = keyof typeof mistakes;

/** Times are real ones. The successor's clock shows them, and that of the other cluster adds `skew`. */
interface State {
  readonly now: number;
  readonly skew?: number;
  readonly promotedAt?: number;
  readonly recordedAt?: number;
  /** The end of the successor's timeline. */
  readonly successorEnd?: number;
  readonly beganAt?: number;
  /** True if the restore has counted the record. */
  readonly hasCounted?: boolean;
  /** The end of the other cluster's timeline; undefined while it is unlisted. */
  readonly end?: number;
  /** The end that the successor has noted, if it has addressed that timeline. */
  readonly notedEnd?: number;
  readonly status?: "down" | "writing" | "fenced";
  readonly wasDownAtRecord?: boolean;
}

const stepCountMax = 8;

/** Returns the model, perhaps with a mistake. */
export function lateRecord(mistake?: Mistake): Model<State> {
  return {
    initial: { now: 0 },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => state.now === stepCountMax ? [] : stepsOf(state, mistake),
    isFinished: () => true,
    judge: () => undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const { now, skew = 0, promotedAt, recordedAt, end, status } = state;
  const steps: Step<State>[] = [];
  const add = (label: string, change: Partial<State>, violation?: string): void => {
    steps.push({ label, state: { ...state, ...change, now: now + 1 }, isChance: true, violation });
  };
  if (promotedAt === undefined) add("the standby is promoted", { promotedAt: now });
  else if (recordedAt === undefined) {
    const isSpared = mistake === "addresses_by_clock" && (end ?? 0) + skew > promotedAt;
    const notedEnd = isSpared ? undefined : end;
    add("it writes its record", { recordedAt: now, notedEnd, wasDownAtRecord: status === "down" });
  } else add("the successor archives", { successorEnd: now });
  if (status === undefined) {
    for (const skew of [-stepCountMax, 0, stepCountMax]) {
      const began = { skew, beganAt: now, status: "down" } as const;
      add(`a restore, skew ${skew}`, { ...began, hasCounted: recordedAt !== undefined });
      add(`a restore from an outdated copy, skew ${skew}`, { ...began, hasCounted: false });
    }
  }
  if (status === "writing") {
    // The successor sees the timeline grow, wherever it ends.
    const isUnseen = mistake === "reports_by_clock" && now + skew <= (promotedAt ?? -Infinity);
    add("the other archives", { end: now }, isUnseen ? mistakes.reports_by_clock : undefined);
    add("the other stops", { status: "down" });
  }
  if (status === "down") {
    const isFenced = obeys(state, mistake);
    const change = isFenced ? { status: "fenced" } as const : { status: "writing" } as const;
    // A record is decided once.
    const passed = recordedAt !== undefined && { hasCounted: true };
    add("the other starts", { ...change, ...passed }, violationAtStart(state, isFenced, mistake));
  }
  return steps;
}

function obeys(state: State, mistake: Mistake | undefined): boolean {
  const { skew = 0, promotedAt = 0, recordedAt, beganAt = 0, hasCounted, end, notedEnd } = state;
  if (recordedAt === undefined || hasCounted) return false;
  if (end !== undefined) {
    if (notedEnd === undefined) return false;
    return mistake === "dates_segments_by_clock" ? end + skew <= promotedAt : end <= notedEnd;
  }
  if (mistake === "counts_at_first_start") return false;
  if (mistake === "dates_record_by_clock") return recordedAt > beganAt + skew;
  return mistake === "trusts_outdated_count" || !isProvedEarlier(state);
}

/** A running successor answers a probe, so its timeline ends now if it has archived in the last step. */
function isProvedEarlier({ now, beganAt = 0, recordedAt = 0, successorEnd }: State): boolean {
  return successorEnd !== undefined && successorEnd - recordedAt >= now - beganAt;
}

function violationAtStart(
  state: State,
  isFenced: boolean,
  mistake: Mistake | undefined,
): string | undefined {
  const { now, beganAt = 0, recordedAt, successorEnd, wasDownAtRecord, end } = state;
  if (!isFenced) return wasDownAtRecord ? escaped : undefined;
  if (recordedAt === undefined || recordedAt > beganAt || end !== undefined) return undefined;
  if (successorEnd === now - 1) return wronglyFenced;
  return mistake === "hides_unknown_order" ? mistakes.hides_unknown_order : undefined;
}
