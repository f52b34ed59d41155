/**
 * Pools of memory, and the reservations that wait for them.
 *
 * Reservations grow in the order of their creation. One that only exceeds its owner's share delays no
 * other owner. Two rules exclude deadlock:
 *
 * 1. Within a pool, the oldest waiter is granted any size once no reservation is _running_, that is, holds memory
 *    without waiting for more. So a reservation may wait while it holds memory, and may exceed the capacity alone.
 * 2. Callers use pools in the order that ARCHITECTURE.md lists, and never wait for an earlier one.
 *
 * A reservation that is small for its pool may _pass_ the queue, into a margin above the capacity. It does not count as
 * running, so a steady flow of small ones cannot starve a large one.
 *
 * @module
 */
import { coverageMark } from "./buggify.ts";
import type { Clock, Timer } from "./clock.ts";
import { type OtherThreads, Shares } from "./shares.ts";

/** Deadlines, capacities and other threads give no notice, so waiters are also reviewed at this interval. */
const reviewMs = 20;
/** A thread gives way to another whose queue is older by this much. A strict order would cost a review per grant. */
const threadSlackMs = 100;
/** A wait ends this long before the deadline, or after half of the time. A write that starts later may end in doubt. */
const workMs = 1_000;
/** The margin is this part of the capacity. A reservation may take this part of what is left of it. */
const marginRatio = 1 / 8;
/** An owner leaves at least this part of its own use free, for one that is idle now. */
const idleRatio = 1 / 8;

/** The size and the policy of a pool. */
export interface PoolOptions {
  readonly clock: Clock;
  capacityBytes(): number;
  /** Tells whether each owner is limited to a fair share. */
  isShared?(): boolean;
  /**
   * Isolates owners from one that stalls. An owner with nothing running passes the queue once it has waited for
   * `afterMs`, if the pool then stays within `ratio` times its capacity.
   */
  readonly overdraft?: { readonly ratio: number; readonly afterMs: number };
  /** Bounds an overdraft and the margin by what the node has left. */
  spareBytes?(): number;
  /** Provides the counters of a pool that several threads share. */
  readonly threads?: { supply(): OtherThreads };
}

/** What ends a wait early. */
export interface WaitLimits {
  /** The deadline of the work that needs the memory. */
  readonly deadlineMs: number;
  isCancelled?(): boolean;
}

interface Waiter extends WaitLimits {
  readonly reservation: Reservation;
  readonly totalBytes: number;
  readonly sinceMs: number;
  resolve(isGranted: boolean): void;
}

/** The memory of one piece of work. Only its pool changes it. */
export class Reservation implements Disposable {
  readonly pool: MemoryPool;
  readonly owner: string;
  readonly sequence: number;
  sizeBytes = 0;
  /** Set while it is in the margin. */
  hasPassed = false;

  /** Creates an empty reservation. @param owner A tenant, a connection or a shard. */
  constructor(pool: MemoryPool, owner: string = "") {
    this.pool = pool;
    this.owner = owner;
    this.sequence = pool.nextSequence++;
  }

  /** Grows to at least this size, if that needs no wait. */
  tryGrow(totalBytes: number): boolean {
    return totalBytes <= this.sizeBytes || this.pool.tryGrant(this, totalBytes);
  }

  /** Grows to at least this size ahead of the queue, if that is small for the pool. */
  tryPass(totalBytes: number): boolean {
    return totalBytes <= this.sizeBytes || this.pool.tryPass(this, totalBytes);
  }

  /** Grows in its turn. Resolves to false if the wait is cancelled or too long. */
  grow(totalBytes: number, limits: WaitLimits): Promise<boolean> {
    if (this.tryGrow(totalBytes)) return Promise.resolve(true);
    return this.pool.enqueue(this, totalBytes, limits);
  }

  /** Sets the size unconditionally, and cancels any wait. It returns memory, or counts memory that already exists. */
  resize(totalBytes: number): void {
    this.pool.resize(this, totalBytes);
  }

  [Symbol.dispose](): void {
    this.resize(0);
  }
}

/** The memory for one purpose. Work uses it through a {@linkcode Reservation}. */
export class MemoryPool {
  readonly reserved: Shares;
  nextSequence = 0;
  readonly #options: PoolOptions;
  /** The part of `reserved` that waiters hold. */
  readonly #parked: Shares;
  /** The part of `reserved` that is in the margin. It is never parked. */
  readonly #passed: Shares;
  /** How long each thread's first waiter for capacity has waited. */
  readonly #delaysMs: OtherThreads | undefined;
  /** Oldest reservation first. */
  readonly #waiters: Waiter[] = [];
  #timer: Timer | undefined;

  constructor(options: PoolOptions) {
    const { capacityBytes, isShared = (): boolean => false, threads } = this.#options = options;
    this.reserved = new Shares(capacityBytes, isShared, threads?.supply());
    this.#parked = new Shares(Infinity, isShared, threads?.supply());
    this.#passed = new Shares(Infinity, isShared, threads?.supply());
    this.#delaysMs = threads?.supply();
  }

  get usedBytes(): number {
    return this.reserved.used;
  }

  get capacityBytes(): number {
    return this.#options.capacityBytes();
  }

  get hasWaiters(): boolean {
    return this.#waiters.length > 0 || (this.#delaysMs?.largest() ?? 0) > 0;
  }

  /** Tells whether an owner may have more. It leaves free twice what the others use, up to what it has itself. */
  hasRoom(owner: string, addedBytes: number): boolean {
    const { usedBytes } = this;
    const ownBytes = this.#options.isShared?.() === true ? this.reserved.usedBy(owner) : 0;
    const leftBytes = Math.min(
      ownBytes,
      Math.max(2 * (usedBytes - ownBytes), idleRatio * ownBytes),
    );
    return usedBytes + addedBytes + leftBytes <= this.capacityBytes;
  }

  /** See {@linkcode Reservation.tryGrow}. */
  tryGrant(reservation: Reservation, totalBytes: number): boolean {
    const { owner, sequence } = reservation;
    const isNext = !this.#yieldsToThread(0) &&
      !this.#waiters.some(({ reservation: other }) =>
        other.sequence < sequence && (other.owner === owner || !this.#waitsForShare(other.owner))
      );
    const isGranted =
      (isNext && this.#fits(reservation, totalBytes, grantedBytesOf(reservation))) ||
      this.#mayOverdraw(reservation, totalBytes, 0);
    if (isGranted) this.#count(reservation, totalBytes, false);
    return isGranted;
  }

  /** See {@linkcode Reservation.tryPass}. */
  tryPass(reservation: Reservation, totalBytes: number): boolean {
    const othersBytes = this.#passed.used - (reservation.hasPassed ? reservation.sizeBytes : 0);
    const leftBytes = Math.min(
      marginRatio * this.capacityBytes - othersBytes,
      this.#options.spareBytes?.() ?? Infinity,
    );
    // Whatever has passed, a much smaller one still can.
    if (totalBytes > marginRatio * leftBytes) return false;
    this.#count(reservation, totalBytes, true);
    return true;
  }

  /** See {@linkcode Reservation.grow}. */
  enqueue(reservation: Reservation, totalBytes: number, limits: WaitLimits): Promise<boolean> {
    coverageMark("reservation waits for memory");
    const sinceMs = this.#options.clock.monotonicMs();
    const deadlineMs = limits.deadlineMs - Math.min(workMs, (limits.deadlineMs - sinceMs) / 2);
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const waiter = { ...limits, deadlineMs, reservation, totalBytes, sinceMs, resolve };
    const at = this.#waiters.findLastIndex((one) =>
      one.reservation.sequence < reservation.sequence
    );
    this.#waiters.splice(at + 1, 0, waiter);
    this.#parked.take(reservation.owner, grantedBytesOf(reservation));
    this.#grantWaiters();
    return promise;
  }

  /** See {@linkcode Reservation.resize}. */
  resize(reservation: Reservation, totalBytes: number): void {
    if (this.#waiters.length === 0) return this.#count(reservation, totalBytes);
    this.#refuse((waiter) => waiter.reservation === reservation);
    this.#count(reservation, totalBytes);
    this.#grantWaiters();
  }

  /** Ends the waits that are cancelled or too long, and grants those that fit. */
  review(): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#refuse((waiter) => nowMs >= waiter.deadlineMs || waiter.isCancelled?.() === true);
    this.#grantWaiters();
  }

  #refuse(isOver: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#waiters.filter(isOver)) this.#endWait(waiter, false);
  }

  #grantWaiters(): void {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const blockedOwners = new Set<string>();
    let delayMs: number | undefined;
    for (const waiter of [...this.#waiters]) {
      const { reservation, totalBytes, reservation: { owner } } = waiter;
      if (blockedOwners.has(owner)) continue;
      const waitedMs = nowMs - waiter.sinceMs;
      const fits = delayMs === undefined && !this.#yieldsToThread(waitedMs) &&
        this.#fits(reservation, totalBytes, 0);
      if (fits || this.#mayOverdraw(reservation, totalBytes, waitedMs)) {
        this.#endWait(waiter, true);
        continue;
      }
      blockedOwners.add(owner);
      if (!this.#waitsForShare(owner)) delayMs ??= waitedMs;
    }
    this.#delaysMs?.tell("", 0, delayMs ?? 0);
    if (this.#waiters.length === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    this.#timer ??= clock.setTimer(reviewMs, () => {
      this.#timer = undefined;
      this.review();
    });
  }

  #endWait(waiter: Waiter, isGranted: boolean): void {
    const { reservation, totalBytes } = waiter;
    this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
    this.#parked.give(reservation.owner, grantedBytesOf(reservation));
    if (isGranted) this.#count(reservation, totalBytes, false);
    waiter.resolve(isGranted);
  }

  /** @param ownBytes What the reservation itself has running. */
  #fits({ owner, sizeBytes }: Reservation, totalBytes: number, ownBytes: number): boolean {
    const runningBytes = this.usedBytes - this.#passed.used - this.#parked.used - ownBytes;
    if (runningBytes <= 0) return true;
    // Waiters that hold memory must not all depend on one slow client that holds a little.
    if (sizeBytes > ownBytes && runningBytes + totalBytes <= this.capacityBytes / 2) return true;
    const addedBytes = totalBytes - sizeBytes;
    // An owner's only running reservation may exceed its share, or waiting would never help.
    return this.#runningBytesOf(owner) > ownBytes
      ? this.hasRoom(owner, addedBytes)
      : this.usedBytes + addedBytes <= this.capacityBytes;
  }

  #mayOverdraw({ owner }: Reservation, totalBytes: number, waitedMs: number): boolean {
    const { overdraft } = this.#options;
    if (overdraft === undefined || waitedMs < overdraft.afterMs) return false;
    const { capacityBytes } = this;
    return this.#runningBytesOf(owner) === 0 &&
      totalBytes <= (this.#options.spareBytes?.() ?? Infinity) &&
      this.usedBytes + Math.min(totalBytes, capacityBytes) <= overdraft.ratio * capacityBytes;
  }

  #waitsForShare(owner: string): boolean {
    return this.#options.isShared?.() === true && this.#runningBytesOf(owner) > 0;
  }

  #yieldsToThread(waitedMs: number): boolean {
    return (this.#delaysMs?.largest() ?? 0) > waitedMs + threadSlackMs;
  }

  #runningBytesOf(owner: string): number {
    return this.reserved.usedBy(owner) - this.#passed.usedBy(owner) - this.#parked.usedBy(owner);
  }

  #count(reservation: Reservation, totalBytes: number, hasPassed = reservation.hasPassed): void {
    if (reservation.hasPassed) this.#passed.give(reservation.owner, reservation.sizeBytes);
    // Whole bytes keep the sums exact.
    const addedBytes = Math.ceil(totalBytes) - reservation.sizeBytes;
    if (addedBytes > 0) this.reserved.take(reservation.owner, addedBytes);
    else this.reserved.give(reservation.owner, -addedBytes);
    reservation.sizeBytes += addedBytes;
    reservation.hasPassed = hasPassed && totalBytes > 0;
    if (reservation.hasPassed) this.#passed.take(reservation.owner, reservation.sizeBytes);
  }
}

function grantedBytesOf({ hasPassed, sizeBytes }: Reservation): number {
  return hasPassed ? 0 : sizeBytes;
}
