/**
 * The share of one event-loop iteration that new requests may take.
 *
 * The runtime hands over all requests that have arrived before it runs a timer or reads a peer's
 * message. New work therefore stops after a few milliseconds, and goes on in the next iteration.
 * Heartbeats, health checks and work already in flight run in between.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";

/** Time for queued requests in one iteration. */
export const budgetMs = 5;
/** The same for arriving ones. It outlasts a garbage collection, since queueing has its own cost. */
export const arrivalBudgetMs = 15;

/** Cost that starts before the time is measured, so that sparse requests do not each pay for a marker. */
const unmeasuredCost = 8;

/** Paces the start of requests. */
export class LoopBudget {
  readonly #clock: Clock;
  readonly #startNext: () => boolean;
  /** Time at which a marker was last deferred. While that is pending, the iteration has not ended. */
  #markedAtMs = -Infinity;
  #isMarked = false;
  #unmeasuredCost = 0;
  #isDraining = false;
  #stepCount = 1;

  /** @param startNext Starts one queued request. Returns false if none can start. */
  constructor(clock: Clock, startNext: () => boolean) {
    this.#clock = clock;
    this.#startNext = startNext;
  }

  /** Tells whether an arriving request may start in this iteration. */
  allows(nowMs: number, cost: number): boolean {
    // A marker for each request would cost a tenth of a get.
    if (nowMs - this.#markedAtMs < budgetMs) return true;
    if (this.#isMarked) return nowMs - this.#markedAtMs < arrivalBudgetMs;
    this.#unmeasuredCost += cost;
    if (this.#unmeasuredCost < unmeasuredCost) return true;
    this.#unmeasuredCost = 0;
    this.#isMarked = true;
    this.#markedAtMs = nowMs;
    this.#clock.defer(() => this.#isMarked = false);
    return true;
  }

  /** Starts queued requests over the next iterations, until none can start. */
  drain(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    let leftCount = this.#stepCount;
    let startedCount = 0;
    let endMs: number | undefined;
    // One callback for each request: its promises settle before the next, so the clock shows its work.
    const step = (): void => {
      const nowMs = this.#clock.monotonicMs();
      endMs ??= nowMs + budgetMs;
      const isLate = nowMs >= endMs;
      const hasStarted = !isLate && this.#startNext();
      if (hasStarted) startedCount++;
      if (--leftCount > 0) return;
      this.#isDraining = false;
      this.#stepCount = Math.ceil(1.5 * startedCount) + 8;
      if (isLate || hasStarted) this.drain();
    };
    for (let at = 0; at < this.#stepCount; at++) this.#clock.defer(step);
  }
}
