/**
 * `requestsPerSecond`: a bucket for each token that has a rate, on each node.
 *
 * A bucket holds the operations of one second. A request with more than that needs a full bucket, and leaves a debt.
 * A token also takes from the buckets of its makers up to its tenant.
 *
 * A bucket is one number: the time at which it is full again. So a full one needs no entry. Each limit of a token has
 * its own bucket, because a debt at the previous rate would delay the effect of a higher one.
 *
 * Source: the generic cell rate algorithm (ITU-T I.371).
 *
 * @module
 */
import { type MadeToken, ratesOf } from "../../node/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Buckets } from "../context/commons.ts";
import type { RequestCounts } from "../../telemetry/request_counts.ts";

const burstMs = 1_000;
/** Sums of fractions are not exact. */
const roundingMs = 0.001;
const sweepCountMin = 1_024;

type TokenBuckets = readonly (readonly [name: string, perSecond: number])[];

const knownBuckets = new WeakMap<MadeToken, TokenBuckets>();

/** Tells whether a rate limit binds a token. */
export function isLimited(token: MadeToken | undefined): token is MadeToken {
  return (token?.requestsPerSecond ?? token?.makerRates) !== undefined;
}

/** Returns the buckets from which a token takes. */
export function bucketsOf(token: MadeToken): TokenBuckets {
  return knownBuckets.getOrInsertComputed(token, namedBuckets);
}

function namedBuckets(token: MadeToken): TokenBuckets {
  return ratesOf(token).map(([id, perSecond]) => [`${id} ${perSecond}`, perSecond]);
}

/** The buckets of one node. */
export class Rates {
  readonly #counts: RequestCounts | undefined;
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** By the names of buckets. */
  readonly #fullAtMs = new Map<string, number>();
  readonly #shared: Buckets | undefined;
  #sweepCount = sweepCountMin;

  constructor(clock: Pick<Clock, "monotonicMs">, shared?: Buckets, counts?: RequestCounts) {
    this.#counts = counts;
    this.#clock = clock;
    this.#shared = shared;
  }

  /**
   * Takes the operations of a request from all buckets of a token, or from none.
   *
   * @param options.takenCount Those of them that were taken before.
   * @throws {RequestError} `overloaded` with `limit` and `retryAfter`.
   */
  take(token: MadeToken, { count = 1, takenCount = 0 } = {}): void {
    const rates = bucketsOf(token);
    const nowMs = this.#clock.monotonicMs();
    let waitMs = roundingMs;
    let limit: number | undefined;
    for (const [id, perSecond] of rates) {
      const fillMs = this.#fillMs(id, nowMs);
      const lackMs = fillMs + (Math.min(count, perSecond) - takenCount) * burstMs / perSecond -
        burstMs;
      if (lackMs <= roundingMs) continue;
      // A repeat pays for all its operations.
      const againMs = lackMs + takenCount * burstMs / perSecond;
      if (againMs > waitMs) [waitMs, limit] = [againMs, perSecond];
    }
    if (limit !== undefined) {
      if (this.#counts !== undefined) this.#counts.http.rateRefusedCount++;
      const message = `Rate limit exceeded: the token is limited to ${limit} operations per second`;
      throw new RequestError("overloaded", message, {
        limit,
        retryAfter: Math.ceil(waitMs / 1_000),
      });
    }
    this.charge(token, count - takenCount, nowMs);
  }

  /** Takes operations from all buckets of a token, even if that leaves a debt. */
  charge(token: MadeToken, count: number, nowMs = this.#clock.monotonicMs()): void {
    for (const [id, perSecond] of bucketsOf(token)) {
      const takenMs = count * burstMs / perSecond;
      const fullAtMs = nowMs + this.#fillMs(id, nowMs) + takenMs;
      if (this.#shared?.set(id, fullAtMs) !== true) this.#fullAtMs.set(id, fullAtMs);
    }
    if (this.#fullAtMs.size < this.#sweepCount) return;
    for (const [id, atMs] of this.#fullAtMs) if (atMs <= nowMs) this.#fullAtMs.delete(id);
    this.#sweepCount = Math.max(sweepCountMin, 2 * this.#fullAtMs.size);
  }

  /** Tells whether a token has taken more than one of its buckets holds. */
  isInDebt(token: MadeToken): boolean {
    const nowMs = this.#clock.monotonicMs();
    return bucketsOf(token).some(([id]) => this.#fillMs(id, nowMs) > burstMs + roundingMs);
  }

  /** Returns the time until a bucket is full. */
  #fillMs(id: string, nowMs: number): number {
    return Math.max(0, (this.#shared?.get(id) ?? this.#fullAtMs.get(id) ?? 0) - nowMs);
  }
}
