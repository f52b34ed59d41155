/**
 * Reserves memory for the chunks that a stream has produced and its client has not read.
 *
 * The runtime keeps up to three chunks of a stalled stream. A stream waits before it produces more than fits, so that
 * many stalled streams delay other streams instead of exhausting the node.
 *
 * @module
 */
import { type MemoryPool, Reservation } from "../../../storage/env/mod.ts";

const bufferedCount = 3;
/** Assumed size of a chunk that has not been read from storage yet. */
export const unknownSizeBytes = 1_048_576;

/** The chunks of one stream. */
export class StreamChunks implements Disposable {
  readonly #reservation: Reservation;
  #isEnded = false;

  constructor(pool: MemoryPool, tenant: string) {
    this.#reservation = new Reservation(pool, tenant);
  }

  get sizeBytes(): number {
    return this.#reservation.sizeBytes;
  }

  /** Waits until a chunk may be produced, or the stream has ended. Returns undefined if that needs no wait. */
  admit(sizeBytes: number = unknownSizeBytes): Promise<unknown> | undefined {
    const totalBytes = bufferedCount * sizeBytes;
    if (this.#isEnded || this.#reservation.tryGrow(totalBytes)) return undefined;
    return this.#reservation.grow(totalBytes, { deadlineMs: Infinity });
  }

  /** Counts the last chunk in place of all earlier ones. */
  count(sizeBytes: number): void {
    const totalBytes = this.#isEnded ? 0 : bufferedCount * sizeBytes;
    if (totalBytes !== this.#reservation.sizeBytes) this.#reservation.resize(totalBytes);
  }

  [Symbol.dispose](): void {
    this.#isEnded = true;
    this.#reservation.resize(0);
  }
}
