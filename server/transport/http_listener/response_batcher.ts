/**
 * Sends the synchronous responses of one event-loop iteration together.
 *
 * The runtime otherwise alternates between a handler and a socket write. Running the handlers back to back, and then
 * the writes, takes less CPU time. A client on its own would only gain latency, so batching stops when batches are
 * small, and is tried again periodically.
 *
 * @module
 */

const batchCountMin = 8;
/** Bounds the memory of a batch. Further responses of its iteration are sent at once. */
const batchCountMax = 256;
/** Responses that are sent at once after a small batch. */
const directCount = 64;

/** The response batches of one listener. */
export class ResponseBatcher {
  readonly #defer: (run: () => void) => void;
  #batch: (() => void)[] = [];
  /** Moving average of the batch size. */
  #meanCount = 0;
  #directCount = directCount;

  /** @param defer Runs a function once the pending events have been handled. */
  constructor(defer: (run: () => void) => void) {
    this.#defer = defer;
  }

  /** Returns the result of a handler, or a promise of it that resolves at the end of this iteration. */
  add(response: Response | Promise<Response>): Response | Promise<Response> {
    if (response instanceof Promise || this.#batch.length >= batchCountMax) return response;
    if (this.#directCount > 0) {
      this.#directCount--;
      return response;
    }
    if (this.#batch.length === 0) this.#defer(this.#flush);
    return new Promise((resolve) => this.#batch.push(() => resolve(response)));
  }

  readonly #flush = (): void => {
    const batch = this.#batch;
    this.#batch = [];
    this.#meanCount += (batch.length - this.#meanCount) / 4;
    if (this.#meanCount < batchCountMin) this.#directCount = directCount;
    for (const send of batch) send();
  };
}
