/**
 * Limits how many DNS lookups run at once.
 *
 * The system resolver cannot be cancelled. Each lookup occupies a thread until it returns, in the pool of 32 that also
 * runs the log syncs. So a slot is held until the lookup ends, even if its caller has timed out.
 *
 * Names that have failed may use only some of the slots, so that they cannot delay names that resolve.
 *
 * @module
 */

/** The outcome of the latest attempt for a name. */
export type NameState = "good" | "unknown" | "failed";

/** Options of {@linkcode LookupSlots}. */
export interface LookupLimits {
  /** A name gets a slot only while fewer than this many are in use. */
  readonly total: Readonly<Record<NameState, number>>;
  /** Slots for one good name. Any other name has one. */
  readonly perGoodName: number;
}

/** Permission to run one lookup. */
export interface LookupSlot {
  /** Records the outcome, if there is one, and frees the slot. Later calls only record. */
  release(outcome?: "good" | "failed"): void;
}

interface Waiter {
  readonly name: string;
  admit(slot: LookupSlot): boolean;
  grant(slot: LookupSlot): void;
}

const nameCountMax = 1_024;

/** Grants slots in order of arrival, within the limits. */
export class LookupSlots {
  readonly #limits: LookupLimits;
  readonly #states = new Map<string, NameState>();
  readonly #held: string[] = [];
  readonly #waiters = new Set<Waiter>();

  constructor(limits: LookupLimits) {
    this.#limits = limits;
  }

  get waitingCount(): number {
    return this.#waiters.size;
  }

  /**
   * Waits for a slot.
   *
   * @param admit Called when a slot is free. True takes it, and false keeps waiting.
   * @throws the reason of the signal.
   */
  acquire(
    name: string,
    signal?: AbortSignal,
    admit: (slot: LookupSlot) => boolean = () => true,
  ): Promise<LookupSlot> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = (): void => {
        this.#waiters.delete(waiter);
        reject(signal?.reason);
      };
      const waiter: Waiter = {
        name,
        admit,
        grant: (slot) => {
          signal?.removeEventListener("abort", abort);
          resolve(slot);
        },
      };
      signal?.addEventListener("abort", abort);
      this.#waiters.add(waiter);
      this.grant();
    });
  }

  /** Offers the free slots to those who wait. Call it when the result of an `admit` may have changed. */
  grant(): void {
    for (const waiter of this.#waiters) {
      const { name } = waiter;
      const state = this.#states.get(name) ?? "unknown";
      if (this.#held.length >= this.#limits.total[state]) continue;
      const ownCount = this.#held.filter((held) => held === name).length;
      if (ownCount >= (state === "good" ? this.#limits.perGoodName : 1)) continue;
      let isHeld = true;
      const slot: LookupSlot = {
        release: (outcome) => {
          if (outcome !== undefined) this.#record(name, outcome);
          if (isHeld) this.#held.splice(this.#held.indexOf(name), 1);
          isHeld = false;
          this.grant();
        },
      };
      if (!waiter.admit(slot)) continue;
      this.#waiters.delete(waiter);
      this.#held.push(name);
      waiter.grant(slot);
    }
  }

  #record(name: string, state: NameState): void {
    this.#states.delete(name);
    this.#states.set(name, state);
    const [oldest] = this.#states.keys();
    if (this.#states.size > nameCountMax) this.#states.delete(oldest);
  }
}
