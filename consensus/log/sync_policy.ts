/**
 * Decides whether a sync of the node log may block the thread.
 *
 * On a fast disk, the trip through the thread pool is a large part of a write's latency. Blocking saves it, but
 * delays all other work. It therefore needs a run of fast syncs that follow each other closely, with exactly one
 * request before each and none during it: a single client that writes back to back.
 *
 * A blocked thread sees no arrivals, so two clients that take turns would look like one. Some syncs therefore
 * remain asynchronous, as probes.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";

const runCountMin = 16;
const probeInterval = 32;
const fastSyncMsMax = 1;
/** After a longer gap between syncs, either a long job has run a time slice, or the client has little to gain. */
const gapMsMax = 2;
/** Only the syncs of small frames predict each other's duration. */
const frameSizeBytesMax = 16_384;
/** A sync this long suspends blocking for a multiple of its duration, because such stalls tend to recur. */
const stallMsMin = 20;
const stallFactor = 20;

/** Observes syncs that run one at a time. */
export class SyncPolicy {
  /** Returns the number of requests that have reached the thread, or undefined while it must not block. */
  countArrivals: () => number | undefined = () => undefined;
  readonly #clock: Pick<Clock, "monotonicMs">;
  #runCount = 0;
  /** Arrivals at the start of the last sync. */
  #arrivalCount: number | undefined;
  #startMs = 0;
  #endMs = -Infinity;
  #suspendedUntilMs = -Infinity;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Records the start of a frame's sync, and returns whether it may block. */
  start(sizeBytes: number): boolean {
    const previousCount = this.#arrivalCount;
    const count = this.#arrivalCount = this.countArrivals();
    if (count === undefined) return false;
    const nowMs = this.#startMs = this.#clock.monotonicMs();
    const continuesRun = count - 1 === previousCount && sizeBytes <= frameSizeBytesMax &&
      nowMs - this.#endMs <= gapMsMax && nowMs >= this.#suspendedUntilMs;
    this.#runCount = continuesRun ? this.#runCount + 1 : 0;
    return this.#runCount > runCountMin && this.#runCount % probeInterval !== 0;
  }

  finish(): void {
    if (this.#arrivalCount === undefined) return;
    const nowMs = this.#endMs = this.#clock.monotonicMs();
    const tookMs = nowMs - this.#startMs;
    if (tookMs > fastSyncMsMax || this.countArrivals() !== this.#arrivalCount) this.#runCount = 0;
    if (tookMs < stallMsMin) return;
    this.#suspendedUntilMs = Math.max(this.#suspendedUntilMs, nowMs + stallFactor * tookMs);
  }
}
