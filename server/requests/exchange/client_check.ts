/**
 * Ends a long read whose client has disconnected.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "./exchange.ts";

/** Only a longer read checks for its client: the runtime creates the signal when it is first used. */
const longReadMs = 100;

/** Returns a function for the pauses of a long read. It throws once the client has disconnected. */
export function clientCheck({ request, startedAtMs, context }: Exchange): () => void {
  return () => {
    if (context.clock.monotonicMs() - startedAtMs < longReadMs || !request.signal.aborted) return;
    throw new RequestError(
      "request_timeout",
      "Cannot continue the read: the client has disconnected",
    );
  };
}
