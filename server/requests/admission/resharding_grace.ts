/**
 * Extends the default timeout of requests while shards are split, merged or moved.
 *
 * A copy takes up to two thirds of the write capacity, so the same clients wait three times as long. Giving that
 * capacity back would keep the copy from finishing, so requests get more time instead:
 *
 * - During a split or merge they get all of it, since they also wait for the write throttle and for the cutover.
 * - During a move, and for a while after any copy, only their time in admission queues is added. Moves follow node
 *   failures, when a request for an unavailable shard should fail as early as usual.
 *
 * Admission windows are unchanged, so no more requests run or hold a large body than otherwise. A timeout that the
 * client has chosen is never extended.
 *
 * @module
 */
import type { ClusterAdmin } from "../../node/mod.ts";

/** The extended timeout. It covers four times the longest ordinary wait in a queue, and a slow cutover. */
export const extendedTimeoutMs = 25_000;
/** Time for which the grace outlasts the copy, while the queues drain and the new replicas compact. */
export const lingerMs = 20_000;

/** The part of a request that decides its grace. */
export interface GraceApplicant {
  readonly hasDefaultTimeout?: boolean;
  readonly startedAtMs: number;
  deadlineMs: number;
}

/** The grace of one thread. */
export class ReshardingGrace {
  readonly #cluster: Pick<ClusterAdmin, "resharding">;
  #untilMs = -Infinity;

  constructor(cluster: Pick<ClusterAdmin, "resharding">) {
    this.#cluster = cluster;
  }

  /** Returns the time by which the deadline of a queued request may still be extended. */
  leftMs({ hasDefaultTimeout, startedAtMs, deadlineMs }: GraceApplicant, nowMs: number): number {
    if (this.#cluster.resharding !== undefined) this.#untilMs = nowMs + lingerMs;
    if (nowMs >= this.#untilMs || hasDefaultTimeout !== true) return 0;
    return Math.max(0, startedAtMs + extendedTimeoutMs - deadlineMs);
  }

  /** Extends the deadline of a request that starts. @param waitedMs Its time in the queue that it has left. */
  extend(applicant: GraceApplicant, waitedMs: number, nowMs: number): void {
    const leftMs = this.leftMs(applicant, nowMs);
    if (leftMs === 0) return;
    const isFull = this.#cluster.resharding === "split_or_merge";
    applicant.deadlineMs += isFull ? leftMs : Math.min(waitedMs, leftMs);
  }
}
