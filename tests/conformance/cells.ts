/**
 * The cells of the conformance table.
 *
 * @module
 */
import { initialState, type JobKind, type Kind, type State, type ValueForm } from "./kinds.ts";

/** The result of an event for one kind. Every part of the state that it omits must be unchanged. */
export interface Expectation extends Partial<State> {
  /** The thing no longer exists, and has left no index entry or job. */
  readonly isGone?: true;
  /** The error code that the caller receives. */
  readonly error?: string;
  /** Matches a warning, or the standard error of a command. */
  readonly notice?: RegExp;
  /** Set if this is the present result but not the right one, which it describes. */
  readonly intended?: string;
}

/** A combination that cannot occur. */
export interface NotApplicable {
  readonly reason: string;
}

export type Cell = Expectation | NotApplicable;
export type Row = Readonly<Record<Kind, Cell>>;

export const unchanged: Expectation = {};
export const gone: Expectation = { isGone: true };

/** The request fails, and changes nothing. */
export function refused(error: string): Expectation {
  return { error };
}

export function notApplicable(reason: string): NotApplicable {
  return { reason };
}

export function isApplicable<Other extends object>(given: Other | NotApplicable): given is Other {
  return !("reason" in given);
}

/** Returns the same cell for each job. The states are spelled out, so that a new one gets none. */
export function jobs(cell: Cell): Record<JobKind, Cell> {
  return {
    delayed: cell,
    ready: cell,
    named: cell,
    moved: cell,
    running: cell,
    lastAttempt: cell,
    retrying: cell,
    dead: cell,
  };
}

/** Returns the same cell for each kind. They are spelled out, so that a new one gets none. */
export function everyKind(cell: Cell): Row {
  return { plain: cell, expiring: cell, leased: cell, indexed: cell, ...jobs(cell), lock: cell };
}

/** Returns the complete state that a cell expects. */
export function expectedState(
  cell: Expectation,
  { kind, form }: { readonly kind: Kind; readonly form: ValueForm },
): State {
  const { isGone, error: _error, notice: _notice, intended: _intended, ...changes } = cell;
  const before = initialState(kind, form);
  const absent: State = {
    value: undefined,
    ttl: "none",
    lease: "none",
    index: before.index === "none" ? "none" : [],
    job: [],
    isRemote: false,
    lock: before.lock === "none" ? "none" : "free",
  };
  return { ...isGone ? absent : before, ...changes };
}
