/**
 * Decides when a transaction runs again after a conflict, from the time that its requests take.
 *
 * @module
 */
import { host } from "../core/host.ts";
import { now } from "../core/time.ts";

/** The longest backoff, in attempts. Beyond it, the last contenders would wait for an idle key. */
const backoffFactorMax = 32;
/** Allows for a commit's sync, which the reads before it say nothing about. */
const requestMsMin = 10;
/** A slower request has probably waited for a failover, which the next one need not. */
const requestMsMax = 1_000;

/** The time that one transaction has for all its attempts. */
export class RetryBudget {
  readonly #endsAt: number;
  #attemptStartedAt = now();
  #backoffFactor = 1;
  /** Duration of the slowest of the recent requests. */
  #requestMs = 0;

  constructor(endsAt: number) {
    this.#endsAt = endsAt;
  }

  /** False if the deadline may cut a commit short, which would leave its outcome unknown. */
  get canCommit(): boolean {
    const isFirst = this.#backoffFactor === 1;
    return this.#endsAt - now() > (isFirst ? this.#requestMs : this.#commitMs);
  }

  get #commitMs(): number {
    return 2 * Math.max(requestMsMin, this.#requestMs);
  }

  /** Measures a request of the transaction. It calls `restart` to leave out a try that has failed. */
  async measure<Result>(request: (restart: () => void) => Promise<Result>): Promise<Result> {
    let startedAt = now();
    try {
      return await request(() => startedAt = now());
    } finally {
      const tookMs = Math.min(requestMsMax, now() - startedAt);
      this.#requestMs = Math.max(tookMs, this.#requestMs * 0.75);
    }
  }

  /** Ends an attempt. Returns the delay before the next one, or undefined if that could not commit. */
  backoffMs(): number | undefined {
    const spareMs = this.#endsAt - now() - this.#requestMs - this.#commitMs;
    if (spareMs <= 0) return undefined;
    // Attempts conflict when they overlap, so the delay scales with their duration, which load lengthens.
    const attemptMs = Math.max(1, now() - this.#attemptStartedAt);
    this.#backoffFactor = Math.min(backoffFactorMax, 2 * this.#backoffFactor);
    const delayMs = host.random() * Math.min(attemptMs * this.#backoffFactor, spareMs / 2);
    this.#attemptStartedAt = now() + delayMs;
    return delayMs;
  }
}
