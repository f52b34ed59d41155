/**
 * Decides whether HTTP workers should serve.
 *
 * A request through a worker crosses threads twice, which more than doubles the latency of a get. That pays only while
 * the main thread is saturated by the requests of several connections.
 *
 * @module
 */
import type { DrainLimits, Traffic } from "../transport/http_listener/shared_listener.ts";
import { fullRatio } from "../telemetry/advice.ts";

/** The thresholds and times by which workers start and stop. */
export interface DemandLimits extends DrainLimits {
  /** The period of measurements. */
  readonly beatMs: number;
  /** Workers start when the main thread has been this occupied for `busyMs`. */
  readonly busyRatio: number;
  readonly busyMs: number;
  /**
   * They stop when all threads together have been less occupied for `calmMs`. That sum includes the cost of crossing
   * threads, so the main thread alone is then further from saturation.
   */
  readonly calmRatio: number;
  readonly calmMs: number;
  /** With less traffic, workers could not take a useful part of the load. */
  readonly connectionCountMin: number;
  readonly requestsPerSecondMin: number;
}

export const demandLimits: DemandLimits = {
  beatMs: 500,
  busyRatio: fullRatio,
  busyMs: 2_000,
  calmRatio: 0.6,
  calmMs: 3_000,
  connectionCountMin: 4,
  requestsPerSecondMin: 50,
  drainMsMin: 10_000,
  quietMs: 2_000,
};

/** What a thread that serves HTTP has done in one period. */
export interface ThreadSample extends Traffic {
  readonly durationMs: number;
  /** The time in which it ran, or waited to run. */
  readonly occupiedMs: number;
}

/** The decision, with hysteresis. */
export class WorkerDemand {
  isWanted = false;
  /** How long the load has contradicted the decision. */
  #contraryMs = 0;

  /** Takes the samples of one period. */
  update(main: ThreadSample, workers: readonly ThreadSample[]): void {
    const limits = demandLimits;
    const sum = (of: (sample: ThreadSample) => number): number =>
      workers.reduce((total, sample) => total + of(sample), of(main));
    const hasTraffic = sum(({ connectionCount }) => connectionCount) >= limits.connectionCountMin &&
      sum(requestsPerSecond) >= limits.requestsPerSecondMin;
    const wouldHelp = hasTraffic &&
      (this.isWanted ? sum(occupancy) >= limits.calmRatio : occupancy(main) >= limits.busyRatio);
    // One long pause of the process is no lasting load.
    const countedMs = Math.min(main.durationMs, 2 * limits.beatMs);
    this.#contraryMs = wouldHelp === this.isWanted ? 0 : this.#contraryMs + countedMs;
    if (this.#contraryMs < (this.isWanted ? limits.calmMs : limits.busyMs)) return;
    this.isWanted = wouldHelp;
    this.#contraryMs = 0;
  }
}

/** Returns a function that samples the calling thread since its previous call. */
export function threadSampler(
  listener: { takeTraffic(): Traffic },
  meter: { cpuTimes(): { readonly thread: number; readonly wait: number } },
  clock: { monotonicMs(): number },
): () => ThreadSample {
  const read = (): readonly [number, number] => {
    const { thread, wait } = meter.cpuTimes();
    return [clock.monotonicMs(), 1_000 * (thread + wait)];
  };
  let last = read();
  return () => {
    const before = last;
    last = read();
    const durationMs = Math.max(1, last[0] - before[0]);
    return { ...listener.takeTraffic(), durationMs, occupiedMs: last[1] - before[1] };
  };
}

function occupancy({ occupiedMs, durationMs }: ThreadSample): number {
  return occupiedMs / durationMs;
}

function requestsPerSecond({ requestCount, durationMs }: ThreadSample): number {
  return 1_000 * requestCount / durationMs;
}
