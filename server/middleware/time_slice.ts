/**
 * Time slices for a request that reads again and again.
 *
 * A short read is answered without a turn of the event loop. So a loop of them would keep all other requests and
 * the heartbeats waiting until its deadline.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";

const sliceMsMax = 2;

/** Returns a function to await between two reads. It lets others run once a slice is used up. */
export function timeSlices(clock: Pick<Clock, "monotonicMs" | "yield">): () => Promise<void> {
  let startMs = clock.monotonicMs();
  return async () => {
    if (clock.monotonicMs() - startMs < sliceMsMax) return;
    await clock.yield();
    startMs = clock.monotonicMs();
  };
}
