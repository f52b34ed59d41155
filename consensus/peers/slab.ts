/**
 * Copies small byte arrays into shared buffers. A buffer of their own costs a native allocation and a finalizer.
 *
 * A copy keeps its whole buffer alive, so use one slab for each kind of lifetime.
 *
 * @module
 */

const slabSizeBytes = 32_768;
const copySizeBytesMax = 4_096;

export class Slab {
  #buffer = new ArrayBuffer(0);
  #usedBytes = slabSizeBytes;

  /** Returns a copy that never changes. */
  copy(source: Uint8Array): Uint8Array {
    const { length } = source;
    if (length === 0 || length > copySizeBytesMax) return source.slice();
    if (this.#usedBytes + length > slabSizeBytes) {
      this.#buffer = new ArrayBuffer(slabSizeBytes);
      this.#usedBytes = 0;
    }
    const copy = new Uint8Array(this.#buffer, this.#usedBytes, length);
    copy.set(source);
    this.#usedBytes += length;
    return copy;
  }
}
