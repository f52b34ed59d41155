/**
 * Keeps the resident memory of the process below its limit.
 *
 * | resident size          | action                                                             |
 * | ---------------------- | ------------------------------------------------------------------ |
 * | from 80 %, and growing | admission is throttled by the bytes of requests and responses      |
 * | from 90 %, and growing | client connections are dropped                                     |
 * | from 95 %              | throttled; dropped whenever a tenth of the limit has been transferred |
 *
 * Only dropping frees HTTP/2 responses that nobody reads: the runtime holds them and gives no sign.
 * The allocator keeps what was freed, so growth decides: otherwise one incident would slow a node for
 * good. But each drop then comes a little later than the one before, which the last row stops.
 *
 * @module
 */

const throttleRatio = 0.8;
const dropRatio = 0.9;
const criticalRatio = 0.95;
/** Time without growth after which throttling ends. */
const calmMs = 10_000;
/** Part of the limit that may be transferred between two samples. */
const stepRatio = 0.005;
const sampleMs = 100;

/** The limit, and whether the process is near it. */
export interface MemoryStatus {
  readonly memoryLimitBytes: number | null;
  readonly memoryPressure: boolean;
}

/** The guard of one thread. All threads see the same resident size. */
export class MemoryGuard {
  /** Set while the last sample was near the limit. */
  isUnderPressure = false;
  readonly #limitBytes: number;
  readonly #stepBytes: number;
  readonly #readResidentBytes: () => number;
  #sampledAtMs = -Infinity;
  #transferredBytes = 0;
  /** Lowest resident size since connections were last dropped. */
  #droppedAtBytes = 0;
  #transferredSinceDropBytes = 0;
  /** The last growth, and the lowest resident size since. */
  #grownAtMs = -Infinity;
  #grownToBytes = 0;

  constructor(limitBytes: number, readResidentBytes = (): number => Deno.memoryUsage().rss) {
    this.#limitBytes = limitBytes;
    this.#stepBytes = stepRatio * limitBytes;
    this.#readResidentBytes = limitBytes === Infinity ? () => 0 : readResidentBytes;
  }

  /** Counts the body of a request or a response. */
  count(sizeBytes: number): void {
    this.#transferredBytes += sizeBytes;
    this.#transferredSinceDropBytes += sizeBytes;
  }

  /** Tells whether another request may start. */
  allows(nowMs: number): boolean {
    if (nowMs - this.#sampledAtMs < sampleMs) {
      if (this.#transferredBytes < this.#stepBytes) return true;
      if (this.isUnderPressure) return false;
    }
    const isBusy = nowMs - this.#sampledAtMs < 10 * sampleMs;
    this.#sampledAtMs = nowMs;
    // Responses are counted after their admission, so an excess is paid for in the next intervals.
    const debtBytes = Math.min(this.#transferredBytes - this.#stepBytes, 10 * this.#stepBytes);
    this.#transferredBytes = this.isUnderPressure && isBusy ? Math.max(0, debtBytes) : 0;
    this.#sample(nowMs);
    return !this.isUnderPressure || this.#transferredBytes < this.#stepBytes;
  }

  /** Tells whether the caller must drop its client connections now. */
  mustDropConnections(): boolean {
    const residentBytes = this.#readResidentBytes();
    this.#droppedAtBytes = Math.min(this.#droppedAtBytes, residentBytes);
    const boundBytes = Math.max(
      dropRatio * this.#limitBytes,
      this.#droppedAtBytes + this.#stepBytes,
    );
    const isCritical = residentBytes >= criticalRatio * this.#limitBytes &&
      this.#transferredSinceDropBytes >= this.#limitBytes / 10;
    if (residentBytes < boundBytes && !isCritical) return false;
    this.#transferredSinceDropBytes = 0;
    this.#droppedAtBytes = residentBytes;
    return true;
  }

  status(nowMs: number): MemoryStatus {
    this.#sample(nowMs);
    const memoryLimitBytes = this.#limitBytes === Infinity ? null : this.#limitBytes;
    return { memoryLimitBytes, memoryPressure: this.isUnderPressure };
  }

  #sample(nowMs: number): void {
    const residentBytes = this.#readResidentBytes();
    const hasGrown = residentBytes >= this.#grownToBytes + this.#stepBytes;
    if (hasGrown) this.#grownAtMs = nowMs;
    if (hasGrown || residentBytes < this.#grownToBytes) this.#grownToBytes = residentBytes;
    const ratio = nowMs - this.#grownAtMs < calmMs ? throttleRatio : criticalRatio;
    this.isUnderPressure = residentBytes >= ratio * this.#limitBytes;
  }
}
