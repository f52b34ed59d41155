/**
 * An open-loop load: requests are due at fixed intervals, whether or not earlier ones have a response.
 *
 * Latency counts from the time at which a request was due. A stall of the server or of the generator
 * therefore shows in every request that it delays.
 *
 * @module
 */

/** Options of {@linkcode runOpenLoop}. */
export interface OpenLoopOptions {
  readonly requestCount: number;
  readonly perSecond: number;
  /** A request fails if this many are unanswered when it is due. */
  readonly inFlightCountMax: number;
  /** How long to wait for responses after the last request. */
  readonly drainMs: number;
  readonly clock: { nowMs(): number; tick(): Promise<unknown> };
  /** Sends a request, and resolves with whether it succeeded. */
  send(index: number): Promise<boolean>;
}

/** Figures by request index. */
export interface OpenLoopResult {
  /** NaN for a request that failed or has no response. */
  readonly latenciesMs: Float64Array;
  /** How late the generator sent each request. This is part of the latency. */
  readonly sendDelaysMs: Float64Array;
}

/** Runs the load. Its arrays are allocated in advance, so that garbage collections stay short. */
export async function runOpenLoop(options: OpenLoopOptions): Promise<OpenLoopResult> {
  const { requestCount, perSecond, inFlightCountMax, drainMs, clock, send } = options;
  const latenciesMs = new Float64Array(requestCount).fill(NaN);
  const sendDelaysMs = new Float64Array(requestCount);
  const startMs = clock.nowMs();
  const dueMs = (index: number): number => startMs + index * 1_000 / perSecond;
  let nextIndex = 0;
  let inFlightCount = 0;

  const finish = (index: number, isSuccess: boolean): void => {
    inFlightCount--;
    if (isSuccess) latenciesMs[index] = clock.nowMs() - dueMs(index);
    // Timers have a resolution of a millisecond, so responses also drive the schedule.
    sendDue();
  };
  const sendDue = (): void => {
    while (nextIndex < requestCount && dueMs(nextIndex) <= clock.nowMs()) {
      const index = nextIndex++;
      sendDelaysMs[index] = clock.nowMs() - dueMs(index);
      if (inFlightCount >= inFlightCountMax) continue;
      inFlightCount++;
      send(index).then((isSuccess) => finish(index, isSuccess), () => finish(index, false));
    }
  };

  for (sendDue(); nextIndex < requestCount; sendDue()) await clock.tick();
  const endMs = clock.nowMs() + drainMs;
  while (inFlightCount > 0 && clock.nowMs() < endMs) await clock.tick();
  // A copy, which late responses do not change.
  return { latenciesMs: latenciesMs.slice(), sendDelaysMs };
}
