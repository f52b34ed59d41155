/**
 * Decides what an undo does with one key, by replaying its history.
 *
 * The key goes back to the value before its first selected write, unless a write that is not selected follows. The write
 * of an earlier undo is no such conflict: it returns the key to an earlier state, and the replay goes on from there.
 *
 * Nor is a write of a linked key that merged with the selected ones, or that lost to them. It is applied to the value to
 * which the key goes back: an increment is added, changed fields are copied, and a lost value replaces an older one.
 *
 * @module
 */
import type { Origin } from "../../node/mod.ts";

/** Why a key is left as it is. */
export type SkipReason =
  | "changed"
  | "received"
  | "unverified"
  | "not_unique"
  | "job"
  | "leased"
  | "lock"
  | "refused";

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
  /** Set unless it is a version of the key. */
  readonly content?: { readonly valueBase64: string; readonly contentType: string };
}

/** One of the writes that made a version of a linked key. */
export interface Cause extends Pick<Origin, "effect" | "increment"> {
  readonly role: KeyEvent["role"];
  /** Set if it may stand for writes that are not selected too. */
  readonly isAmbiguous: boolean;
}

/** A write that is not selected, and has lost a conflict at `version`. */
export interface LostEvent extends Pick<Origin, "increment"> {
  readonly version: number;
  readonly time: number;
  readonly value: ValueSummary | undefined;
  /** Set if only fields have lost: `value` is a document of those. */
  readonly isPartial: boolean;
  /** Set if it has not lost, but left the value as it was. Its own value is unknown. */
  readonly absorbed?: "known" | "possible";
}

/** Applies changes to values (`conflicts/rebase.ts`). Each returns undefined if the change does not fit. */
export interface Rebaser {
  /** @param current The value that has the increment. */
  add(
    value: ValueSummary | undefined,
    increment: string,
    current: ValueSummary,
  ): ValueSummary | undefined;
  edit(
    value: ValueSummary,
    change: { from: ValueSummary; to: ValueSummary; mayOverlap: boolean },
  ): ValueSummary | undefined;
  take(
    value: ValueSummary,
    lost: { fields: ValueSummary; winner: ValueSummary | undefined },
  ): ValueSummary | undefined;
}

/** One version of a key. */
export interface KeyEvent {
  readonly version: number;
  readonly role: "selected" | "undo" | "other";
  readonly value: ValueSummary | undefined;
  /** When it was made at another site. */
  readonly time?: number;
  /** Set if it was received or merged. */
  readonly causes?: readonly Cause[];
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
  /** When the value was written, or the key deleted. */
  readonly time: number;
  /** Set while a selected write is in effect. */
  readonly mistake?: Mistake;
}

interface Mistake {
  readonly before: ValueSummary | undefined;
  /** When `before` was written. */
  readonly time: number;
  /** Set if the key cannot be reverted. */
  readonly obstacle?: "changed" | "received" | "unverified";
  /** Set once increments or fields have been applied to `before`. */
  readonly isRebased?: boolean;
}

/** An undo that returns to an older state than these counts as a conflict. */
const stateCountMax = 1_000;
/** A value is written back with a TTL, so it expires slightly later than it would have. */
const expiryToleranceMicros = 60_000_000;

export class KeyReplay {
  #state: State = { value: undefined, time: 0 };
  readonly #earlier: State[] = [];
  #commit: number | undefined;
  readonly #rebaser: Rebaser;

  constructor(rebaser: Rebaser) {
    this.#rebaser = rebaser;
  }

  /** Takes the events oldest first. */
  add(event: KeyEvent): void {
    const next = this.#after(event);
    if (this.#earlier.push(this.#state) > stateCountMax) this.#earlier.shift();
    this.#state = next;
  }

  /** Takes a lost write after the events up to its version. */
  addLost(lost: LostEvent): void {
    const { mistake } = this.#state;
    if (mistake === undefined || mistake.obstacle !== undefined) return;
    const next: Mistake = lost.absorbed === undefined
      ? this.#withLost(mistake, lost)
      : { ...mistake, obstacle: lost.absorbed === "known" ? "changed" : "unverified" };
    this.#state = { ...this.#state, mistake: next };
  }

  /** Returns undefined if no selected write affected the key. */
  verdict(now: number): Verdict | undefined {
    if (this.#commit === undefined) return undefined;
    const { value, mistake } = this.#state;
    const [current, target] = [liveAt(value, now), liveAt(mistake?.before, now)];
    const verdict = { commit: this.#commit, current, target };
    if (mistake === undefined) return { ...verdict, outcome: "unchanged" };
    if (mistake.obstacle !== undefined) return { ...verdict, outcome: mistake.obstacle };
    if (current === undefined && target === undefined) {
      return { ...verdict, outcome: "expired" };
    }
    return { ...verdict, outcome: current?.owner ?? target?.owner ?? "pending" };
  }

  #after(event: KeyEvent): State {
    const { version, role, value, time = version, causes = [] } = event;
    let { mistake } = this.#state;
    const previous = liveAt(this.#state.value, version);
    if (role === "selected") {
      if (previous === undefined && value === undefined) return this.#state;
      this.#commit = version;
      mistake ??= { before: previous, time: this.#state.time };
      // Only increments can be told apart within one version.
      const isMixed = causes.some((one) =>
        one.role === "selected" ? one.isAmbiguous : one.effect !== "add"
      );
      if (isMixed) mistake = { ...mistake, obstacle: "received" };
      mistake = this.#withOthers(mistake, event, previous);
      const isOver = mistake.obstacle === undefined && isSame(mistake.before, value, 0);
      return isOver ? { value, time } : { value, time, mistake };
    }
    if (role === "undo") {
      const restores = (old: ValueSummary | undefined): boolean =>
        isSame(value === undefined ? liveAt(old, version) : old, value, expiryToleranceMicros);
      if (mistake !== undefined && restores(mistake.before)) {
        return { value, time };
      }
      const restored = this.#earlier.findLast((state) => restores(state.value));
      if (restored !== undefined) return { ...restored, value, time };
    }
    if (mistake === undefined) return { value, time };
    const mayMerge = role === "other" && causes.length > 0;
    return {
      value,
      time,
      mistake: mayMerge ? this.#withOthers(mistake, event, previous) : overwritten(mistake),
    };
  }

  /** Applies the writes of a version that are not selected. */
  #withOthers(
    mistake: Mistake,
    { value, causes = [] }: KeyEvent,
    previous: ValueSummary | undefined,
  ): Mistake {
    const others = causes.filter(({ role }) => role !== "selected");
    if (others.length === 0 || mistake.obstacle !== undefined) return mistake;
    if (value === undefined) return overwritten(mistake);
    let { before } = mistake;
    if (others.every(({ effect }) => effect === "add")) {
      for (const { increment = "" } of others) {
        before = this.#rebaser.add(before, increment, value);
        if (before === undefined) break;
      }
    } else if (others.every(({ effect }) => effect === "edit" || effect === "merge")) {
      // A later change of a field may have been computed from the mistake. A concurrent one was not.
      const mayOverlap = others.every(({ effect }) => effect === "merge");
      before = before && previous &&
        this.#rebaser.edit(before, { from: previous, to: value, mayOverlap });
    } else before = undefined;
    return before === undefined ? overwritten(mistake) : { ...mistake, before, isRebased: true };
  }

  #withLost(mistake: Mistake, { time, value, isPartial, increment }: LostEvent): Mistake {
    if (increment !== undefined) {
      const before = value && this.#rebaser.add(mistake.before, increment, value);
      return before === undefined ? overwritten(mistake) : { ...mistake, before, isRebased: true };
    }
    if (isPartial && value !== undefined) {
      const before = mistake.before &&
        this.#rebaser.take(mistake.before, { fields: value, winner: this.#state.value });
      if (before !== undefined && before.digest === mistake.before?.digest) return mistake;
      // The field may also have had a later correct value.
      if (before === undefined || time <= mistake.time) return overwritten(mistake);
      return { ...mistake, before, isRebased: true };
    }
    // It would have lost without the mistake too.
    if (time <= mistake.time) return mistake;
    return mistake.isRebased ? overwritten(mistake) : { before: value, time };
  }
}

function overwritten(mistake: Mistake): Mistake {
  return { ...mistake, obstacle: mistake.obstacle ?? "changed" };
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
