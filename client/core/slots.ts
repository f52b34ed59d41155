/**
 * A semaphore for requests.
 *
 * @module
 */

/** Grants a fixed number of slots in order of arrival. */
export class Slots {
  readonly #waiting = new Set<() => void>();
  /** It follows additions and deletions. A new iterator would step over all deleted entries again. */
  readonly #oldest = this.#waiting.values();
  #freeCount: number;

  constructor(count: number) {
    this.#freeCount = count;
  }

  /** Takes a slot if one is free. */
  tryAcquire(): boolean {
    if (this.#freeCount === 0) return false;
    this.#freeCount--;
    return true;
  }

  /** After `tryAcquire` has failed, calls `onAcquired` with a slot. Returns a function that leaves the queue. */
  enqueue(onAcquired: () => void): () => void {
    this.#waiting.add(onAcquired);
    return () => this.#waiting.delete(onAcquired);
  }

  release(): void {
    if (this.#waiting.size === 0) return void this.#freeCount++;
    const next = this.#oldest.next().value as () => void;
    this.#waiting.delete(next);
    next();
  }
}
