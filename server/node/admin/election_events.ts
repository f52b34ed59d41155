/**
 * Limits the leader changes that a node records as cluster events. The history keeps 1,000 events, so one restart
 * with many shards would evict all others, including the operator's transfer that keeps leaders in place.
 * Every event is also replicated to all members, so they share one budget.
 *
 * @module
 */

const countMax = 64;
const clusterCountMax = 256;
const windowMs = 60_000;

export class ElectionEventLimit {
  #windowEndMs = -Infinity;
  #count = 0;

  /** Returns whether another event may be recorded. */
  take(nowMs: number, memberCount: number): boolean {
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + windowMs;
      this.#count = 0;
    }
    return ++this.#count <= Math.min(countMax, Math.ceil(clusterCountMax / memberCount));
  }
}
