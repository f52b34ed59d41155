/**
 * Decides how many asynchronous reads a thread may have in flight.
 *
 * The runtime runs reads and log syncs on 32 system threads, in order of arrival. The base depth leaves some of
 * them free. But reads are only started between the event loop's other work, so that depth lets a fast disk go idle.
 * The limit therefore grows by the number of reads that the disk has recently completed in 8 ms. A sync waits less
 * than that for a thread, and not at all on a disk that completes fewer than 1,000 reads a second.
 *
 * @module
 */

/** Reads that may always be in flight. */
export const baseReadCount = 24;

const queueMsMax = 8;
const windowMs = 20;

/** An adaptive limit on the reads in flight. */
export class ReadDepth {
  limit: number = baseReadCount;
  #startMs = -Infinity;
  #count = 0;

  /** Counts a read that has ended. */
  completed(nowMs: number): void {
    this.#count++;
    const elapsedMs = nowMs - this.#startMs;
    if (elapsedMs < windowMs) return;
    this.limit = baseReadCount + Math.floor(this.#count * queueMsMax / elapsedMs);
    this.#startMs = nowMs;
    this.#count = 0;
  }
}
