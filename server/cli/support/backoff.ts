/**
 * Delays between the retries of a command: exponential, with jitter.
 *
 * @module
 */
import { CliError } from "./cli_error.ts";

const delayMsMin = 100;
const delayMsMax = 5_000;
const retryAfterSecondsMax = 3_600;

/** Returns the delay after some consecutive failures, on top of the server's `Retry-After`. */
export function backoffMs(failureCount: number, retryAfterSeconds = 0): number {
  const boundMs = Math.min(delayMsMax, delayMsMin * 2 ** (failureCount - 1));
  return 1_000 * Math.min(retryAfterSeconds, retryAfterSecondsMax) +
    boundMs * (1 + Math.random()) / 2;
}

/** Returns the `Retry-After` of a 429 in seconds, or 0 if it has none; undefined for any other error. */
export function retryAfterOf(error: unknown): number | undefined {
  if (!(error instanceof CliError)) return undefined;
  const problem = error.cause as { status?: number; retryAfter?: number } | undefined;
  return problem?.status === 429 ? problem.retryAfter ?? 0 : undefined;
}
