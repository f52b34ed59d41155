/**
 * Keeps a lookup behind the earlier writes of its key. The client orders gets that way, but a lookup without the value
 * is a list.
 *
 * @module
 */

/** The latest unfinished write of each key. */
export class PendingWrites {
  readonly #writes = new Map<string, Promise<void>>();

  /** Records a write until it ends, and returns it. */
  track<Result>(key: string, write: Promise<Result>): Promise<Result> {
    const forget = () => {
      if (this.#writes.get(key) === ended) this.#writes.delete(key);
    };
    const ended: Promise<void> = write.then(forget, forget);
    this.#writes.set(key, ended);
    return write;
  }

  /** Waits for the writes of a key that have begun, whether or not they succeed. */
  async settled(key: string): Promise<void> {
    await this.#writes.get(key);
  }
}
