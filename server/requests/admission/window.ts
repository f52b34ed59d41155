/**
 * The admission window of one workload: the cost that may be in flight, adapted to queueing delay.
 *
 * It works like delay-based TCP congestion control. The **base latency** is that of a nearly idle
 * workload, and anything above it is time spent in queues: the event loop, locks, the Raft log,
 * other nodes. After each **round**, about one request latency, the window grows if that delay is
 * below its target and shrinks otherwise. The latency is end to end, so a follower or an HTTP worker
 * backs off when the leader is the bottleneck.
 *
 * A round takes the geometric mean, so that a few long queries or one slow shard do not close the
 * window for all others.
 *
 * Cost is in units of one small request.
 *
 * @module
 */

/** Window of a workload that has been idle. A burst of this size is safe without any measurement. */
export const windowInitial = 64;
/** Smallest window. */
export const windowMin = 16;
const windowMax = 8_192;
/** Queueing delay that keeps batches full, and is far below the default deadline. */
const delayTargetMs = 100;
/** The same for large bodies. Each takes several milliseconds, so batches need longer to fill. */
const bulkDelayTargetMs = 150;
/** Bounds that differ between small requests and heavy ones. */
interface Bounds {
  /**
   * Latency that counts as overload whatever the base is. Workloads that share a bottleneck take each
   * other's delay for base latency, and would outbid each other without it.
   */
  readonly latencyMsMax: number;
  /** Requests that may be in flight above that latency, as on a slow disk. */
  readonly slowCount: number;
}

const light: Bounds = {
  latencyMsMax: 1_000,
  slowCount: 64,
};
const heavy: Bounds = {
  latencyMsMax: 500,
  slowCount: 16,
};
const roundMsMin = 20;
/** One request with a very long deadline must not set the pace of all others. */
const sampleMsMax = 5_000;
const idleMs = 5_000;
/** Least time without a completion after which the requests in flight count as blocked. */
const stallMsMin = 200;
const stallMsMax = 500;
/** Time for which a stall explains the requests that remain in flight. It covers two default timeouts. */
const blockedMs = 10_000;
/** Time for which a request that came close to its deadline makes the window cautious. */
const lateMs = 20_000;

/** An adaptive bound on the cost in flight. */
export class AdmissionWindow {
  /** Another request may start while `cost` is below it. */
  limit: number = windowInitial;
  /** Cost in flight. */
  cost = 0;
  /** Recent latency of admitted requests. It rises at once and falls slowly. */
  latencyMs = 0;
  readonly #bounds: Bounds;
  readonly #delayTargetMs: number;
  #count = 0;
  #baseMs = 0;
  #serviceMs = 0;
  /** The round with which the window began to shrink. */
  #shrunkFrom: { readonly peakCost: number; readonly meanMs: number } | undefined;
  /** Set if shrinking has not lowered the latency. */
  #isSlow = false;
  #lateAtMs = -Infinity;
  /** Bound of the window after a late request. */
  #ceiling = windowMax;
  /** Set from a failure until the next success. */
  #isFailing = false;
  #previousPeakCost = Infinity;
  #progressAtMs = -Infinity;
  #stalledAtMs = -Infinity;
  #round = newRound(-Infinity);

  /**
   * @param isHeavy Set if a single request can keep a thread busy for a long time.
   * @param isBulk Set if its requests have large bodies.
   */
  constructor(isHeavy: boolean, isBulk: boolean = false) {
    this.#delayTargetMs = isBulk ? bulkDelayTargetMs : delayTargetMs;
    this.#bounds = isHeavy ? heavy : light;
  }

  /** Estimates the time in which so many more requests can start, by Little's law. */
  drainMs(count: number): number {
    return count * this.#serviceMs;
  }

  /** Counts a request that starts. */
  start(cost: number, nowMs: number): void {
    if (this.#count++ === 0) {
      if (nowMs - this.#progressAtMs > idleMs) {
        this.limit = windowInitial;
        this.#round = newRound(nowMs);
      }
      this.#progressAtMs = nowMs;
    }
    this.cost += cost;
  }

  /** Counts a request that ends. @param latencyMs Undefined if it says nothing about load. */
  end(cost: number, nowMs: number, latencyMs: number | undefined): void {
    const round = this.#round;
    if (this.cost > round.peakCost) round.peakCost = this.cost;
    if (this.#count > round.peakCount) round.peakCount = this.#count;
    this.cost = --this.#count === 0 ? 0 : this.cost - cost;
    if (latencyMs === undefined) return;
    this.#isFailing = false;
    this.#progressAtMs = nowMs;
    round.sampleCount++;
    if (latencyMs > 1) round.logLatencySum += Math.log(Math.min(latencyMs, sampleMsMax));
    if (nowMs - round.startMs < roundMsMin) return;
    // A round lasts until the last adjustment has had an effect.
    const meanMs = Math.exp(round.logLatencySum / round.sampleCount);
    if (nowMs - round.startMs < Math.max(meanMs, this.latencyMs / 2)) return;
    this.#adjust(meanMs, nowMs);
    this.#round = newRound(nowMs);
  }

  /** Notes a request that used much of its timeout. Many fast ones can hide a queue, as on a hot key. */
  noteLate(nowMs: number, latencyMs: number): void {
    // It started before the last reaction.
    if (nowMs - latencyMs < this.#lateAtMs) return;
    this.#lateAtMs = nowMs;
    this.#ceiling = Math.max(2 * windowInitial, this.cost / 2);
  }

  /** Counts a request that timed out or found its shard unavailable. No other takes its place. */
  fail(cost: number, nowMs: number): void {
    this.end(cost, nowMs, undefined);
    this.#isFailing = true;
    this.limit = Math.max(windowMin, this.limit - cost);
  }

  /**
   * Widens a full window if nothing completes. Its requests then wait for something else than
   * capacity, such as a slow sync or a shard without a leader, and must not hold up the others.
   */
  widenIfStalled(nowMs: number): void {
    // Heavy requests may be what keeps each other from completing.
    const isPatient = this.#bounds === heavy && nowMs - this.#lateAtMs < lateMs;
    const waitMs = Math.min(isPatient ? Infinity : stallMsMax, stallMsMin + 2 * this.latencyMs);
    if (this.cost < this.limit || nowMs - this.#progressAtMs < waitMs) return;
    this.#progressAtMs = this.#stalledAtMs = nowMs;
    // After a timeout it only probes: the blocked requests may be the overload themselves.
    const isCautious = this.#bounds === heavy || this.#isFailing;
    const step = isCautious ? windowMin : Math.max(windowInitial, this.cost / 2);
    this.limit = Math.min(windowMax, this.cost + step);
  }

  #adjust(meanMs: number, nowMs: number): void {
    const { peakCost, peakCount, sampleCount, startMs } = this.#round;
    const requestCost = peakCost / peakCount;
    this.latencyMs = Math.max(meanMs, (this.latencyMs + meanMs) / 2);
    this.#serviceMs += (meanMs / peakCount - this.#serviceMs) / 4;
    const isNearlyIdle = peakCount <= 2 || peakCost < windowMin + requestCost;
    if (isNearlyIdle || meanMs < this.#baseMs) this.#baseMs = meanMs;
    const shrunkFrom = this.#shrunkFrom;
    const isLate = nowMs - this.#lateAtMs < lateMs;
    if (isLate) this.#isSlow = false;
    else if (shrunkFrom !== undefined && peakCost <= 0.6 * shrunkFrom.peakCost) {
      // If much less load has the same latency, that is not queueing delay.
      this.#isSlow = Math.abs(meanMs / shrunkFrom.meanMs - 1) < 0.15;
      if (this.#isSlow) this.#baseMs = meanMs;
      this.#shrunkFrom = undefined;
    }
    const allowanceMs = Math.max(this.#delayTargetMs, this.#baseMs / 2);
    const { slowCount, latencyMsMax } = this.#bounds;
    const isCapped = peakCount > slowCount && !this.#isSlow;
    const targetMs = Math.min(this.#baseMs + allowanceMs, isCapped ? latencyMsMax : Infinity);
    const factor = Math.max(0.5, 1 + (targetMs - meanMs) / allowanceMs / 2);
    this.#shrunkFrom = factor < 1 ? this.#shrunkFrom ?? { peakCost, meanMs } : undefined;
    // Only a window that was used is known to be safe, and the latest peak has not been measured yet.
    const safeCost = Math.max(windowInitial, 2 * Math.min(peakCost, this.#previousPeakCost));
    this.#previousPeakCost = peakCost;
    // Requests that wait in a queue are no samples yet, but the rate of completions shows how long they will take.
    const drainedCost = requestCost * sampleCount * latencyMsMax / (nowMs - startMs);
    // A queue keeps completing requests when the window is full. Those that wait for an unavailable shard do not.
    const mayBeQueued = isCapped && nowMs - this.#stalledAtMs >= blockedMs;
    const grownCostMax = Math.min(
      safeCost,
      mayBeQueued ? Math.max(this.limit, drainedCost) : Infinity,
    );
    const limit = factor < 1
      ? factor * Math.min(this.limit, peakCost)
      : Math.min(factor * Math.max(this.limit, requestCost), grownCostMax);
    // The ceiling rises slowly enough for the next late request to come before the first timeout.
    const ceiling = this.#ceiling * 2 ** ((nowMs - this.#lateAtMs) / lateMs);
    this.limit = Math.min(windowMax, ceiling, Math.max(windowMin, limit));
  }
}

interface Round {
  readonly startMs: number;
  peakCost: number;
  peakCount: number;
  sampleCount: number;
  logLatencySum: number;
}

function newRound(startMs: number): Round {
  return { startMs, peakCost: 0, peakCount: 0, sampleCount: 0, logLatencySum: 0 };
}
