/**
 * The throughput of a larger machine, computed from the costs on this one. Nothing here is measured.
 *
 * It assumes cores as fast as these, clients on other machines, keys that spread evenly, and costs that stay as they
 * are. Each thread has a core, and the rest of the process takes the time that is left.
 *
 * @module
 */

/** CPU time for a request, in µs. */
export interface Costs {
  readonly frontMicros: number;
  /** Of the only data thread, and of each among several, where versions come from the oracle. */
  readonly soleMicros: number;
  readonly sharedMicros: number;
  /** Further time of the thread that leads the meta group, for each request of any thread. */
  readonly oracleMicros: number;
  /** Garbage collectors, compactions and system calls in other threads. */
  readonly restMicros: number;
  /** Duration of a sync; 0 if requests wait for none. */
  readonly syncMs: number;
}

/** A split of the cores, and its throughput. */
export interface Forecast {
  readonly frontCount: number;
  readonly dataThreadCount: number;
  readonly perSecond: number;
  readonly firstFull: string;
}

/** Requests in flight. A sync takes all that wait, so the disk only limits a given number of clients. */
export const connectionsPerCore = 64;

/** Returns the best split; of equally good ones, that with the fewest data threads and fronts. */
export function forecast(costs: Costs, coreCount: number): Forecast {
  let best = { frontCount: 0, dataThreadCount: 0, perSecond: 0, firstFull: "" };
  for (let dataThreadCount = 1; dataThreadCount < coreCount; dataThreadCount++) {
    const data = dataThreadCount === 1 ? costs.soleMicros : costs.sharedMicros;
    const oracle = dataThreadCount === 1 ? 0 : costs.oracleMicros;
    const part = data / dataThreadCount;
    for (let frontCount = 1; frontCount + dataThreadCount <= coreCount; frontCount++) {
      const limits: [string, number][] = [
        ["a front", 1e6 * frontCount / costs.frontMicros],
        [oracle > part ? "the oracle" : "a data thread", 1e6 / (part + oracle)],
        ["all cores", 1e6 * coreCount / (costs.frontMicros + data + oracle + costs.restMicros)],
        // A put waits for the sync under way, and then for its own.
        ["the syncs of the disk", 1e3 * connectionsPerCore * coreCount / (2 * costs.syncMs)],
      ];
      const [[firstFull, perSecond]] = limits.sort((left, right) => left[1] - right[1]);
      if (perSecond > best.perSecond) best = { frontCount, dataThreadCount, perSecond, firstFull };
    }
  }
  return best;
}
