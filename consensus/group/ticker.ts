/**
 * One timer for all groups on a node. A group that sleeps is left out and costs nothing.
 *
 * The timer also detects a stalled event loop, which must not cause an election. When it fires late, peer
 * messages may be waiting unread, so the delay does not count as their silence. While it is overdue, the work
 * that holds the thread sends heartbeats through `keepAlive`.
 *
 * A starved process stalls at every tick, and its timeouts must still expire. So part of each stall counts after all,
 * but only from the next stall on: by then the waiting messages have been read. An election timeout therefore expires
 * within two timeouts and five stalls.
 *
 * @module
 */
import { buggify, type Clock, type Timer } from "../../storage/env/mod.ts";

/** Least time between two ticks: everything that is due in between shares one. */
const tickMsMin = 5;
/** Awake groups beyond which heartbeats become expensive. Ticks are then coarser, and groups sleep sooner. */
const uncrowdedCountMax = 32;
const crowdedTickMsMin = 15;
/** Longest timer. A stall that ends before the timer is due goes unnoticed. */
const tickMsMax = 100;
/** Delay of the timer that counts as a stall. */
const stallMsMin = 25;
/** Time to read waiting messages after a stall. */
const graceMs = 25;
/** Time without a stall that must add up between two grace periods, so that timeouts still expire. */
const graceIntervalMs = 2 * graceMs;
const keepAliveMs = 50;
/** The least part of the elapsed time that counts while stalls recur. */
const countedRatioMin = 0.5;
/** Stalls of any length that an election timeout outlasts. */
const stallCountPerTimeout = 4;

/** Something with work to do at given times. */
export interface Ticked {
  /** Time of its next tick, on the monotonic clock; `Infinity` for none. */
  readonly nextTickMs: number;
  /** Must not throw. */
  tick(nowMs: number): void;
  /** Called before the next tick if the event loop was stalled. May only postpone that tick. */
  stalled?(stallMs: number, nowMs: number): void;
  /** Sends heartbeats. Must change no state: it is called in the middle of other work. */
  keepAlive?(): void;
}

export class GroupTicker {
  readonly #clock: Clock;
  readonly #awake = new Set<Ticked>();
  #timer: Timer | undefined;
  #timerAtMs = Infinity;
  #dueAtMs = Infinity;
  #isTicking = false;
  #wasStalled = false;
  #nextGraceAtMs = -Infinity;
  #keepAliveAtMs = Infinity;
  #armedAtMs = 0;
  /** Time that was discounted beyond the limit. It reduces the next discount, or lapses while the loop runs. */
  #excessMs = 0;
  readonly #electionTimeoutMs: number;
  readonly #flush: () => void;

  /** @param options.flush Sends queued peer messages without waiting for the end of the turn. */
  constructor(
    clock: Clock,
    options: { readonly electionTimeoutMs: number; readonly flush?: () => void },
  ) {
    this.#electionTimeoutMs = options.electionTimeoutMs;
    this.#flush = options.flush ?? (() => {});
    this.#clock = clock;
  }

  /** Number of those with a next tick. */
  get awakeCount(): number {
    return this.#awake.size;
  }

  get isCrowded(): boolean {
    return this.#awake.size > (buggify("groups_crowded") ? 2 : uncrowdedCountMax);
  }

  /** Takes a new `nextTickMs` into account. */
  changed(ticked: Ticked): void {
    const { nextTickMs } = ticked;
    if (nextTickMs === Infinity) {
      this.#awake.delete(ticked);
      return;
    }
    this.#awake.add(ticked);
    if (this.#isTicking || nextTickMs >= this.#timerAtMs) return;
    // Replacing an overdue timer would hide the stall.
    if (this.#timer === undefined || this.#clock.monotonicMs() < this.#dueAtMs) {
      this.#arm(nextTickMs);
    }
  }

  /** Sends heartbeats if the timer is overdue. Cheap enough for every request. */
  keepAlive(nowMs: number): void {
    if (nowMs < this.#keepAliveAtMs) return;
    this.#keepAliveAtMs = nowMs + keepAliveMs;
    for (const ticked of this.#awake) ticked.keepAlive?.();
    this.#flush();
  }

  remove(ticked: Ticked): void {
    this.#awake.delete(ticked);
    if (this.#awake.size === 0) this.#disarm();
  }

  #arm(atMs: number): void {
    this.#disarm();
    const nowMs = this.#clock.monotonicMs();
    this.#timerAtMs = Math.min(atMs, nowMs + tickMsMax);
    const delayMs = Math.max(
      this.isCrowded ? crowdedTickMsMin : tickMsMin,
      this.#timerAtMs - nowMs,
    );
    this.#armedAtMs = nowMs;
    this.#dueAtMs = nowMs + delayMs;
    this.#keepAliveAtMs = this.#dueAtMs + stallMsMin;
    this.#timer = this.#clock.setTimer(delayMs, () => this.#fire());
  }

  #disarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timerAtMs = Infinity;
  }

  #fire(): void {
    this.#timer = undefined;
    this.#timerAtMs = Infinity;
    this.#isTicking = true;
    let nextMs = Infinity;
    const nowMs = this.#clock.monotonicMs();
    const lateMs = nowMs - this.#dueAtMs;
    const isStalled = lateMs >= stallMsMin;
    if (isStalled) this.#nextGraceAtMs += lateMs;
    const hasGrace = isStalled && !this.#wasStalled && nowMs >= this.#nextGraceAtMs;
    if (hasGrace) this.#nextGraceAtMs = nowMs + graceIntervalMs;
    const stallMs = this.#discount(isStalled ? lateMs + (hasGrace ? graceMs : 0) : 0, nowMs);
    this.#wasStalled = isStalled;
    for (const ticked of this.#awake) {
      if (isStalled) ticked.stalled?.(stallMs, nowMs);
      if (ticked.nextTickMs <= nowMs) ticked.tick(nowMs);
      const { nextTickMs } = ticked;
      if (nextTickMs === Infinity) this.#awake.delete(ticked);
      else if (nextTickMs < nextMs) nextMs = nextTickMs;
    }
    this.#isTicking = false;
    if (isStalled) this.#flush();
    if (nextMs < Infinity && this.#awake.size > 0) this.#arm(nextMs);
  }

  /** Returns how much of the stall that ends with this tick does not count towards timeouts. */
  #discount(stallMs: number, nowMs: number): number {
    const elapsedMs = nowMs - this.#armedAtMs;
    const discountMs = Math.max(0, stallMs - this.#excessMs);
    const countedMsMin = Math.min(
      countedRatioMin * elapsedMs,
      this.#electionTimeoutMs / stallCountPerTimeout,
    );
    this.#excessMs = Math.max(0, this.#excessMs + countedMsMin - (elapsedMs - discountMs));
    return discountMs;
  }
}
