/**
 * Reserves the memory for requests that other nodes have admitted, in one pool for each kind of work.
 *
 * Raft shares their connection, so the node never stops reading it. A write therefore waits without its body. In its
 * turn, its bytes are reserved and it is answered `not_leader`, upon which every release sends it again (`retry.ts`).
 *
 * Invariant: a call that is refused here has not started.
 *
 * @module
 */
import { type NodeId, PeerCallError } from "../../../consensus/mod.ts";
import { type Clock, MemoryPool, PeriodicTask, Reservation } from "../../../storage/env/mod.ts";

/** Work that takes a second may be waiting for a lock or a quorum. Other shards then get one call each. */
const stalledOverdraft = { ratio: 4, afterMs: 1_000 };
const lockOverdraft = { ratio: Infinity, afterMs: 0 };
/** A response counts as the largest recent one, until its size is known. */
const responseEstimate = { firstBytes: 1_048_576, bytesMin: 65_536, decay: 0.9 };
/** Time for a body to arrive again, or for a response to exist. Its sender or its shard may be gone after that. */
const expectedMs = 2_000;
const sweepMs = 50;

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

/** The pools of one data thread. */
export class PeerBudget {
  poolSizeBytes: number;
  readonly #config: PeerBudgetConfig;
  readonly #pools = new Map<string, MemoryPool>();
  readonly #responseBytes = new Map<MemoryPool, number>();
  /** Reservations for bytes that do not exist yet: a response, or with `id` the body of that call. */
  readonly #expected = new Map<Reservation, { sinceMs: number; keptBytes: number; id?: string }>();
  readonly #sweep: PeriodicTask;

  constructor(config: PeerBudgetConfig) {
    this.#config = config;
    this.poolSizeBytes = config.poolSizeBytes;
    this.#sweep = new PeriodicTask({ ...config, periodMs: sweepMs, run: () => this.#expire() });
  }

  get usedBytes(): number {
    return this.#pools.values().reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  }

  /** Takes memory, at once if possible. `release` must follow. @throws {PeerCallError} `overloaded`, `not_leader`. */
  acquire(demand: Demand): Reservation | Promise<Reservation> {
    if (this.#sweep.isStopped) return Promise.reject(sendAgain());
    const { group, source, sizeBytes, returnsValues, deadlineMs } = demand;
    const pool = this.#poolOf(demand);
    const reservation = new Reservation(pool, String(group.groupId));
    const recentBytes = this.#responseBytes.get(pool) ?? responseEstimate.firstBytes;
    // An estimate leaves space for the bodies of stalled calls.
    const responseBytes = Math.min(recentBytes, 0.75 * this.poolSizeBytes);
    const totalBytes = sizeBytes + (returnsValues ? responseBytes : 0);
    const start = (): Reservation =>
      returnsValues ? this.#expect(reservation, sizeBytes) : reservation;
    if (reservation.tryGrow(totalBytes)) return start();
    const isCancelled = (): boolean =>
      this.#sweep.isStopped || group.isLeader === false || !this.#config.isConnected(source);
    return reservation.grow(totalBytes, { deadlineMs, isCancelled }).then((isGranted) => {
      if (isGranted && !isCancelled()) return start();
      reservation.resize(0);
      throw isCancelled() ? sendAgain() : overloaded();
    });
  }

  /** As `acquire`, but a call that has to wait is refused in its turn. Its next attempt must have the same ID. */
  acquireOrDefer(demand: Demand, id: string): Reservation | Promise<never> {
    for (const [reservation, expected] of this.#expected) {
      if (expected.id === id) return this.#expect(reservation, demand.sizeBytes);
    }
    const acquired = this.acquire(demand);
    if (!(acquired instanceof Promise)) return acquired;
    return acquired.then((reservation) => {
      this.#expect(reservation, 0, id);
      throw sendAgain();
    });
  }

  /** Replaces the estimate of a reservation by the size of its response. */
  noteResponse(reservation: Reservation, sizeBytes: number): void {
    const { firstBytes, bytesMin, decay } = responseEstimate;
    const recentBytes = decay * (this.#responseBytes.get(reservation.pool) ?? firstBytes);
    this.#responseBytes.set(reservation.pool, Math.max(bytesMin, sizeBytes, recentBytes));
    this.release(reservation, sizeBytes);
  }

  release(reservation: Reservation, keptBytes = 0): void {
    this.#expected.delete(reservation);
    reservation.resize(keptBytes);
  }

  /** Sends all waiting calls back. */
  stop(): void {
    this.#sweep.stop();
    for (const pool of this.#pools.values()) pool.review();
  }

  #poolOf({ pool: name, holdsLocks }: Demand): MemoryPool {
    const pool = this.#pools.get(name) ?? new MemoryPool({
      clock: this.#config.clock,
      capacityBytes: () => this.poolSizeBytes,
      overdraft: holdsLocks === true ? lockOverdraft : stalledOverdraft,
    });
    this.#pools.set(name, pool);
    return pool;
  }

  #expect(reservation: Reservation, keptBytes: number, id?: string): Reservation {
    this.#expected.set(reservation, { sinceMs: this.#config.clock.monotonicMs(), keptBytes, id });
    this.#sweep.start();
    return reservation;
  }

  #expire(): "idle" | undefined {
    const nowMs = this.#config.clock.monotonicMs();
    for (const [reservation, { sinceMs, keptBytes }] of this.#expected) {
      if (nowMs - sinceMs >= expectedMs) this.release(reservation, keptBytes);
    }
    return this.#expected.size === 0 ? "idle" : undefined;
  }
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
