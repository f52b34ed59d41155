/**
 * Serves the blocks of a sequential pass from large reads, so that a compaction does not pay a system call and a
 * disk round trip for each block.
 *
 * @module
 */
import { DiskError, type DiskFile } from "../env/mod.ts";
import { type BlockHandle, readBytes } from "../sstable/physical_block.ts";

/** One buffer, shared by the tables of a run. */
export class ReadAheadBuffer {
  #buffer: Uint8Array;
  readonly #isReused: boolean;
  /** The buffer holds the bytes [start, end) of this file. */
  #file: DiskFile | undefined;
  #start = 0;
  #end = 0;
  /** A file in which a large read failed. The bad sector may be in a block that the caller skips. */
  #failedFile: DiskFile | undefined;

  /** @param options.isReused If false, each read gets new memory, so that returned bytes stay valid. */
  constructor(sizeBytes: number, { isReused = true }: { readonly isReused?: boolean } = {}) {
    this.#isReused = isReused;
    this.#buffer = new Uint8Array(sizeBytes);
  }

  /**
   * Returns a stored block without verifying it. Reused bytes are valid until the next call.
   *
   * @param dataEnd The offset at which reading ahead stops.
   * @throws {StorageError} `corruption` if the file is too short; `io`.
   */
  read(file: DiskFile, { offset, sizeBytes }: BlockHandle, dataEnd: number): Uint8Array {
    const end = offset + sizeBytes;
    if (file !== this.#file || offset < this.#start || end > this.#end) {
      this.#file = file;
      this.#start = this.#end = offset;
      // Otherwise a compaction of large values would produce as much garbage as it reads.
      if (this.#isReused && sizeBytes > this.#buffer.length) {
        this.#buffer = new Uint8Array(sizeBytes);
      }
      if (sizeBytes <= this.#buffer.length && file !== this.#failedFile) this.#fill(file, dataEnd);
      if (end > this.#end) return readBytes(file, offset, sizeBytes);
    }
    return this.#buffer.subarray(offset - this.#start, end - this.#start);
  }

  #fill(file: DiskFile, dataEnd: number): void {
    if (!this.#isReused) this.#buffer = new Uint8Array(this.#buffer.length);
    try {
      this.#end += file.readSync(this.#buffer.subarray(0, dataEnd - this.#start), this.#start);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#failedFile = file;
    }
  }
}
