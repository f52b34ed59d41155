/**
 * Limits the retries of a write that may have been applied to the time for which the cluster remembers it.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { classifiedLike } from "../core/failures.ts";
import { elapsedMs, type Instant } from "../core/time.ts";

/** The cluster forgets an `Idempotency-Key` after twice as long. */
export const retryWindowMs = 300_000;

/**
 * Returns the time that is left for retries.
 *
 * @param since When the first attempt that may have had an effect was sent.
 * @throws {AnkyloError} the failure, with advice, if there is none.
 */
export function retryMsLeft(since: Instant, failure: AnkyloError): number {
  const leftMs = retryWindowMs - elapsedMs(since);
  if (leftMs > 0) return leftMs;
  const { code, message, problem, cause } = failure;
  const advice = code === "unknown"
    ? "check whether it was applied before you repeat it"
    : "repeat the call";
  const reason =
    "retries end after five minutes, before the cluster forgets the write's idempotency key";
  const error = new AnkyloError(code, `${message}; ${reason}: ${advice}`, problem, cause);
  throw classifiedLike(error, failure);
}
