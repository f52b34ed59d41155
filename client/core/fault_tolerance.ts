/**
 * The one rule by which workers, renewals, lock waiters and watches continue after a failed request.
 *
 * @module
 */
import { failureOf } from "./failures.ts";
import { now } from "./time.ts";

/** Follows the requests of one long-running activity. */
export class FaultTolerance {
  readonly #timeoutMs: number;
  readonly #now: () => number;
  /** When the current series of refusals began. */
  #refusedSince: number | undefined;

  constructor(timeoutMs: number, monotonicMs: () => number = now) {
    this.#timeoutMs = timeoutMs;
    this.#now = monotonicMs;
  }

  /** Notes a request that has succeeded. */
  reset(): void {
    this.#refusedSince = undefined;
  }

  /** Notes a failure. Returns false for a request's result, and once access has been refused for the whole timeout. */
  tolerates(error: unknown): boolean {
    const { remedy } = failureOf(error);
    if (remedy === "access") {
      this.#refusedSince ??= this.#now();
      return this.#now() - this.#refusedSince <= this.#timeoutMs;
    }
    this.reset();
    return remedy !== "none";
  }
}
