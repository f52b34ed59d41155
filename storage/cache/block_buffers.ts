/**
 * Recycles the buffers of asynchronous block reads. Allocating and collecting one costs more than a read from the
 * page cache, and most point lookups need theirs only until they have copied one value.
 *
 * @module
 */

/** Sizes are rounded up to a multiple of this. The block cache does not account for the excess. */
const granuleBytes = 256;
const sizeBytesMin = 2_048;
const sizeBytesMax = 32_768;
const freeBytesMax = 2 * 1_048_576;

const freeBySize = new Map<number, Uint8Array[]>();
let freeBytes = 0;

/** Returns a buffer of at least a size with any content, or undefined if that size is not recycled. */
export function takeBuffer(wantedBytes: number): Uint8Array | undefined {
  if (wantedBytes < sizeBytesMin || wantedBytes > sizeBytesMax) return undefined;
  const sizeBytes = Math.ceil(wantedBytes / granuleBytes) * granuleBytes;
  const buffer = freeBySize.get(sizeBytes)?.pop();
  if (buffer === undefined) return new Uint8Array(sizeBytes);
  freeBytes -= sizeBytes;
  return buffer;
}

/** Takes back a buffer that nothing reads or writes any more. */
export function recycleBuffer(buffer: Uint8Array): void {
  if (freeBytes >= freeBytesMax) {
    // The free buffers may all have sizes that are no longer requested.
    freeBySize.clear();
    freeBytes = 0;
  }
  freeBytes += buffer.length;
  const free = freeBySize.get(buffer.length);
  if (free === undefined) freeBySize.set(buffer.length, [buffer]);
  else free.push(buffer);
}
