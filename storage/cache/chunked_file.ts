/**
 * Large asynchronous reads for passes over a whole table: scrubs, checks, snapshots and backups. These must see the
 * disk, so they bypass the block cache and pinned blocks.
 *
 * @module
 */
import type { DiskFile } from "../env/mod.ts";
import type { PendingReads } from "./pending_reads.ts";
import type { BlockHandle } from "../sstable/physical_block.ts";

const chunkSizeBytes = 262_144;
const noBytes = new Uint8Array(0);

/** A file with one chunk in memory. If loading it fails, synchronous reads find the block that is at fault. */
export class ChunkedFile implements Pick<DiskFile, "path" | "readSync" | "sizeBytes"> {
  readonly path: string;
  readonly #file: DiskFile;
  readonly #fileSizeBytes: number;
  /** The requested chunk, and the part of it that has arrived. */
  #start = 0;
  #end = 0;
  #loaded: Uint8Array = noBytes;

  constructor(file: DiskFile, fileSizeBytes: number) {
    this.path = file.path;
    this.#file = file;
    this.#fileSizeBytes = fileSizeBytes;
  }

  /** Replaces the chunk. Never rejects, and must be awaited before the next call. */
  async load(start: number, end: number): Promise<void> {
    this.#start = start;
    this.#end = end;
    this.#loaded = noBytes;
    const bytes = new Uint8Array(Math.max(0, Math.min(end, this.#fileSizeBytes) - start));
    this.#loaded = bytes.subarray(0, await this.#file.read(bytes, start).catch(() => 0));
  }

  /** Starts to load a chunk if a block needs one. Returns true if the caller has to await `reads`. */
  requests({ offset, sizeBytes }: BlockHandle, reads: PendingReads | undefined): boolean {
    if (reads === undefined || (offset >= this.#start && offset + sizeBytes <= this.#end)) {
      return false;
    }
    reads.add(this.load(offset, offset + Math.max(sizeBytes, chunkSizeBytes)));
    return true;
  }

  readSync(target: Uint8Array, position: number): number {
    const start = position - this.#start;
    const end = start + target.length;
    if (start < 0 || end > this.#loaded.length) return this.#file.readSync(target, position);
    target.set(this.#loaded.subarray(start, end));
    return target.length;
  }

  sizeBytes(): number {
    return this.#file.sizeBytes();
  }
}
