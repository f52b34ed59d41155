/**
 * Limits the bytes that a split or merge has in flight to one target.
 *
 * The window grows while pieces commit without queueing delay, which hides the latency of slow disks and networks. It
 * shrinks otherwise, because client requests wait in the same queues. A copy that falls behind ignores the delay.
 *
 * @module
 */
import { writeRatio } from "./copy_throttle.ts";

/** Largest window, in pieces. */
export const windowPieceCountMax = 32;
/** Largest window that is justified by falling behind alone. */
const behindPieceCountMax = 8;
const delayTargetMs = 25;
/** The same while nobody writes to the sources. */
const idleDelayTargetMs = 75;
/** Latency that indicates a slow disk. There a piece also waits for the sync that is in progress. */
const slowMs = 100;
const slowFactor = 2.5;

/** A delay-based congestion window. */
export class CopyWindow {
  /** Number of full pieces that may be in flight. */
  pieceCount: number = 2;
  #baseMs: number | undefined;

  /** The lowest latency so far; 0 before the first piece. */
  get baseMs(): number {
    return this.#baseMs ?? 0;
  }

  /** True if commit latency, rather than bandwidth, decides how long a few pieces take. */
  get isSlow(): boolean {
    return this.baseMs >= slowMs;
  }

  /** Adjusts the window to the latency of a committed piece. @param writeShare Bytes written per byte copied. */
  observe(latencyMs: number, writeShare: number): void {
    // The copy speeds up before the throttle slows clients down.
    const isBehind = writeShare > 0.9 * writeRatio;
    const delayMs = writeShare === 0 ? idleDelayTargetMs : delayTargetMs;
    const baseMs = this.#baseMs = Math.min(this.#baseMs ?? Infinity, latencyMs);
    const targetMs = this.isSlow ? slowFactor * baseMs : baseMs + delayMs;
    const grows = latencyMs <= targetMs || (isBehind && this.pieceCount < behindPieceCountMax);
    this.pieceCount = Math.max(
      1,
      Math.min(windowPieceCountMax, this.pieceCount + (grows ? 1 : -1)),
    );
  }
}
