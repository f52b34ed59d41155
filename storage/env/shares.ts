/**
 * Shares of a supply that cannot be exceeded, such as memory. Count limits have their own rule in `slots.ts`.
 *
 * A client gets no more than is still free (the dynamic thresholds of Choudhury and Hahne, 1998). So
 * one that takes what it can get leaves half, two leave a third, and a newcomer always finds room.
 * Nobody has to know how many clients there are.
 *
 * A client is the tenant of an access token. Where there is one or none, the whole is its share:
 * a node without tokens has clients on its own machine only, and their addresses are the same.
 *
 * Invariant: `used` is the sum of what the clients have.
 *
 * @module
 */
import { invariant } from "./invariant.ts";

const sweepCountMin = 1_024;

/** The other threads of the node, which take from the same supply. */
export interface OtherThreads {
  /** Returns the amount that a client has there; without one, that of all clients. */
  used(client?: string): number;
  /** Returns the largest total of any one of them. */
  largest(): number;
  /** Tells them the amounts of a client and of all clients in this thread. */
  tell(client: string, amount: number, used: number): void;
}

/** One supply, shared among clients. */
export class Shares {
  readonly #max: () => number;
  readonly #isShared: () => boolean;
  readonly #others: OtherThreads | undefined;
  readonly #usedBy = new Map<string, number>();
  #used = 0;
  #sweepCount = sweepCountMin;

  /** @param isShared Tells whether there are several clients. */
  constructor(max: number | (() => number), isShared: () => boolean, others?: OtherThreads) {
    this.#others = others;
    this.#max = typeof max === "number" ? () => max : max;
    this.#isShared = isShared;
  }

  /** Sum of what all clients have, in all threads. */
  get used(): number {
    return this.#used + (this.#others?.used() ?? 0);
  }

  /** Number of clients that have an entry. */
  get clientCount(): number {
    return this.#usedBy.size;
  }

  /** Returns the amount that a client has. */
  usedBy(client: string): number {
    return (this.#usedBy.get(client) ?? 0) + (this.#others?.used(client) ?? 0);
  }

  /** Tells whether an amount is within the share of a client. */
  hasRoom(client: string, amount = 1): boolean {
    const own = this.#isShared() ? this.usedBy(client) : 0;
    return own + amount <= this.#max() - this.used;
  }

  /** Takes an amount for a client. */
  take(client: string, amount = 1): void {
    this.#usedBy.set(client, (this.#usedBy.get(client) ?? 0) + amount);
    this.#used += amount;
    this.#others?.tell(client, this.#usedBy.get(client) ?? 0, this.#used);
    if (this.#usedBy.size < this.#sweepCount) return;
    for (const [other, used] of this.#usedBy) if (used === 0) this.#usedBy.delete(other);
    this.#sweepCount = Math.max(sweepCountMin, 2 * this.#usedBy.size);
  }

  /** Gives back what a client has taken. */
  give(client: string, amount = 1): void {
    if (amount === 0) return;
    const left = (this.#usedBy.get(client) ?? 0) - amount;
    invariant(left >= 0, () => `A client gives back ${-left} more than it has`);
    // An empty entry stays until there are many: to delete it each time would cost more than all the rest.
    this.#usedBy.set(client, left);
    this.#used -= amount;
    this.#others?.tell(client, left, this.#used);
  }
}
