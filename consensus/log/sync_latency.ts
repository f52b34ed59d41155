/**
 * Sync latency of the node log.
 *
 * A busy event loop delivers the completion of a sync late, which must not look like a slow disk. A sync
 * therefore counts for no more than the timer ticks that ran while it was pending.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";

/** Sustained latency from which a disk is reported as slow. */
export const slowSyncMs = 200;
/** Age at which a measurement is discarded: an idle log cannot tell whether its disk has recovered. */
const syncLatencyExpiryMs = 30_000;

/** A single sync of this duration counts as sustained. */
const stalledSyncMs = 1_000;
/** A longer sync is expected to recur only once it has: the disk may have hung and recovered. */
const singleSyncMsMax = 2_000;
const tickMs = 50;

/** Measures syncs that run one at a time. */
export class SyncLatency {
  readonly #clock: Clock;
  /** Durations of the last three syncs, the newest first. */
  readonly #recentMs = [0, 0, 0];
  #startMs: number | undefined;
  #endMs = -Infinity;
  #tickCount = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Duration of the last completed sync. */
  get lastMs(): number {
    return this.#clock.monotonicMs() - this.#endMs > syncLatencyExpiryMs ? 0 : this.#recentMs[0];
  }

  /** Duration of the last sync, or of the pending one if that is longer. */
  get currentMs(): number {
    return Math.max(this.lastMs, (this.#tickCount - 1) * tickMs);
  }

  /** Expected duration of the next sync, for timeouts. */
  get expectedMs(): number {
    const previousMs = this.#recentMs[1];
    return Math.min(this.currentMs, Math.max(singleSyncMsMax, previousMs));
  }

  /** Latency in whole milliseconds, ignoring short outliers. */
  get sustainedMs(): number {
    const { currentMs } = this;
    if (currentMs >= stalledSyncMs) return Math.round(currentMs);
    return Math.round(Math.min(currentMs, ...this.#recentMs));
  }

  started(): void {
    this.#startMs = this.#clock.monotonicMs();
    this.#arm();
  }

  finished(): void {
    if (this.#startMs === undefined) return;
    this.#endMs = this.#clock.monotonicMs();
    this.#recentMs[2] = this.#recentMs[1];
    this.#recentMs[1] = this.#recentMs[0];
    this.#recentMs[0] = Math.min(this.#endMs - this.#startMs, (this.#tickCount + 1) * tickMs);
    this.#startMs = undefined;
    this.#tickCount = 0;
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** Consecutive syncs share a timer: one each would slow down a fast disk. */
  #arm(): void {
    this.#timer ??= this.#clock.setTimer(tickMs, () => {
      this.#timer = undefined;
      if (this.#startMs === undefined) return;
      this.#tickCount++;
      this.#arm();
    });
  }
}
