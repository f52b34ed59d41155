/**
 * Bounds the memory that the connections of a listener keep for their clients.
 *
 * Half of the budget is for open streams, which are refused if they do not fit. The other half is for buffers: partial
 * input and unread output. These exist before they can be counted, so an excess is shed, beginning with the connection
 * that has held the most for the longest. A quiet stream has no buffer, and is never shed.
 *
 * @module
 */

/** The owner of a buffer. */
export interface Holder {
  /** Drops the buffer, and fails what needed it. It may be called during any call of `hold`. */
  shed(): void;
}

/** Every connection may reserve this much, so that a new client is always served. */
const guaranteedBytes = 16_384;
/** Shedding frees more than the excess, because it sorts all connections. */
const shedToRatio = 0.75;
/** A holder counts as at most this part of the buffers. So one message of any size can be sent, but not two. */
const holderRatioMax = 0.6;
const reportStepBytes = 1_048_576;

/** The memory of all connections. */
export class MemoryBudget {
  limitBytes: number;
  /** Told of changes in use, in whole mebibytes. */
  onChange: ((addedBytes: number) => void) | undefined;
  /** Only accounts change these three. */
  reservedBytes = 0;
  heldBytes = 0;
  readonly holding: Set<MemoryAccount> = new Set();
  #reportedBytes = 0;
  #isShedding = false;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  /** Ages the buffers. */
  tick(): void {
    for (const account of this.holding) account.age++;
  }

  /** Sheds any excess, and reports the use. */
  settle(): void {
    if (this.#isShedding) return;
    if (this.heldBytes > this.limitBytes / 2) this.#shed();
    const addedBytes = this.heldBytes + this.reservedBytes - this.#reportedBytes;
    const steps = Math.trunc(addedBytes / reportStepBytes);
    if (steps === 0 || this.onChange === undefined) return;
    this.#reportedBytes += steps * reportStepBytes;
    this.onChange(steps * reportStepBytes);
  }

  #shed(): void {
    const weightOf = ({ heldBytes, age }: MemoryAccount): number => heldBytes * (1 + age);
    const isEnough = (): boolean => this.heldBytes <= shedToRatio * this.limitBytes / 2;
    this.#isShedding = true;
    for (const account of [...this.holding].sort((a, b) => weightOf(b) - weightOf(a))) {
      account.shedUntil(isEnough);
      // The largest consumer is gone, and the margin is not worth another client's streams.
      if (this.heldBytes <= this.limitBytes / 2) break;
    }
    this.#isShedding = false;
  }
}

/** The memory of one connection. */
export class MemoryAccount {
  heldBytes = 0;
  /** Ticks since it last had no buffer. */
  age = 0;
  readonly #budget: MemoryBudget;
  readonly #onShed: () => void;
  readonly #holders = new Map<Holder, number>();
  #reservedBytes = 0;

  constructor(budget: MemoryBudget, onShed: () => void) {
    this.#budget = budget;
    this.#onShed = onShed;
  }

  /** Reserves memory for a stream, unless the connection would then have more than is free. */
  reserve(sizeBytes: number): boolean {
    const budget = this.#budget;
    const freeBytes = budget.limitBytes / 2 - budget.reservedBytes;
    if (this.#reservedBytes + sizeBytes > Math.max(guaranteedBytes, freeBytes)) return false;
    this.release(-sizeBytes);
    return true;
  }

  /** Ends a reservation. */
  release(sizeBytes: number): void {
    this.#reservedBytes -= sizeBytes;
    this.#budget.reservedBytes -= sizeBytes;
    this.#budget.settle();
  }

  /** Sets the size of a holder's buffers. An increase may shed any holder, including this one. */
  hold(holder: Holder, actualBytes: number): void {
    const sizeBytes = Math.min(
      actualBytes,
      Math.ceil(holderRatioMax * this.#budget.limitBytes / 2),
    );
    const addedBytes = sizeBytes - (this.#holders.get(holder) ?? 0);
    if (addedBytes === 0) return;
    const budget = this.#budget;
    if (sizeBytes === 0) this.#holders.delete(holder);
    else this.#holders.set(holder, sizeBytes);
    if (this.heldBytes === 0) budget.holding.add(this);
    this.heldBytes += addedBytes;
    budget.heldBytes += addedBytes;
    if (this.heldBytes === 0) {
      budget.holding.delete(this);
      this.age = 0;
    }
    budget.settle();
  }

  /** Sheds its holders, the largest first. */
  shedUntil(isEnough: () => boolean): void {
    this.#onShed();
    for (const [holder] of [...this.#holders].sort((a, b) => b[1] - a[1])) {
      if (isEnough()) return;
      holder.shed();
      this.hold(holder, 0);
    }
  }
}
