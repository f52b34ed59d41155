/**
 * Limits the number of tasks that run at once.
 *
 * @module
 */

/** Runs tasks in the order of their arrival. */
export class Semaphore {
  #freeCount: number;
  readonly #waiting: { readonly count: number; start(): void }[] = [];

  constructor(countMax: number) {
    this.#freeCount = countMax;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Starts a task synchronously if a slot is free. @param count The slots that it takes, even if fewer are free. */
  async run<Result>(task: () => Promise<Result>, count = 1): Promise<Result> {
    if (this.#freeCount > 0) this.#freeCount -= count;
    else await new Promise<void>((start) => this.#waiting.push({ count, start }));
    try {
      return await task();
    } finally {
      this.#freeCount += count;
      for (let next; this.#freeCount > 0 && (next = this.#waiting.shift()) !== undefined;) {
        this.#freeCount -= next.count;
        next.start();
      }
    }
  }
}
