/**
 * Keeps the resident memory of the process below its limit.
 *
 * | resident size | action                                                          |
 * | ------------- | --------------------------------------------------------------- |
 * | from 80 %     | admission is throttled by the bytes of requests and responses   |
 * | from 90 %     | client connections are dropped, and again while it still grows  |
 *
 * Only dropping frees HTTP/2 responses that nobody reads: the runtime holds them and gives no sign.
 * The allocator may keep what was freed, so a high resident size alone never stops all service.
 *
 * @module
 */
import process from "node:process";

const throttleRatio = 0.8;
const dropRatio = 0.9;
/** Part of the limit that may be transferred between two samples. */
const stepRatio = 0.005;
const sampleMs = 100;

/** Returns the memory limit of the cgroup, or else the machine's memory; `Infinity` without the permission to ask. */
export function hostMemoryLimitBytes(): number {
  const { state } = Deno.permissions.querySync({ name: "sys", kind: "systemMemoryInfo" });
  if (state !== "granted") return Infinity;
  return Math.min(process.constrainedMemory() || Infinity, Deno.systemMemoryInfo().total);
}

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

  constructor(limitBytes: number, readResidentBytes = (): number => Deno.memoryUsage().rss) {
    this.#limitBytes = limitBytes;
    this.#stepBytes = stepRatio * limitBytes;
    this.#readResidentBytes = limitBytes === Infinity ? () => 0 : readResidentBytes;
  }

  /** Counts the body of a request or a response. */
  count(sizeBytes: number): void {
    this.#transferredBytes += sizeBytes;
  }

  /** Tells whether another request may start. */
  allows(nowMs: number): boolean {
    if (nowMs - this.#sampledAtMs < sampleMs) {
      if (this.#transferredBytes < this.#stepBytes) return true;
      if (this.isUnderPressure) return false;
    }
    this.#sampledAtMs = nowMs;
    this.#transferredBytes = 0;
    this.#sample();
    return true;
  }

  /** Tells whether the caller must drop its client connections now. */
  mustDropConnections(): boolean {
    const residentBytes = this.#sample();
    this.#droppedAtBytes = Math.min(this.#droppedAtBytes, residentBytes);
    const boundBytes = Math.max(
      dropRatio * this.#limitBytes,
      this.#droppedAtBytes + this.#stepBytes,
    );
    if (residentBytes < boundBytes) return false;
    this.#droppedAtBytes = residentBytes;
    return true;
  }

  status(): MemoryStatus {
    this.#sample();
    const memoryLimitBytes = this.#limitBytes === Infinity ? null : this.#limitBytes;
    return { memoryLimitBytes, memoryPressure: this.isUnderPressure };
  }

  #sample(): number {
    const residentBytes = this.#readResidentBytes();
    this.isUnderPressure = residentBytes >= throttleRatio * this.#limitBytes;
    return residentBytes;
  }
}
