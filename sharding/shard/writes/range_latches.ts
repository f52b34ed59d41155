/**
 * Lets one transaction at a time on this node write into a range that it checks.
 *
 * Once one of them commits, the others have failed. They find that out together by one read, instead of passing through
 * the lock queues one by one. This is only a hint: the locks keep order among nodes, and after a wait that is too long.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { rangeChecksOf } from "../commands/check.ts";
import { contains } from "../commands/range_check.ts";
import type { Transaction } from "../commands/transaction.ts";

/** The transactions of one node that write into a range that they check. */
export class RangeLatches {
  readonly #clock: Clock;
  /** By range: resolves once the running transaction has its result. */
  readonly #running = new Map<string, Promise<void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves once the conflicting transaction has ended, or at a time. Undefined if there is nothing to wait for. */
  whenFree(command: Transaction, untilMs: number): Promise<void> | undefined {
    const conflicting = this.#running.get(nameOf(command));
    const leftMs = untilMs - this.#clock.monotonicMs();
    if (conflicting === undefined || leftMs < 1) return undefined;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#clock.setTimer(leftMs, resolve);
    return Promise.race([conflicting, promise]).finally(() => timer.cancel());
  }

  /** Makes conflicting transactions wait until disposal. */
  take(command: Transaction): Disposable | undefined {
    const name = nameOf(command);
    if (name === "" || this.#running.has(name)) return undefined;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#running.set(name, promise);
    return {
      [Symbol.dispose]: () => {
        this.#running.delete(name);
        resolve();
      },
    };
  }
}

/** Names the first checked range that a transaction writes into; empty if there is none. */
function nameOf({ checks, mutations }: Transaction): string {
  const check = rangeChecksOf(checks)
    .find(({ range }) => mutations.some(({ key }) => contains(range, key)));
  return check === undefined ? "" : JSON.stringify([check.range.start, check.range.end]);
}
