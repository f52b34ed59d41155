/**
 * Limits the operations of one batch that are in flight. Otherwise a large batch would fill the log's queue by itself.
 *
 * @module
 */

const countMax = 1_024;

/** A quarter of what may wait for the log. */
export const windowBytesMax = 16_777_216;

/** Counts operations and their weight (`batch_weights.ts`). */
export class BatchWindow {
  readonly weightBytesMax: number;
  #count = 0;
  #weightBytes = 0;
  #released: PromiseWithResolvers<void> | undefined;

  /** @param resultSizeBytesMax The size of a response on a node with little memory. */
  constructor(resultSizeBytesMax = Infinity) {
    this.weightBytesMax = Math.min(windowBytesMax, resultSizeBytesMax / 4);
  }

  /** Adds operations if they fit. An empty window accepts any weight. */
  tryAcquire(count: number, weightBytes: number): boolean {
    const fits = this.#count + count <= countMax &&
      this.#weightBytes + weightBytes <= this.weightBytesMax;
    if (!fits && this.#count > 0) return false;
    this.#count += count;
    this.#weightBytes += weightBytes;
    return true;
  }

  release(count: number, weightBytes: number): void {
    this.#count -= count;
    this.#weightBytes -= weightBytes;
    this.#released?.resolve();
    this.#released = undefined;
  }

  /** Resolves at the next release. */
  whenReleased(): Promise<void> {
    return (this.#released ??= Promise.withResolvers()).promise;
  }
}
