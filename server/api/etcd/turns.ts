/**
 * Queues in which requests that compete for something take turns.
 *
 * A turn only prevents wasted work, and no result depends on it. It therefore ends by itself, so that a request that is
 * stuck elsewhere does not block its queue.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";

/** Queues by name. */
export class Turns {
  readonly #clock: Clock;
  readonly #turnMsMax: number;
  /** The requests behind each running turn, oldest first. */
  readonly #queues = new Map<string, Set<() => void>>();

  constructor(clock: Clock, turnMsMax = 1_000) {
    this.#clock = clock;
    this.#turnMsMax = turnMsMax;
  }

  /** Returns the number of requests in a queue, including the one whose turn it is. */
  lengthOf(name: string): number {
    return (this.#queues.get(name)?.size ?? -1) + 1;
  }

  /** Waits for a turn, which lasts until disposal. Resolves to undefined at the deadline. */
  take(name: string, deadlineMs: number): Promise<Disposable | undefined> {
    const queue = this.#queues.get(name);
    if (queue === undefined) {
      this.#queues.set(name, new Set());
      return Promise.resolve(this.#begin(name));
    }
    return new Promise((resolve) => {
      const timer = this.#clock.setTimer(
        Math.max(0, deadlineMs - this.#clock.monotonicMs()),
        () => {
          queue.delete(begin);
          resolve(undefined);
        },
      );
      const begin = (): void => {
        timer.cancel();
        queue.delete(begin);
        resolve(this.#begin(name));
      };
      queue.add(begin);
    });
  }

  #begin(name: string): Disposable {
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      const [next] = this.#queues.get(name) ?? [];
      if (next === undefined) this.#queues.delete(name);
      else next();
    };
    const timer = this.#clock.setTimer(this.#turnMsMax, end);
    return { [Symbol.dispose]: end };
  }
}
