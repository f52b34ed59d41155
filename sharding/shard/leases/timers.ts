/**
 * The deadlines of the leases of one shard, on the monotonic clock of its leader.
 *
 * A renewal only stores a number. A lease waits in the bucket of an earlier deadline, and moves when that is due, so
 * the work of a tick depends on the leases that are due and not on all.
 *
 * @module
 */
import type { LeaseRecord } from "../model/lease.ts";

/** A lease, as its leader knows it. */
export interface TimedLease {
  readonly id: string;
  record: LeaseRecord;
  deadlineMs: number;
  bucket: number;
}

/** The resolution of deadlines. */
export const tickMs = 100;

/** Longest grace period after an outage that has not changed the leader. */
const graceMsMax = 60_000;

/** Finds the leases whose deadline has passed. */
export class LeaseTimers<Lease extends TimedLease> {
  readonly #buckets = new Map<number, Set<Lease>>();
  /** No earlier bucket exists. */
  #firstBucket = Infinity;

  /** Starts the timer of a lease. */
  add(lease: Lease): void {
    lease.bucket = Math.ceil(lease.deadlineMs / tickMs);
    this.#buckets.getOrInsertComputed(lease.bucket, () => new Set()).add(lease);
    this.#firstBucket = Math.min(this.#firstBucket, lease.bucket);
  }

  /** Stops the timer of a lease, if it has one. */
  remove(lease: Lease): void {
    const bucket = this.#buckets.get(lease.bucket);
    bucket?.delete(lease);
    if (bucket?.size === 0) this.#buckets.delete(lease.bucket);
  }

  /** Gives every holder as long as an outage has lasted to renew, within its TTL. */
  extend({ nowMs, outageMs }: { readonly nowMs: number; readonly outageMs: number }): void {
    for (const bucket of this.#buckets.values()) {
      for (const lease of bucket) {
        const graceMs = Math.min(outageMs, lease.record.ttlMs, graceMsMax);
        lease.deadlineMs = Math.max(lease.deadlineMs, nowMs + graceMs);
      }
    }
  }

  /** Returns the leases whose deadline has passed. Their timers stay until they are removed. */
  due(nowMs: number): Lease[] {
    const due: Lease[] = [];
    const last = Math.floor(nowMs / tickMs);
    if (this.#buckets.size === 0) this.#firstBucket = Infinity;
    for (let at = this.#firstBucket; at <= last; at++) {
      for (const lease of this.#buckets.get(at) ?? []) {
        if (lease.deadlineMs <= last * tickMs) {
          due.push(lease);
        } else {
          this.remove(lease);
          this.add(lease);
        }
      }
      if (due.length === 0) this.#firstBucket = at + 1;
    }
    return due;
  }
}
