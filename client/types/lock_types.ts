/**
 * The types of leases and locks.
 *
 * @module
 */
import type { Call, Duration } from "./key_types.ts";

/** A lock or a lease that this client renews. */
export interface Holding {
  /** Aborts before it can expire, once it is found to have ended, or when the caller gives up. */
  readonly signal: AbortSignal;
  /** Time for which it cannot expire, even if no further renewal succeeds. */
  readonly remainingMs: number;
}

/** A lease that renews itself. Disposing of it revokes it; if that fails, it expires. */
export interface Lease extends Holding, AsyncDisposable {
  readonly id: string;
  readonly ttlMs: number;
  /**
   * Resolves with the reason once renewals have stopped for good. They continue after `signal` has aborted for lack of
   * a response, because leases outlast an outage of the cluster.
   */
  readonly ended: Promise<unknown>;
  /** Ends the lease, which deletes its keys. */
  revoke(options?: Call): Promise<void>;
}

/** Options of `lease` and `lock`. */
export interface LeaseOptions extends Call {
  /** Time that the holder needs to stop: `signal` aborts this much earlier. At most a third of the TTL. */
  readonly grace?: Duration;
}

/** How long a value lasts: for a time, or as long as a lease or the lease with an ID. */
export interface Lifetime {
  readonly ttl?: Duration;
  readonly lease?: Lease | string;
}

/** A lock that is held. */
export interface HeldLock extends Holding {
  /** The key of the lock, such as `lock/nightly`. */
  readonly key: string;
  /** Grows with every holder. */
  readonly token: string;
  /** Aborts when the lock is lost or about to be, or the caller gives up. */
  readonly signal: AbortSignal;
}

/** A lock or a lease that a commit depends on. Another process may hold it. */
export type Fence = Pick<HeldLock, "key" | "token"> | Pick<Lease, "id">;

/** Options of `lock`. */
export interface LockOptions extends LeaseOptions {
  /** TTL of the lock; "30s" if left out. */
  readonly lease?: Duration;
  readonly wait?: Duration;
  readonly prefix?: string;
  /** Name that `ankylo locks` and other contenders see. */
  readonly holder?: string;
}
