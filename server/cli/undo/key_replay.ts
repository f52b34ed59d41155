/**
 * Decides what an undo does with one key, by replaying its history.
 *
 * The key goes back to the value before its first selected write, unless a write that is not selected follows. The write
 * of an earlier undo is no such conflict: it returns the key to an earlier state, and the replay goes on from there.
 *
 * @module
 */

/** Why a key is left as it is. */
export type SkipReason = "changed" | "not_unique" | "job" | "leased" | "lock" | "refused";

/** The state of a key in an undo. `unchanged` and `expired` need no write. */
export type Outcome = "pending" | "reverted" | "unchanged" | "expired" | SkipReason;

/** A value without its bytes. */
export interface ValueSummary {
  readonly version: number;
  /** Equal for equal bytes and content types. */
  readonly digest: string;
  readonly expiresAt: number | null;
  /** Set if the value belongs to a queue, a lease or the holder of a lock. */
  readonly owner: "job" | "leased" | "lock" | null;
}

/** One version of a key. */
export interface KeyEvent {
  readonly version: number;
  readonly role: "selected" | "undo" | "other";
  readonly value: ValueSummary | undefined;
}

/** The decision about a key with a selected write. */
export interface Verdict {
  readonly outcome: Outcome;
  /** The version of its last selected write. */
  readonly commit: number;
  readonly current: ValueSummary | undefined;
  readonly target: ValueSummary | undefined;
}

interface State {
  readonly value: ValueSummary | undefined;
  /** Set while a selected write is in effect. */
  readonly mistake?: { readonly before: ValueSummary | undefined; readonly hasConflict: boolean };
}

/** An undo that returns to an older state than these counts as a conflict. */
const stateCountMax = 1_000;
/** A value is written back with a TTL, so it expires slightly later than it would have. */
const expiryToleranceMicros = 60_000_000;

export class KeyReplay {
  #state: State = { value: undefined };
  readonly #earlier: State[] = [];
  #commit: number | undefined;

  /** Takes the events oldest first. */
  add(event: KeyEvent): void {
    const next = this.#after(event);
    if (this.#earlier.push(this.#state) > stateCountMax) this.#earlier.shift();
    this.#state = next;
  }

  /** Returns undefined if no selected write affected the key. */
  verdict(now: number): Verdict | undefined {
    if (this.#commit === undefined) return undefined;
    const { value, mistake } = this.#state;
    const [current, target] = [liveAt(value, now), liveAt(mistake?.before, now)];
    const verdict = { commit: this.#commit, current, target };
    if (mistake === undefined) return { ...verdict, outcome: "unchanged" };
    if (mistake.hasConflict) return { ...verdict, outcome: "changed" };
    if (current === undefined && target === undefined) {
      return { ...verdict, outcome: "expired" };
    }
    return { ...verdict, outcome: current?.owner ?? target?.owner ?? "pending" };
  }

  #after({ version, role, value }: KeyEvent): State {
    const { mistake } = this.#state;
    const previous = liveAt(this.#state.value, version);
    if (role === "selected") {
      if (previous === undefined && value === undefined) return this.#state;
      this.#commit = version;
      const next = mistake ?? { before: previous, hasConflict: false };
      return !next.hasConflict && isSame(next.before, value, 0)
        ? { value }
        : { value, mistake: next };
    }
    if (role === "undo") {
      const restores = (old: ValueSummary | undefined): boolean =>
        isSame(value === undefined ? liveAt(old, version) : old, value, expiryToleranceMicros);
      if (mistake !== undefined && restores(mistake.before)) return { value };
      const restored = this.#earlier.findLast((state) => restores(state.value));
      if (restored !== undefined) return { ...restored, value };
    }
    return { value, mistake: mistake && { ...mistake, hasConflict: true } };
  }
}

/** Returns a value unless it has expired by a version. */
export function liveAt<Value extends { readonly expiresAt: number | null }>(
  value: Value | undefined,
  version: number,
): Value | undefined {
  return (value?.expiresAt ?? Infinity) > version ? value : undefined;
}

function isSame(
  left: ValueSummary | undefined,
  right: ValueSummary | undefined,
  toleranceMicros: number,
): boolean {
  return left?.digest === right?.digest && left?.owner === right?.owner &&
    Math.abs((left?.expiresAt ?? 0) - (right?.expiresAt ?? 0)) <= toleranceMicros;
}
