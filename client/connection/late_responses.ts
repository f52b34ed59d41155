/**
 * Keeps the overdue attempts of a read open while the next ones run.
 *
 * Neither a timer nor a probe can tell a slow response from one that will never come: a probe may be just as slow, or
 * succeed on another connection. So a read moves on early, and accepts whichever result comes first.
 *
 * @module
 */

/** A response, and the base URL of its node. */
export interface Arrival {
  readonly url: string;
  readonly answer: Response;
}

/** A browser has only six connections to an origin. */
const overdueCountMax = 3;

/** The open attempts of one read. */
export class LateResponses {
  readonly #open = new Set<AbortController>();
  readonly #arrivals: (Arrival & { readonly attempt: AbortController })[] = [];
  #wake: (() => void) | undefined;

  /**
   * Makes an attempt, and returns its response or the result of an earlier one.
   *
   * @param signal Ends the wait, and the body of the returned response.
   */
  async race(
    url: string,
    send: (signal: AbortSignal) => Promise<Response>,
    signal: AbortSignal,
  ): Promise<Arrival> {
    signal.throwIfAborted();
    if (this.#arrivals.length === 0) {
      await new Promise<void>((resolve, reject) => {
        this.#wake = resolve;
        const attempt = new AbortController();
        this.#open.add(attempt);
        signal.addEventListener("abort", () => {
          reject(signal.reason);
          if (this.#open.size > overdueCountMax) this.#end(attempt);
        });
        send(attempt.signal).then((answer) => {
          const isWanted = !signal.aborted || isResult(answer);
          if (!isWanted || attempt.signal.aborted) return this.#end(attempt);
          this.#arrivals.push({ url, answer, attempt });
          this.#wake?.();
        }, (error) => {
          this.#open.delete(attempt);
          reject(error);
        });
      });
    }
    const [arrival] = this.#arrivals.splice(0, 1);
    this.#open.delete(arrival.attempt);
    signal.addEventListener("abort", () => arrival.attempt.abort(signal.reason));
    if (signal.aborted) arrival.attempt.abort(signal.reason);
    return arrival;
  }

  /** Aborts the attempts whose responses were not returned. */
  close(): void {
    for (const attempt of this.#open) this.#end(attempt);
  }

  #end(attempt: AbortController): void {
    this.#open.delete(attempt);
    attempt.abort();
  }
}

/** An overdue attempt has already counted as a failure, so another reason to retry adds nothing. */
function isResult({ status }: Response): boolean {
  return status < 500 && status !== 408 && status !== 429;
}
