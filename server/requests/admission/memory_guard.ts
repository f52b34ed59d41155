/**
 * Holds the current memory plan, and guards against memory that no pool counts.
 *
 * | resident size (see the plan)  | action                                                        |
 * | ----------------------------- | ------------------------------------------------------------- |
 * | from `throttle`, and growing  | admission is throttled by the bytes of requests and responses |
 * | from `stop`                   | no request starts; each is refused after waiting for 2 s      |
 * | still so after 15 s           | the last resort; then throttled, until the size grows again   |
 *
 * The last resort drops the client connections, if their traffic preceded the growth. Requests have ended by then, and
 * `garbage_bound.ts` has returned their memory. What remains may be in the runtime's buffers, which give no sign, and the
 * runtime cannot close a single connection.
 *
 * @module
 */
import {
  type Clock,
  collectGarbage,
  countBuffer,
  hasJustCollected,
} from "../../../storage/env/mod.ts";
import { type MemoryPlan, memoryPlan, reservedBytesMax } from "../../config/memory_plan.ts";

const refuseAfterMs = 2_000;
const dropAfterMs = 15_000;
/** Connections that have transferred less of the limit are not worth dropping. */
const suspectRatio = 0.02;
/** A body of this size suggests large values, for `largeValuesMs`. */
const largeBodyBytes = 300_000;
const largeValuesMs = 60_000;
/** Time without growth after which throttling ends. */
const calmMs = 10_000;
/** Part of the limit that may be transferred between two samples. */
const stepRatio = 0.005;
const sampleMs = 100;
/** Memory that has been charged becomes resident within this time. */
const settleMs = 1_000;

/** The part of its reservation by which a large request raises the resident size. */
const allocatedRatio = 0.75;
/** Pages of the executable that the resident size has beyond `stop`, and that the kernel reclaims before it kills. */
const executableBytes = 32 * 1_048_576;

/** The limit, and whether the process is near it. */
export interface MemoryStatus {
  readonly memoryLimitBytes: number | null;
  readonly memoryPressure: boolean;
}

/** The guard of one thread. All threads see the same resident size. */
export class MemoryGuard {
  /** Set while the last sample was near the limit. */
  isUnderPressure = false;
  /** Set while the node returns freed memory to the system. */
  isReclaiming = false;
  /** Replaced when the limit changes. */
  plan: MemoryPlan;
  readonly #readResidentBytes: () => number;
  #sampledAtMs = -Infinity;
  #transferredBytes = 0;
  /** Since the process was last far from its limit, or dropped its connections. */
  #suspectBytes = 0;
  #exhaustedAtMs = Infinity;
  /** Lowest resident size since the last resort. Stopping again at that size would stop the node for good. */
  #toleratedBytes = 0;
  #isDropDue = false;
  #largeBodyAtMs = -Infinity;
  /** The last growth, and the lowest resident size since. */
  #grownAtMs = -Infinity;
  #grownToBytes = 0;
  #resident = { atMs: -Infinity, sizeBytes: 0 };
  /** The most resident memory beyond the charges, in the current and the previous period of `settleMs`. */
  readonly #uncharged = { period: -Infinity, sampledAtMs: -Infinity, nowBytes: 0, beforeBytes: 0 };

  constructor(limitBytes: number, readResidentBytes = (): number => Deno.memoryUsage().rss) {
    this.plan = memoryPlan(limitBytes);
    this.#readResidentBytes = () => this.plan.limitBytes === Infinity ? 0 : readResidentBytes();
  }

  get #stepBytes(): number {
    return stepRatio * this.plan.limitBytes;
  }

  /** Counts the body of a request or a response. */
  count(sizeBytes: number): void {
    this.#transferredBytes += sizeBytes;
    this.#suspectBytes += sizeBytes;
    if (sizeBytes >= largeBodyBytes) this.#largeBodyAtMs = this.#sampledAtMs;
    countBuffer(sizeBytes);
  }

  /** Tells whether another request may start. */
  allows(nowMs: number): boolean {
    // If every iteration of the event loop had a collection, exchanges with peers would time out.
    if (hasJustCollected()) return false;
    if (nowMs - this.#sampledAtMs < sampleMs) {
      if (this.isExhausted) return false;
      if (this.#transferredBytes < this.#stepBytes) return true;
      if (this.isUnderPressure) return false;
    }
    const isBusy = nowMs - this.#sampledAtMs < 10 * sampleMs;
    this.#sampledAtMs = nowMs;
    // Responses are counted after their admission, so an excess is paid for in the next intervals.
    const debtBytes = Math.min(this.#transferredBytes - this.#stepBytes, 10 * this.#stepBytes);
    this.#transferredBytes = this.isUnderPressure && isBusy ? Math.max(0, debtBytes) : 0;
    this.#sample(nowMs);
    if (this.isExhausted) return false;
    return !this.isUnderPressure || this.#transferredBytes < this.#stepBytes;
  }

  /** True if the node has recently sent or received a large body. */
  get hasLargeValues(): boolean {
    return this.#sampledAtMs - this.#largeBodyAtMs < largeValuesMs;
  }

  /** Tells whether the process can hold what a request reserves. No limit acts on it once it has begun. */
  canHold(reservedBytes: number): boolean {
    const { garbageBytes, limitBytes, resident } = this.plan;
    if (reservedBytes < garbageBytes) return true;
    const addedBytes = allocatedRatio * Math.min(reservedBytes, reservedBytesMax);
    return this.#readResidentBytes() + addedBytes <=
      resident.stop + Math.min(limitBytes / 16, executableBytes);
  }

  /** Waits for `canHold`, while the reservation makes all threads collect their garbage. Returns false if in vain. */
  async prepareFor(reservedBytes: number, clock: Pick<Clock, "sleep">): Promise<boolean> {
    for (let waitedMs = 0; !this.canHold(reservedBytes); waitedMs += sampleMs) {
      if (waitedMs >= refuseAfterMs) return false;
      if (waitedMs === 0 && !hasJustCollected()) collectGarbage();
      await clock.sleep(sampleMs);
    }
    return true;
  }

  /** Returns a recent sample of the resident size. */
  residentBytes(nowMs: number): number {
    if (nowMs - this.#resident.atMs >= sampleMs / 4) {
      this.#resident = { atMs: nowMs, sizeBytes: this.#readResidentBytes() };
    }
    return this.#resident.sizeBytes;
  }

  /**
   * Returns the resident size once everything that has been charged is allocated. In a burst, charges run ahead of
   * their allocations, so the rest of the process is taken to be as large as it recently was.
   */
  projectedBytes(nowMs: number, chargedBytes: number): number {
    const sampleBytes = this.residentBytes(nowMs) - chargedBytes;
    const uncharged = this.#uncharged;
    if (uncharged.sampledAtMs !== this.#resident.atMs) {
      const period = Math.floor(nowMs / settleMs);
      if (period !== uncharged.period) {
        uncharged.beforeBytes = period === uncharged.period + 1 ? uncharged.nowBytes : -Infinity;
        uncharged.nowBytes = -Infinity;
      }
      uncharged.period = period;
      uncharged.sampledAtMs = this.#resident.atMs;
      uncharged.nowBytes = Math.max(uncharged.nowBytes, sampleBytes);
    }
    return Math.max(uncharged.nowBytes, uncharged.beforeBytes) + chargedBytes;
  }

  /** True while no request may start. */
  get isExhausted(): boolean {
    return this.#exhaustedAtMs < Infinity;
  }

  /** Tells whether waiting for memory has become pointless. @param sinceMs The start of a request's wait. */
  refuses(nowMs: number, sinceMs = -Infinity): boolean {
    return nowMs - Math.max(this.#exhaustedAtMs, sinceMs) >= refuseAfterMs;
  }

  /** Tells whether the caller must drop its client connections now. */
  mustDropConnections(nowMs: number): boolean {
    this.#sample(nowMs);
    const isDue = this.#isDropDue;
    this.#isDropDue = false;
    return isDue;
  }

  status(nowMs: number): MemoryStatus {
    this.#sample(nowMs);
    const memoryLimitBytes = this.plan.limitBytes === Infinity ? null : this.plan.limitBytes;
    return { memoryLimitBytes, memoryPressure: this.isUnderPressure };
  }

  #sample(nowMs: number): void {
    const residentBytes = this.#readResidentBytes();
    const hasGrown = residentBytes >= this.#grownToBytes + this.#stepBytes;
    if (hasGrown) this.#grownAtMs = nowMs;
    if (hasGrown || residentBytes < this.#grownToBytes) this.#grownToBytes = residentBytes;
    const { reclaim, throttle, stop } = this.plan.resident;
    this.isUnderPressure = residentBytes >= (nowMs - this.#grownAtMs < calmMs ? throttle : stop);
    this.isReclaiming = residentBytes >= reclaim;
    if (!this.isReclaiming) this.#suspectBytes = 0;
    this.#trackExhaustion(residentBytes, nowMs);
  }

  #trackExhaustion(residentBytes: number, nowMs: number): void {
    this.#toleratedBytes = Math.min(this.#toleratedBytes, residentBytes);
    const boundBytes = Math.max(
      this.plan.resident.stop,
      this.#toleratedBytes + suspectRatio * this.plan.limitBytes,
    );
    this.#exhaustedAtMs = residentBytes < boundBytes
      ? Infinity
      : Math.min(this.#exhaustedAtMs, nowMs);
    if (nowMs - this.#exhaustedAtMs < dropAfterMs) return;
    this.#isDropDue = this.#suspectBytes >= suspectRatio * this.plan.limitBytes;
    this.#suspectBytes = 0;
    this.#toleratedBytes = residentBytes;
    this.#exhaustedAtMs = Infinity;
  }
}
