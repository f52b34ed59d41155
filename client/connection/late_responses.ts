/**
 * Keeps the overdue attempts of a read open while the next ones run.
 *
 * Neither a timer nor a probe can tell a slow response from one that will never come: a probe may be just as slow, or
 * succeed on another connection. So a read moves on early, and accepts whichever result comes first.
 *
 * @module
 */
import type { Exchange, Reply } from "../http/transport.ts";

/** A response, and the base URL of its node. */
export interface Arrival {
  readonly url: string;
  readonly exchange: Exchange;
  readonly reply: Reply;
}

/** A browser has only six connections to an origin. */
const overdueCountMax = 3;

/** The open attempts of one read. */
export class LateResponses {
  readonly #open = new Set<Exchange>();
  /** Those of them that have had no response within their time. */
  readonly #silent = new Set<Exchange>();
  readonly #arrivals: Arrival[] = [];
  #wake: (() => void) | undefined;

  /**
   * Makes an attempt, and returns its response or the result of an earlier one.
   *
   * @param signal Ends the wait, but not the attempt.
   */
  async race(url: string, send: () => Exchange, signal: AbortSignal): Promise<Arrival> {
    signal.throwIfAborted();
    if (this.#arrivals.length === 0) {
      await new Promise<void>((resolve, reject) => {
        this.#wake = resolve;
        const exchange = send();
        const onOverdue = (): void => {
          reject(signal.reason);
          this.#silent.add(exchange);
          if (this.#open.size > overdueCountMax) this.#end(exchange);
        };
        this.#open.add(exchange);
        signal.addEventListener("abort", onOverdue);
        exchange.reply.then((reply) => {
          signal.removeEventListener("abort", onOverdue);
          this.#silent.delete(exchange);
          const isWanted = this.#open.has(exchange) && (!signal.aborted || isResult(reply));
          if (!isWanted) return this.#end(exchange);
          this.#arrivals.push({ url, exchange, reply });
          this.#wake?.();
        }, (error) => {
          this.#open.delete(exchange);
          reject(error);
        });
      });
    }
    const [arrival] = this.#arrivals.splice(0, 1);
    this.#open.delete(arrival.exchange);
    return arrival;
  }

  /** Aborts the attempts whose responses were not returned. */
  close(): void {
    for (const exchange of this.#open) this.#end(exchange);
  }

  #end(exchange: Exchange): void {
    const reason = new DOMException("The response is no longer needed", "AbortError");
    this.#open.delete(exchange);
    if (this.#silent.delete(exchange)) exchange.abandon(reason);
    else exchange.abort(reason);
  }
}

/** An overdue attempt has already counted as a failure, so another reason to retry adds nothing. */
function isResult({ status }: Reply): boolean {
  return status < 500 && status !== 408 && status !== 429;
}
