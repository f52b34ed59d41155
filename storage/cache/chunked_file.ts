/**
 * Large asynchronous reads for passes over a whole table: scrubs, checks, snapshots and backups. These must see the
 * disk, so they bypass the block cache and pinned blocks. A table's filter and index are read in the same way.
 *
 * @module
 */
import type { DiskFile } from "../env/mod.ts";
import type { BlockHandle } from "../sstable/physical_block.ts";
import { decodeFooter, footerSizeBytes } from "../sstable/table_footer.ts";
import { StorageError } from "../model/errors.ts";

const chunkSizeBytes = 262_144;
/** One read of this size has everything after the data blocks of a small table. */
const tailSizeBytes = 16_384;
const noBytes = new Uint8Array(0);

/** The calls with which a table is read. */
export type TableSource = Pick<DiskFile, "path" | "readSync" | "sizeBytes">;

/** A file with one chunk in memory. If loading it fails, synchronous reads find the block that is at fault. */
export class ChunkedFile implements TableSource {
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

  /** Loads the filter, index, properties and footer of a table. Damage is left to the reads that follow. */
  async loadTail(tableNumber: number): Promise<this> {
    const end = this.#fileSizeBytes;
    await this.load(Math.max(0, end - tailSizeBytes), end);
    if (end < footerSizeBytes || this.#start + this.#loaded.length < end) return this;
    try {
      const place = { tableNumber, offset: end - footerSizeBytes, path: this.path };
      const { filter } = decodeFooter(this.#loaded.subarray(-footerSizeBytes), place);
      if (filter.offset < this.#start) await this.load(filter.offset, end);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
    return this;
  }

  /** Replaces the chunk with bytes that were read elsewhere. */
  use(start: number, bytes: Uint8Array): this {
    this.#start = start;
    this.#end = start + bytes.length;
    this.#loaded = bytes;
    return this;
  }

  /** Starts to load a chunk if a block needs one. Returns true if the caller has to pause its task. */
  requests(
    { offset, sizeBytes }: BlockHandle,
    task?: { waitFor(load: Promise<void>): void },
  ): boolean {
    if (task === undefined || (offset >= this.#start && offset + sizeBytes <= this.#end)) {
      return false;
    }
    task.waitFor(this.load(offset, offset + Math.max(sizeBytes, chunkSizeBytes)));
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
