/**
 * Time slices for a request that reads again and again.
 *
 * A short read is answered without a turn of the event loop. So a loop of them would keep all other requests and
 * the heartbeats waiting until its deadline.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { RequestError } from "../wire/errors.ts";
import type { Exchange } from "./exchange.ts";

const sliceMsMax = 2;
/** Only a longer read checks for its client: the runtime creates the signal when it is first used. */
const longReadMs = 100;

/** Returns a function to await between two reads. It lets others run once a slice is used up. */
export function timeSlices(clock: Pick<Clock, "monotonicMs" | "yield">): () => Promise<void> {
  let startMs = clock.monotonicMs();
  return async () => {
    if (clock.monotonicMs() - startMs < sliceMsMax) return;
    await clock.yield();
    startMs = clock.monotonicMs();
  };
}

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
