/**
 * Bounds the memory that a small node spends on requests that other nodes have admitted.
 *
 * Each kind of work has a pool of bytes, and calls wait for it in order. A write waits without its body. In its turn,
 * its bytes are reserved and it is answered `not_leader`, upon which every release sends it again (`retry.ts`). So a
 * body travels twice, however long it waits.
 *
 * Invariant: a call that is refused here has not started.
 *
 * @module
 */
import { type NodeId, PeerCallError } from "../../../consensus/mod.ts";
import type { Clock, Timer } from "../../../storage/env/mod.ts";

/** Time for a body to arrive again. */
const reservedMs = 2_000;
/** Work that takes this long may be waiting for a lock or a quorum. Other shards then get one call each. */
const stalledMs = 1_000;
const stalledExcessMax = 4;
/** A waiting call is refused this long before its deadline, or after half of its time. */
const workMs = 1_000;
const sweepMs = 50;
/** A response counts as the largest recent one, until its size is known. */
const responseEstimate = { firstBytes: 1_048_576, bytesMin: 65_536, decay: 0.9 };
/** A call without a response by then may be waiting for an unavailable shard, so only its body still counts. */
const estimatedMs = 2_000;

/** Dependencies of a {@linkcode PeerBudget}. */
export interface PeerBudgetConfig {
  readonly poolSizeBytes: number;
  readonly clock: Clock;
  isConnected(nodeId: NodeId): boolean;
}

/** A call that needs memory. It must not refer to its body. */
export interface Demand {
  /** Work that waits for other work must not share its pool. */
  readonly pool: string;
  readonly source: NodeId;
  /** A write has `isLeader`, and stops waiting once that is false. */
  readonly group: { readonly groupId: number; readonly isLeader?: boolean };
  readonly sizeBytes: number;
  readonly returnsValues: boolean;
  /** Set for a pool whose calls wait for each other's locks. Each shard then gets one call however full it is. */
  readonly holdsLocks?: boolean;
  readonly deadlineMs: number;
}

/** The memory of one call. */
export interface Grant {
  readonly pool: Pool;
  readonly groupId: number;
  readonly sinceMs: number;
  sizeBytes: number;
  /** The part of the size that is for a response which does not exist yet. */
  estimatedBytes: number;
}

interface Pool {
  /** Both oldest first. */
  readonly grants: Set<Grant>;
  readonly waiters: Set<Waiter>;
  usedBytes: number;
  responseBytes: number;
}

interface Waiter extends PromiseWithResolvers<Grant> {
  readonly demand: Demand;
  readonly refuseAtMs: number;
}

/** The pools of one data thread. */
export class PeerBudget {
  readonly poolSizeBytes: number;
  readonly #config: PeerBudgetConfig;
  readonly #pools = new Map<string, Pool>();
  /** Grants whose bodies are being sent again, with the IDs of their calls. */
  readonly #reserved = new Map<Grant, string>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(config: PeerBudgetConfig) {
    this.#config = config;
    this.poolSizeBytes = config.poolSizeBytes;
  }

  /** Takes memory, at once if possible. `release` must follow. @throws {PeerCallError} `overloaded`, `not_leader`. */
  acquire(demand: Demand): Grant | Promise<Grant> {
    if (this.#isStopped) return Promise.reject(sendAgain());
    const pool = this.#poolOf(demand.pool);
    if (pool.usedBytes < this.poolSizeBytes) return this.#grant(pool, demand);
    const { clock } = this.#config;
    const { deadlineMs } = demand;
    const refuseAtMs = deadlineMs - Math.min(workMs, (deadlineMs - clock.monotonicMs()) / 2);
    const waiter = { ...Promise.withResolvers<Grant>(), demand, refuseAtMs };
    pool.waiters.add(waiter);
    this.#timer ??= clock.setTimer(sweepMs, () => this.#sweep());
    this.#startNext(pool);
    return waiter.promise;
  }

  /** As `acquire`, but a call that has to wait is refused in its turn. Its next attempt must have the same ID. */
  acquireOrDefer(demand: Demand, id: string): Grant | Promise<never> {
    for (const [grant, reservedId] of this.#reserved) {
      if (reservedId !== id) continue;
      this.#reserved.delete(grant);
      return grant;
    }
    const acquired = this.acquire(demand);
    if (!(acquired instanceof Promise)) return acquired;
    return acquired.then((grant) => {
      this.#reserved.set(grant, id);
      throw sendAgain();
    });
  }

  /** Replaces the estimate of a grant by the size of its response. */
  noteResponse(grant: Grant, sizeBytes: number): void {
    const { pool } = grant;
    const { bytesMin, decay } = responseEstimate;
    pool.responseBytes = Math.max(bytesMin, sizeBytes, Math.floor(decay * pool.responseBytes));
    resize(grant, sizeBytes);
    this.#startNext(pool);
  }

  release(grant: Grant): void {
    const { pool } = grant;
    if (pool.grants.delete(grant)) pool.usedBytes -= grant.sizeBytes;
    this.#startNext(pool);
  }

  /** Sends all waiting calls back. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#sweep();
  }

  #poolOf(name: string): Pool {
    let pool = this.#pools.get(name);
    if (pool === undefined) {
      const responseBytes = responseEstimate.firstBytes;
      pool = { grants: new Set(), waiters: new Set(), usedBytes: 0, responseBytes };
      this.#pools.set(name, pool);
    }
    return pool;
  }

  #grant(pool: Pool, demand: Demand): Grant {
    const estimatedBytes = demand.returnsValues ? pool.responseBytes : 0;
    const sizeBytes = demand.sizeBytes + estimatedBytes;
    const sinceMs = this.#config.clock.monotonicMs();
    const grant = { pool, groupId: demand.group.groupId, sinceMs, sizeBytes, estimatedBytes };
    pool.grants.add(grant);
    pool.usedBytes += sizeBytes;
    return grant;
  }

  #startNext(pool: Pool): void {
    if (pool.waiters.size === 0) return;
    const [oldest] = pool.grants;
    const isStalled = oldest !== undefined &&
      this.#config.clock.monotonicMs() - oldest.sinceMs >= stalledMs;
    const [{ demand: { holdsLocks } }] = pool.waiters;
    const excessMax = holdsLocks === true ? Infinity : isStalled ? stalledExcessMax : 1;
    const busyIds = new Set(
      excessMax > 1 ? pool.grants.values().map(({ groupId }) => groupId) : [],
    );
    for (const waiter of pool.waiters) {
      if (pool.usedBytes >= excessMax * this.poolSizeBytes) return;
      const { groupId } = waiter.demand.group;
      if (pool.usedBytes >= this.poolSizeBytes && busyIds.has(groupId)) continue;
      if (this.#evict(pool, waiter)) continue;
      busyIds.add(groupId);
      pool.waiters.delete(waiter);
      waiter.resolve(this.#grant(pool, waiter.demand));
    }
  }

  /** Refuses a call that can no longer run here. Returns true if it did. */
  #evict(pool: Pool, waiter: Waiter): boolean {
    const { clock, isConnected } = this.#config;
    const { group, source } = waiter.demand;
    const isObsolete = this.#isStopped || group.isLeader === false || !isConnected(source);
    if (!isObsolete && clock.monotonicMs() < waiter.refuseAtMs) return false;
    pool.waiters.delete(waiter);
    waiter.reject(isObsolete ? sendAgain() : overloaded());
    return true;
  }

  #sweep(): void {
    const { clock } = this.#config;
    this.#timer = undefined;
    for (const grant of this.#reserved.keys()) {
      if (clock.monotonicMs() - grant.sinceMs < reservedMs) break;
      this.#reserved.delete(grant);
      this.release(grant);
    }
    let isNeeded = this.#reserved.size > 0;
    for (const pool of this.#pools.values()) {
      // A grant may be about to become a reservation.
      isNeeded ||= pool.grants.size > 0;
      for (const grant of pool.grants) {
        if (clock.monotonicMs() - grant.sinceMs < estimatedMs) break;
        resize(grant, grant.sizeBytes - grant.estimatedBytes);
      }
      for (const waiter of pool.waiters) this.#evict(pool, waiter);
      this.#startNext(pool);
    }
    if (isNeeded && !this.#isStopped) this.#timer = clock.setTimer(sweepMs, () => this.#sweep());
  }
}

function resize(grant: Grant, sizeBytes: number): void {
  grant.pool.usedBytes += sizeBytes - grant.sizeBytes;
  grant.sizeBytes = sizeBytes;
  grant.estimatedBytes = 0;
}

function sendAgain(): PeerCallError {
  return new PeerCallError("not_leader", "Cannot start the request yet: send it again");
}

function overloaded(): PeerCallError {
  return new PeerCallError(
    "overloaded",
    "Cannot finish the request in time: the node that serves its shard has too little memory for this load",
  );
}
