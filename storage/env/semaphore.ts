/**
 * Limits the number of tasks that run at once.
 *
 * @module
 */

/** Runs tasks in the order of their arrival. */
export class Semaphore {
  #freeCount: number;
  readonly #waiting: (() => void)[] = [];

  constructor(countMax: number) {
    this.#freeCount = countMax;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Starts a task synchronously if a slot is free. */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#freeCount > 0) this.#freeCount--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#freeCount++;
      else next();
    }
  }
}
