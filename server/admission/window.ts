/**
 * The admission window of one workload: the cost that may be in flight, adapted to queueing delay.
 *
 * It works like delay-based TCP congestion control. The **base latency** is that of a nearly idle
 * workload, and anything above it is time spent in queues: the event loop, locks, the Raft log,
 * other nodes. After each **round**, about one request latency, the window grows if that delay is
 * below its target and shrinks otherwise. The latency is end to end, so a follower or an HTTP worker
 * backs off when the leader is the bottleneck.
 *
 * Cost is in units of one small request.
 *
 * @module
 */

/** Window of a workload that has been idle. A burst of this size is safe without any measurement. */
export const windowInitial = 128;
/** Smallest window. */
export const windowMin = 16;
const windowMax = 8_192;
/** Queueing delay that keeps batches full, and is far below the default deadline. */
const delayTargetMs = 100;
/**
 * Latency that counts as overload whatever the base is. Workloads that share a bottleneck take each
 * other's delay for base latency, and would outbid each other without it.
 */
const latencyMsMax = 500;
/** Heavy requests that may be in flight above that latency, as on a slow disk. */
const slowHeavyCount = 8;
const roundMsMin = 20;
/** One request with a very long deadline must not set the pace of all others. */
const sampleMsMax = 5_000;
const idleMs = 5_000;
/** Time without a completion after which the requests in flight count as blocked. */
const stallMs = 200;

/** An adaptive bound on the cost in flight. */
export class AdmissionWindow {
  /** Another request may start while `cost` is below it. */
  limit: number = windowInitial;
  /** Cost in flight. */
  cost = 0;
  /** Recent latency of admitted requests. It rises at once and falls slowly. */
  latencyMs = 0;
  readonly #isHeavy: boolean;
  #count = 0;
  #baseMs = 0;
  #progressAtMs = -Infinity;
  #round = newRound(-Infinity);

  /** @param isHeavy Set if a single request can keep a thread busy for a long time. */
  constructor(isHeavy: boolean) {
    this.#isHeavy = isHeavy;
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
    this.#progressAtMs = nowMs;
    round.sampleCount++;
    round.latencySumMs += Math.min(latencyMs, sampleMsMax);
    // A round lasts until the last adjustment has had an effect.
    const meanMs = round.latencySumMs / round.sampleCount;
    if (nowMs - round.startMs < Math.max(roundMsMin, meanMs, this.latencyMs / 2)) return;
    this.#adjust(meanMs);
    this.#round = newRound(nowMs);
  }

  /**
   * Widens a full window if nothing completes. Its requests then wait for something else than
   * capacity, such as a slow sync or a shard without a leader, and must not hold up the others.
   */
  widenIfStalled(nowMs: number): void {
    const waitMs = this.#isHeavy ? Math.max(stallMs, 2 * this.latencyMs) : stallMs;
    if (this.cost < this.limit || nowMs - this.#progressAtMs < waitMs) return;
    this.#progressAtMs = nowMs;
    this.limit = Math.min(windowMax, this.cost + (this.#isHeavy ? windowMin : windowInitial));
  }

  #adjust(meanMs: number): void {
    const { peakCost, peakCount } = this.#round;
    const requestCost = peakCost / peakCount;
    this.latencyMs = Math.max(meanMs, (this.latencyMs + meanMs) / 2);
    const isNearlyIdle = peakCount <= 2 || peakCost < windowMin + requestCost;
    if (isNearlyIdle || meanMs < this.#baseMs) this.#baseMs = meanMs;
    const allowanceMs = Math.max(delayTargetMs, this.#baseMs / 2);
    const isCapped = !this.#isHeavy || peakCount > slowHeavyCount;
    const targetMs = Math.min(this.#baseMs + allowanceMs, isCapped ? latencyMsMax : Infinity);
    const factor = Math.max(0.5, 1 + (targetMs - meanMs) / allowanceMs / 2);
    const limit = factor < 1
      ? factor * Math.min(this.limit, peakCost)
      // Only a window that was used is known to be safe.
      : Math.min(factor * Math.max(this.limit, requestCost), Math.max(windowInitial, 2 * peakCost));
    this.limit = Math.min(windowMax, Math.max(windowMin, limit));
  }
}

interface Round {
  readonly startMs: number;
  peakCost: number;
  peakCount: number;
  sampleCount: number;
  latencySumMs: number;
}

function newRound(startMs: number): Round {
  return { startMs, peakCost: 0, peakCount: 0, sampleCount: 0, latencySumMs: 0 };
}
