/**
 * Tells the reset of an HTTP/2 stream from the end of its body.
 *
 * `Deno.serve` reports both as the end. Without a declared length, only the request's signal differs, and it aborts
 * later: the runtime completes at most 128 operations between two polls of its sockets.
 *
 * @module
 */
import { nextSocketPoll } from "../../storage/env/mod.ts";

/** Both have a safety factor of two. */
const pollCountMin = 4;
const requestsPerPoll = 64;

/**
 * Tells whether a body that has just ended was cut short.
 *
 * @param signal Must have been taken from the request before its body was read. Otherwise it may never abort.
 * @param requestCount The requests in progress on this thread, whose operations may complete first.
 */
export async function wasReset(signal: AbortSignal, requestCount: number): Promise<boolean> {
  const pollCount = pollCountMin + Math.floor(requestCount / requestsPerPoll);
  for (let count = 0; count < pollCount && !signal.aborted; count++) await nextSocketPoll();
  return signal.aborted;
}
